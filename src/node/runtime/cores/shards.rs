//! Provides the handle through which any thread can send messages to the shards of a running server, and read their
//! counters. Each shard runs on its own thread, and receives messages in a bounded mailbox.

use super::mailbox_message::{MailboxMessage, ShardVisitor};
use crate::runtime::loop_counters::LoopCounters;
use crate::runtime::mailbox::MailboxSender;
use crate::runtime::sockets::handed_socket::HandedSocket;
use margay_types::ShardId;
use std::sync::Arc;

/// A handle through which any thread can reach the shards of a running server. It is cheap to clone.
pub struct Shards<C> {
    senders: Arc<[MailboxSender<MailboxMessage<C>>]>,
    counters: Arc<[Arc<LoopCounters>]>,
}

impl<C> Shards<C> {
    /// Creates a handle from the mailboxes and counters of all shards. Both slices are indexed by shard number.
    pub(crate) fn new(
        senders: &[MailboxSender<MailboxMessage<C>>],
        counters: &[Arc<LoopCounters>],
    ) -> Self {
        Self {
            senders: senders.into(),
            counters: counters.into(),
        }
    }

    /// Asks all shards to stop.
    pub fn stop(&self) {
        for sender in self.senders.iter() {
            sender.request_stop();
        }
    }

    /// Puts a message into the mailbox of the shard `to`. The message is dropped if there is no such shard.
    ///
    /// # Errors
    /// Returns the message if the mailbox is full.
    #[expect(
        clippy::result_large_err,
        reason = "it is the letter itself, which the caller still needs"
    )]
    pub(crate) fn send(
        &self,
        to: ShardId,
        message: MailboxMessage<C>,
    ) -> Result<(), MailboxMessage<C>> {
        match self.senders.get(usize::from(to.number())) {
            Some(sender) => sender.send(message),
            None => Ok(()),
        }
    }

    /// Puts an accepted socket into the mailbox of the shard `to`. The socket is dropped if there is no such shard.
    ///
    /// The shard may have at most `sockets_max` sockets, counting both its clients and the sockets in its mailbox.
    /// Without this limit, sockets for a hung shard would use up the budget that the other shards need for their
    /// connections.
    ///
    /// # Errors
    /// Returns the message that contains the socket, if the shard has reached that limit or its mailbox is full.
    #[expect(
        clippy::result_large_err,
        reason = "it is the letter itself, which the caller still needs"
    )]
    pub(crate) fn send_socket(
        &self,
        to: ShardId,
        socket: HandedSocket,
        sockets_max: usize,
    ) -> Result<(), MailboxMessage<C>> {
        let message = MailboxMessage::Socket(socket);
        let Some(counters) = self.counters.get(usize::from(to.number())) else {
            return Ok(());
        };
        let sent = match counters.add_handed_socket() + counters.clients() < sockets_max {
            true => self.send(to, message),
            false => Err(message),
        };
        sent.inspect_err(|_| counters.remove_handed_socket())
    }

    /// Returns the ids of all shards.
    pub fn ids(&self) -> impl Iterator<Item = ShardId> + use<C> {
        (0..).map(ShardId::new).take(self.senders.len())
    }

    /// Returns the counters of a shard's event loop. They can be read even while the shard hangs.
    ///
    /// # Panics
    /// Panics if there is no such shard.
    #[must_use]
    pub fn counters_of(&self, shard: ShardId) -> Arc<LoopCounters> {
        let counters = self.counters.get(usize::from(shard.number()));
        Arc::clone(counters.expect("the shards of a server are known by their number"))
    }

    /// Queues the closure `visit`, which the shard's thread runs between two events.
    ///
    /// To get a result, let the closure send it through a channel, and wait for it with a timeout. A shard does not run
    /// the closure while it is recovering its log, or while it hangs.
    ///
    /// # Errors
    /// Returns `false` if there is no such shard, or if its mailbox is full.
    #[must_use]
    pub fn visit(&self, shard: ShardId, visit: ShardVisitor<C>) -> bool {
        let sender = self.senders.get(usize::from(shard.number()));
        sender.is_some_and(|sender| sender.send(MailboxMessage::Visit(visit)).is_ok())
    }

    /// Queues the closure `visit` for the shard's thread, even if the shard's mailbox is full. Because this bypasses
    /// the mailbox's limit, it is meant for one-time requests, such as stopping the shard after a failure.
    pub fn force_visit(&self, shard: ShardId, visit: ShardVisitor<C>) {
        if let Some(sender) = self.senders.get(usize::from(shard.number())) {
            sender.force_send(MailboxMessage::Visit(visit));
        }
    }
}

impl<C> Clone for Shards<C> {
    fn clone(&self) -> Self {
        Self {
            senders: Arc::clone(&self.senders),
            counters: Arc::clone(&self.counters),
        }
    }
}
