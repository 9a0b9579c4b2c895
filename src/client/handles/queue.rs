//! A queue, and one who takes from it.

use super::keyspace::Keyspace;
use super::own_session::OwnSession;
use super::sending::Events;
use super::session::Session;
use super::waits::{awaitable, public_calls};
use crate::calls::status::SessionState;
use crate::clock::{nanoseconds, now_ns};
use crate::error::{ClientError, EventError};
use crate::operator::Deadline;
use crate::queue_error::QueueError;
use crate::strategy::ReadAt;
use margay_machine::Command;
use margay_resources::queue::{
    Acknowledge, BATCH_ITEMS_MAX, Delete, Extend, GiveBack, List, Purge, Push, Queues, Read, Ready,
    Receipt, Refused, Retry, Summary, Take, Taken,
};
use margay_types::Overflow;
use margay_wire::client::QueryLevel;
use std::sync::Arc;
use std::time::Duration;

/// A queue. Clones are handles to the same one, so the items of one [`Taker`] can be acknowledged anywhere.
#[derive(Clone, Debug)]
pub struct Queue {
    shared: Session<Queues>,
    name: Arc<str>,
}

/// Takes items from a queue, in a session of its own. Dropping it ends their leases, and that counts as a try.
#[derive(Debug)]
pub struct Taker {
    queue: Queue,
    dead: bool,
    /// It opens with the first take, and again after it has ended.
    session: Option<OwnSession<Queues>>,
    asked_ns: u64,
}

impl Keyspace<Queues> {
    /// The queue with this name. It exists from its first push until it is deleted, and takers may wait before that.
    #[must_use]
    pub fn queue(&self, name: &str) -> Queue {
        Queue {
            shared: self.of(name),
            name: name.into(),
        }
    }
}

public_calls!(
    impl Keyspace<Queues> {
        /// All queues, in the order of their names.
        ///
        /// # Errors
        /// A group has not answered.
        pub async fn list(&self) -> Result<Vec<Summary>, ClientError> {
            let mut all = Vec::new();
            for group in self.sessions() {
                let mut from = String::new();
                loop {
                    let page = page(&group, List::new(&from, u32::MAX)).await?;
                    let last_of_full = page.get(BATCH_ITEMS_MAX - 1);
                    let next = last_of_full.map(|last| format!("{}\0", last.name));
                    all.extend(page);
                    let Some(next) = next else { break };
                    from = next;
                }
            }
            all.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(all)
        }
    }
);

async fn page(group: &Session<Queues>, list: List<'_>) -> Result<Vec<Summary>, ClientError> {
    let answer = awaitable(group.read(&list, QueryLevel::Linearizable)).await?;
    answer.value()
}

impl Queue {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A handle to the same queue whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            shared: self.shared.within(timeout),
            name: Arc::clone(&self.name),
        }
    }

    /// A taker of the items that wait.
    #[must_use]
    pub fn taker(&self) -> Taker {
        Taker {
            queue: self.clone(),
            dead: false,
            session: None,
            asked_ns: 0,
        }
    }

    /// A taker of the dead items. Those that it does not acknowledge are dead again.
    #[must_use]
    pub fn taker_of_dead(&self) -> Taker {
        Taker {
            dead: true,
            ..self.taker()
        }
    }

    async fn send(&self, items: Vec<&[u8]>, delay: Duration) -> Result<u64, QueueError> {
        let mut push = Push::new(&self.name, items);
        push.delay = delay;
        Ok(awaitable(self.shared.call(&push)).await??)
    }

    /// Runs a command that ends the leases of these items.
    async fn settle<C>(&self, command: &C, receipts: &[Receipt]) -> Result<(), QueueError>
    where
        C: Command<Queues, Output = Result<Vec<bool>, Refused>>,
    {
        let were_leased = awaitable(self.shared.call(command)).await??;
        let ended = receipts.iter().zip(were_leased).filter(|(_, was)| !was);
        let ended: Vec<Receipt> = ended.map(|(receipt, _)| *receipt).collect();
        match ended.is_empty() {
            true => Ok(()),
            false => Err(QueueError::LeaseEnded(ended)),
        }
    }

    /// Gives items back: with a delay after a try, or without either.
    async fn send_back(
        &self,
        receipts: Vec<Receipt>,
        delay: Option<Duration>,
    ) -> Result<(), QueueError> {
        let mut back = GiveBack::new(receipts);
        (back.delay, back.was_tried) = (delay.unwrap_or_default(), delay.is_some());
        self.settle(&back, &back.receipts).await
    }

    async fn purge_items(&self, dead: bool) -> Result<Option<u64>, ClientError> {
        let mut purge = Purge::waiting(&self.name);
        purge.dead = dead;
        awaitable(self.shared.call(&purge)).await
    }
}

public_calls!(
    impl Queue {
        /// Adds an item, exactly once. Returns its id.
        ///
        /// # Errors
        /// `Refused` if the item is too large or the queue is full. `Call`.
        pub async fn push(&self, item: &[u8]) -> Result<u64, QueueError> {
            self.send(vec![item], Duration::ZERO).await
        }

        /// Adds all of these items or none. Nobody gets them before `delay` has passed. Returns the id of the first
        /// one; the others have the next numbers.
        ///
        /// # Errors
        /// See [`Self::push`]. A push has at most 1,024 items, and must fit into a command of 1 MiB.
        pub async fn push_all<'a>(
            &self,
            items: impl IntoIterator<Item = &'a [u8]>,
            delay: Duration,
        ) -> Result<u64, QueueError> {
            self.send(items.into_iter().collect(), delay).await
        }

        /// Removes up to 1,024 leased items for good.
        ///
        /// # Errors
        /// `LeaseEnded` names those that had returned, and may be in other hands. `Call`.
        pub async fn acknowledge(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
        ) -> Result<(), QueueError> {
            let command = Acknowledge::new(receipts);
            self.settle(&command, &command.receipts).await
        }

        /// Returns leased items after a try that has failed. They can be taken again after `delay`, unless they are
        /// dead.
        ///
        /// # Errors
        /// See [`Self::acknowledge`].
        pub async fn give_back(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
            delay: Duration,
        ) -> Result<(), QueueError> {
            self.send_back(receipts.into_iter().collect(), Some(delay))
                .await
        }

        /// Returns leased items that were not tried. Their take does not count.
        ///
        /// # Errors
        /// See [`Self::acknowledge`].
        pub async fn put_back(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
        ) -> Result<(), QueueError> {
            self.send_back(receipts.into_iter().collect(), None).await
        }

        /// Lets the lease with this fence end after `lease` from now. Returns `false` if it has ended already.
        ///
        /// # Errors
        /// The call has no result.
        pub async fn extend(&self, fence: u64, lease: Duration) -> Result<bool, ClientError> {
            awaitable(self.shared.call(&Extend::new(fence, lease))).await
        }

        /// How the queue stands; `None` if it does not exist.
        ///
        /// # Errors
        /// Its group has not answered.
        pub async fn summary(&self) -> Result<Option<Summary>, ClientError> {
            let first = page(&self.shared, List::new(&self.name, 1)).await?.pop();
            Ok(first.filter(|it| it.name == *self.name))
        }

        /// Returns the dead items to the queue, with their tries reset. Returns their number; `None` if there is no
        /// queue.
        ///
        /// # Errors
        /// A call has no result. Each one moves up to 1,024 items, so some may have returned.
        pub async fn retry(&self) -> Result<Option<u64>, ClientError> {
            // It stops after as many items as were dead at first, because they may die again as fast as they return.
            let (mut moved, mut left) = (None, u64::MAX);
            while left > 0
                && let Some(batch) =
                    awaitable(self.shared.call(&Retry::new(&self.name, left))).await?
            {
                *moved.get_or_insert(0) += batch.moved;
                left = left.saturating_sub(batch.moved).min(batch.left);
            }
            Ok(moved)
        }

        /// Removes the waiting and delayed items. Returns their number; `None` if there is no queue.
        ///
        /// # Errors
        /// The call has no result.
        pub async fn purge(&self) -> Result<Option<u64>, ClientError> {
            self.purge_items(false).await
        }

        /// Like [`Self::purge`], for the dead items.
        ///
        /// # Errors
        /// The call has no result.
        pub async fn purge_dead(&self) -> Result<Option<u64>, ClientError> {
            self.purge_items(true).await
        }

        /// Removes the queue with all its items, and ends their leases. Returns their number; `None` if there is no
        /// queue.
        ///
        /// # Errors
        /// The call has no result.
        pub async fn delete(&self) -> Result<Option<u64>, ClientError> {
            awaitable(self.shared.call(&Delete::new(&self.name))).await
        }
    }
);

public_calls!(
    impl Taker {
        /// Takes at least one item and at most `count`, with all their bytes, under one lease. If none is ready, it
        /// waits for an event, for at most `wait`, and then returns `None`. With `Duration::MAX` it waits for ever.
        ///
        /// # Errors
        /// `Refused`, `Call`, or `LeaseEnded` if large items were not fetched in time. The taker can be used again. If
        /// the outcome is unknown or a future is dropped, items may have been leased. They return when their lease
        /// ends, or this taker does.
        pub async fn take(
            &mut self,
            count: u32,
            lease: Duration,
            wait: Duration,
        ) -> Result<Option<Taken>, QueueError> {
            let (until, name) = (Deadline::after(wait), Arc::clone(&self.queue.name));
            let mut take = Take::new(&name, count.max(1), lease);
            take.dead = self.dead;
            loop {
                take.waits = until.left().is_some();
                self.asked_ns = now_ns();
                let session = self.open().await?;
                let (taken, events) = awaitable(session.call_and_listen(&take)).await?;
                let taken = taken?;
                if taken.items.is_empty() {
                    if !take.waits || !is_woken(events, until).await {
                        return Ok(None);
                    }
                } else {
                    return complete(session, taken).await.map(Some);
                }
            }
        }

        /// Ends its leases, and waits until the group has confirmed that.
        ///
        /// # Errors
        /// `TimedOut`. They then end when its session expires.
        pub async fn close(self) -> Result<(), ClientError> {
            match self.session {
                Some(session) => awaitable(session.close()).await,
                None => Ok(()),
            }
        }
    }
);

impl Taker {
    /// The lease of the last take has not begun before this time of [`crate::clock::now_ns`].
    #[must_use]
    pub const fn asked_ns(&self) -> u64 {
        self.asked_ns
    }

    /// The group cannot expire its session before this time of [`crate::clock::now_ns`]. Each renewal moves it on.
    /// Its leases end with the session, however long they are.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        let session = self.session.as_ref();
        session.map_or(0, |it| it.confirmed_ns() + nanoseconds(it.timeout()))
    }

    async fn open(&mut self) -> Result<&OwnSession<Queues>, ClientError> {
        let has_ended = |it: &mut OwnSession<Queues>| matches!(it.state(), SessionState::Ended(_));
        self.session.take_if(has_ended);
        match &mut self.session {
            Some(session) => Ok(session),
            none => {
                let shared = &self.queue.shared;
                let client = shared.client.read_at(ReadAt::Leader);
                let client = client.on_overflow(Overflow::LoseOldest);
                let session = awaitable(Session::new(client, shared.group).open()).await?;
                Ok(none.insert(session))
            }
        }
    }
}

/// Returns whether it is worth asking again before the time is over.
async fn is_woken(mut events: Events<Ready>, until: Deadline) -> bool {
    loop {
        match awaitable(events.next_within(until.left().unwrap_or_default())).await {
            Err(EventError::TimedOut) => return false,
            Err(EventError::Suspended | EventError::Resumed) => {}
            Ok(_) | Err(_) => return true,
        }
    }
}

/// Fetches the items that were too large for the output. If the lease ends before that, each has lost a try.
async fn complete(session: &Session<Queues>, mut taken: Taken) -> Result<Taken, QueueError> {
    let receipt = |id: u64| Receipt::new(taken.fence, id);
    let all: Vec<Receipt> = taken.items.iter().map(|it| receipt(it.id)).collect();
    for item in taken.items.iter_mut().filter(|it| it.is_left_out) {
        let read = Read::new(Receipt::new(taken.fence, item.id));
        let answer = awaitable(session.read(&read, QueryLevel::Linearizable)).await?;
        let Some(content) = answer.value()? else {
            return Err(QueueError::LeaseEnded(all));
        };
        (item.bytes, item.is_left_out) = (content.bytes.to_vec(), false);
    }
    Ok(taken)
}
