//! The asynchronous calls of queues.

use super::keyspace::Keyspace;
use super::queue::{Queue, Taker};
use crate::error::ClientError;
use crate::queue_error::QueueError;
use margay_resources::queue::{Acknowledge, Queues, Receipt, Summary, Taken};
use std::time::Duration;

impl Keyspace<Queues> {
    /// All queues, in the order of their names.
    ///
    /// # Errors
    /// A group has not answered.
    pub async fn list(&self) -> Result<Vec<Summary>, ClientError> {
        self.summaries().await
    }
}

impl Queue {
    /// Adds an item, exactly once. Returns its id.
    ///
    /// # Errors
    /// `Refused` if the item is too large or the queue is full. `Call`.
    pub async fn push(&self, item: &[u8]) -> Result<u64, QueueError> {
        self.send(vec![item], Duration::ZERO).await
    }

    /// Adds all of these items or none. Nobody gets them before `delay` has passed. Returns the id of the first one;
    /// the others have the next numbers.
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

    /// Returns leased items after a try that has failed. They can be taken again after `delay`, unless they are dead.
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
        self.prolong(fence, lease).await
    }

    /// How the queue stands; `None` if it does not exist.
    ///
    /// # Errors
    /// Its group has not answered.
    pub async fn summary(&self) -> Result<Option<Summary>, ClientError> {
        self.look().await
    }

    /// Returns the dead items to the queue, with their tries reset. Returns their number; `None` if there is no queue.
    ///
    /// # Errors
    /// A call has no result. Each one moves up to 1,024 items, so some may have returned.
    pub async fn retry(&self) -> Result<Option<u64>, ClientError> {
        self.revive().await
    }

    /// Removes the waiting and delayed items. Returns their number; `None` if there is no queue.
    ///
    /// # Errors
    /// The call has no result.
    pub async fn purge(&self) -> Result<Option<u64>, ClientError> {
        self.empty(false).await
    }

    /// Like [`Self::purge`], for the dead items.
    ///
    /// # Errors
    /// The call has no result.
    pub async fn purge_dead(&self) -> Result<Option<u64>, ClientError> {
        self.empty(true).await
    }

    /// Removes the queue with all its items, and ends their leases. Returns their number; `None` if there is no queue.
    ///
    /// # Errors
    /// The call has no result.
    pub async fn delete(&self) -> Result<Option<u64>, ClientError> {
        self.remove().await
    }
}

impl Taker {
    /// Takes at least one item and at most `count`, with all their bytes, under one lease. If none is ready, it waits
    /// for an event, for at most `wait`, and then returns `None`. With `Duration::MAX` it waits for ever.
    ///
    /// # Errors
    /// `Refused`, `Call`, or `LeaseEnded` if large items were not fetched in time. The taker can be used again. If the
    /// outcome is unknown or the future is dropped, items may have been leased. They return when their lease ends, or
    /// this taker does.
    pub async fn take(
        &mut self,
        count: u32,
        lease: Duration,
        wait: Duration,
    ) -> Result<Option<Taken>, QueueError> {
        self.next_batch(count, lease, wait).await
    }

    /// Ends its leases, and waits until the group has confirmed that.
    ///
    /// # Errors
    /// `TimedOut`. They then end when its session expires.
    pub async fn close(self) -> Result<(), ClientError> {
        self.end().await
    }
}
