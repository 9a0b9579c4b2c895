//! A work queue: the calls that push its items, settle their leases and look after it. `taker.rs` takes them.

use super::keyspace::Keyspace;
use super::session::Session;
use super::waits::{awaitable, public_calls};
use crate::error::ClientError;
use crate::queue_error::QueueError;
use margay_machine::Command;
use margay_resources::queue::{
    Acknowledge, BATCH_ITEMS_MAX, Delete, Extend, GiveBack, Identify, IsSuspect, Item, ItemKey,
    List, ListDead, Purge, Push, Queues, Receipt, Refused, Retry, Summary, Taken,
};
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;
use std::sync::Arc;
use std::time::Duration;

/// A queue. Clones are handles to the same one, so the items of one [taker](Self::taker) can be acknowledged
/// anywhere.
#[derive(Clone, Debug)]
pub struct Queue {
    pub(super) shared: Session<Queues>,
    pub(super) name: Arc<str>,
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

        /// The keys of the items of a take, in their order. Unlike ids they never repeat, so a worker can remember
        /// which it has done.
        ///
        /// # Errors
        /// `LeaseEnded` names those that have returned. `Call`, with `BadOperation` until version 2 of the machine is
        /// in force.
        pub async fn keys(&self, taken: &Taken) -> Result<Vec<ItemKey>, QueueError> {
            let query = Identify::new(taken.receipts());
            let answer = awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?;
            let keys = answer.value()?.ok_or(ClientError::Refused(Refusal::BadOperation))?;
            let ended = taken.receipts().zip(&keys).filter(|(_, key)| key.is_none());
            let ended: Vec<Receipt> = ended.map(|(receipt, _)| receipt).collect();
            Option::from_iter(keys).ok_or(QueueError::LeaseEnded(ended))
        }

        /// Whether the last taker of an item may have died of it. A program with several takers runs such an item
        /// alone, so that it takes no others with it again.
        ///
        /// # Errors
        /// Its group has not answered.
        pub async fn is_suspect(&self, receipt: Receipt) -> Result<bool, ClientError> {
            let query = IsSuspect::new(receipt);
            awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?.value()
        }

        /// Up to `count` dead items, the longest dead first. They stay as they are. `None` if there is no queue.
        ///
        /// # Errors
        /// Its group has not answered.
        pub async fn dead(&self, count: u32) -> Result<Option<Vec<Item>>, ClientError> {
            let (mut items, mut query) = (Vec::new(), ListDead::new(&self.name, count));
            while query.count > 0 {
                let answer = awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?;
                let Some(page) = answer.value()? else {
                    return Ok(None);
                };
                let got = u32::try_from(page.items.len()).unwrap_or(u32::MAX);
                query.count = page.next.map_or(0, |_| query.count.saturating_sub(got));
                query.after = page.next;
                items.extend(page.items);
            }
            Ok(Some(items))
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
