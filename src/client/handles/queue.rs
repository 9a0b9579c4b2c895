//! Defines `Queue`, with the calls that push items to a work queue, acknowledge or return leased items, and administer
//! the queue. `taker.rs` has the calls that take items.
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future.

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

/// A handle to a work queue of the state machine `queue`.
///
/// A consumer, called a [taker](Self::taker), gets items under a *lease*, which hides them from other takers for a
/// given time. A *receipt* identifies an item and its lease. An item returns to the queue unless it is acknowledged
/// before its lease ends. Taking an item normally counts as a *try*. After too many failed tries, an item is *dead*,
/// and ordinary takers no longer get it.
///
/// Clones are handles to the same queue. Any of them can acknowledge the items of any taker.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::queue::Queues;
/// use margay_client::{Keyspace, QueueError, sync};
/// use std::time::Duration;
///
/// const LEASE: Duration = Duration::from_secs(30);
/// const WAIT: Duration = Duration::from_secs(1);
///
/// async fn on_tokio(queues: &Keyspace<Queues>, send: impl Fn(&[u8])) -> Result<(), QueueError> {
///     let mails = queues.queue("mails");
///     mails.push(b"welcome").await?;
///     let mut taker = mails.taker();
///     while let Some(taken) = taker.take(16, LEASE, WAIT).await? {
///         taken.items.iter().for_each(|item| send(&item.bytes));
///         mails.acknowledge(taken.receipts()).await?;
///     }
///     Ok(())
/// }
///
/// fn with_threads(queues: &sync::Keyspace<Queues>, send: impl Fn(&[u8])) -> Result<(), QueueError> {
///     let mails = queues.queue("mails");
///     mails.push(b"welcome")?;
///     let mut taker = mails.taker();
///     while let Some(taken) = taker.take(16, LEASE, WAIT)? {
///         taken.items.iter().for_each(|item| send(&item.bytes));
///         mails.acknowledge(taken.receipts())?;
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    /// The client's shared session in the group that holds the queue.
    pub(super) shared: Session<Queues>,
    pub(super) name: Arc<str>,
}

impl Keyspace<Queues> {
    /// Returns a handle to the queue with this name. A queue exists from its first push until it is deleted. Takers may
    /// wait for items before the queue exists.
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
        /// Returns a summary of each queue in the keyspace, sorted by name.
        ///
        /// # Errors
        /// Fails if one of the keyspace's groups does not answer.
        pub async fn list(&self) -> Result<Vec<Summary>, ClientError> {
            let mut all = Vec::new();
            for group in self.sessions() {
                let mut from = String::new();
                loop {
                    let page = fetch_page(&group, List::new(&from, u32::MAX)).await?;
                    // More queues may follow a full page. Appending NUL to the last name gives the
                    // smallest name after it.
                    let last_if_full = page.get(BATCH_ITEMS_MAX - 1);
                    let next = last_if_full.map(|last| format!("{}\0", last.name));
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

async fn fetch_page(group: &Session<Queues>, list: List<'_>) -> Result<Vec<Summary>, ClientError> {
    let answer = awaitable(group.read(&list, QueryLevel::Linearizable)).await?;
    answer.value()
}

impl Queue {
    /// Returns the name of the queue.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a handle to the same queue with another timeout for its requests. This does not limit how long a taker
    /// waits for items.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            shared: self.shared.within(timeout),
            name: Arc::clone(&self.name),
        }
    }

    /// Pushes `items` in one command, and returns the id of the first.
    async fn send(&self, items: Vec<&[u8]>, delay: Duration) -> Result<u64, QueueError> {
        let mut push = Push::new(&self.name, items);
        push.delay = delay;
        Ok(awaitable(self.shared.call(&push)).await??)
    }

    /// Runs a command that ends the leases of the items in `receipts`. Returns `LeaseEnded` if some of these leases had
    /// already ended.
    async fn end_leases<C>(&self, command: &C, receipts: &[Receipt]) -> Result<(), QueueError>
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

    /// Returns leased items to the queue. With a `delay`, this counts as a failed try of each item. With `None`, no try
    /// is counted and the items are not delayed.
    async fn return_items(
        &self,
        receipts: Vec<Receipt>,
        delay: Option<Duration>,
    ) -> Result<(), QueueError> {
        let mut command = GiveBack::new(receipts);
        (command.delay, command.was_tried) = (delay.unwrap_or_default(), delay.is_some());
        self.end_leases(&command, &command.receipts).await
    }

    /// Removes the dead items if `dead` is set, and otherwise the waiting and delayed items.
    async fn purge_items(&self, dead: bool) -> Result<Option<u64>, ClientError> {
        let mut purge = Purge::waiting(&self.name);
        purge.dead = dead;
        awaitable(self.shared.call(&purge)).await
    }
}

public_calls!(
    impl Queue {
        /// Adds an item to the queue, exactly once, and returns its id.
        ///
        /// # Errors
        /// Returns `Refused` if, for example, the item is too large or the queue is full. Returns `Call` if the request
        /// fails.
        pub async fn push(&self, item: &[u8]) -> Result<u64, QueueError> {
            self.send(vec![item], Duration::ZERO).await
        }

        /// Adds either all of these items or none. They cannot be taken until `delay` has passed. Returns the id of the
        /// first item, and the other items get consecutive ids.
        ///
        /// # Errors
        /// See [`Self::push`]. Also fails if there are more than 1,024 items, or if they do not fit into a command of 1
        /// MiB.
        pub async fn push_all<'a>(
            &self,
            items: impl IntoIterator<Item = &'a [u8]>,
            delay: Duration,
        ) -> Result<u64, QueueError> {
            self.send(items.into_iter().collect(), delay).await
        }

        /// Acknowledges up to 1,024 leased items, which removes them from the queue permanently.
        ///
        /// # Errors
        /// Returns `LeaseEnded` with the items whose leases had already ended. Another taker may have those items now.
        /// Returns `Call` if the request fails.
        pub async fn acknowledge(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
        ) -> Result<(), QueueError> {
            let command = Acknowledge::new(receipts);
            self.end_leases(&command, &command.receipts).await
        }

        /// Returns leased items to the queue, and counts a failed try for each. They can be taken again after `delay`,
        /// unless they have used up their tries and are dead. `put_back` counts no try.
        ///
        /// # Errors
        /// See [`Self::acknowledge`].
        pub async fn give_back(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
            delay: Duration,
        ) -> Result<(), QueueError> {
            self.return_items(receipts.into_iter().collect(), Some(delay))
                .await
        }

        /// Returns leased items to the queue without counting a try. Use this for items that the worker has not started
        /// on.
        ///
        /// # Errors
        /// See [`Self::acknowledge`].
        pub async fn put_back(
            &self,
            receipts: impl IntoIterator<Item = Receipt>,
        ) -> Result<(), QueueError> {
            self.return_items(receipts.into_iter().collect(), None).await
        }

        /// Makes a lease end after the duration `lease`, counted from now. `fence` is the number that identifies the
        /// lease, and comes from `Taken::fence`. Returns `false` if the lease has already ended.
        ///
        /// # Errors
        /// Fails if the command is refused or not answered in time.
        pub async fn extend(&self, fence: u64, lease: Duration) -> Result<bool, ClientError> {
            awaitable(self.shared.call(&Extend::new(fence, lease))).await
        }

        /// Returns the unique key of each item in `taken`, in the same order. An item's id may be reused, for example
        /// after a restore from a backup, but its key is not. A worker can therefore use keys to remember which items
        /// it has processed.
        ///
        /// # Errors
        /// Returns `LeaseEnded` with the items whose leases have ended. Returns `Call` if the request fails. Version 1
        /// of the state machine has no keys, so a group that still runs it causes `Call` with `BadOperation`.
        pub async fn keys(&self, taken: &Taken) -> Result<Vec<ItemKey>, QueueError> {
            let query = Identify::new(taken.receipts());
            let answer = awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?;
            let keys = answer.value()?.ok_or(ClientError::Refused(Refusal::BadOperation))?;
            let ended = taken.receipts().zip(&keys).filter(|(_, key)| key.is_none());
            let ended: Vec<Receipt> = ended.map(|(receipt, _)| receipt).collect();
            Option::from_iter(keys).ok_or(QueueError::LeaseEnded(ended))
        }

        /// Returns whether this item may have crashed an earlier taker. An item becomes suspect when it returns to the
        /// queue because its lease ran out or its taker's session ended. It stays suspect until it is dead, or a worker
        /// returns it with `give_back`. Version 1 of the state machine does not track this.
        ///
        /// A program with several takers should process no other items at the same time as such an item. Another crash
        /// then does not affect other items.
        ///
        /// # Errors
        /// Fails if the queue's group does not answer.
        pub async fn is_suspect(&self, receipt: Receipt) -> Result<bool, ClientError> {
            let query = IsSuspect::new(receipt);
            awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?.value()
        }

        /// Returns up to `count` dead items without changing them, starting with the item that has been dead longest.
        /// Returns `None` if the queue does not exist. If `count` is 0, returns an empty list without asking the group.
        ///
        /// # Errors
        /// Fails if the queue's group does not answer.
        pub async fn dead(&self, count: u32) -> Result<Option<Vec<Item>>, ClientError> {
            let (mut items, mut query) = (Vec::new(), ListDead::new(&self.name, count));
            while query.count > 0 {
                let answer = awaitable(self.shared.read(&query, QueryLevel::Linearizable)).await?;
                let Some(page) = answer.value()? else {
                    return Ok(None);
                };
                let page_len = u32::try_from(page.items.len()).unwrap_or(u32::MAX);
                query.count = page.next.map_or(0, |_| query.count.saturating_sub(page_len));
                query.after = page.next;
                items.extend(page.items);
            }
            Ok(Some(items))
        }

        /// Returns the item counts and the size of the queue, or `None` if the queue does not exist.
        ///
        /// # Errors
        /// Fails if the queue's group does not answer.
        pub async fn summary(&self) -> Result<Option<Summary>, ClientError> {
            let first = fetch_page(&self.shared, List::new(&self.name, 1)).await?.pop();
            Ok(first.filter(|it| it.name == *self.name))
        }

        /// Moves the dead items back into the queue, and resets their tries. Returns the number of moved items, or
        /// `None` if the queue does not exist.
        ///
        /// # Errors
        /// Fails if a command is refused or not answered in time. Each command moves up to 1,024 items, so some items
        /// may have been moved even after an error.
        pub async fn retry(&self) -> Result<Option<u64>, ClientError> {
            // Move at most as many items as were dead at the start: each batch reports how many dead items remain, and
            // `left` never grows. Without this bound, the loop would never end if items died again as fast as they are
            // moved.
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

        /// Removes the waiting and delayed items. Returns the number of removed items, or `None` if the queue does not
        /// exist.
        ///
        /// # Errors
        /// Fails if the command is refused or not answered in time.
        pub async fn purge(&self) -> Result<Option<u64>, ClientError> {
            self.purge_items(false).await
        }

        /// Removes the dead items. Like [`Self::purge`], returns the number of removed items, or `None` if the queue
        /// does not exist.
        ///
        /// # Errors
        /// Fails if the command is refused or not answered in time.
        pub async fn purge_dead(&self) -> Result<Option<u64>, ClientError> {
            self.purge_items(true).await
        }

        /// Deletes the queue with all its items, and ends their leases. Returns the number of removed items, or `None`
        /// if the queue does not exist.
        ///
        /// # Errors
        /// Fails if the command is refused or not answered in time.
        pub async fn delete(&self) -> Result<Option<u64>, ClientError> {
            awaitable(self.shared.call(&Delete::new(&self.name))).await
        }
    }
);
