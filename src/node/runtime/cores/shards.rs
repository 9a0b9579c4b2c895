//! How other threads reach the shards of a running server.

use super::mailbox_message::{MailboxMessage, ShardVisitor};
use crate::runtime::loop_counters::LoopCounters;
use crate::runtime::mailbox::MailboxSender;
use crate::runtime::sockets::handed_socket::HandedSocket;
use margay_types::ShardId;
use std::sync::Arc;

/// Reaches the shards of a running server from other threads; cheap to clone.
pub struct Shards<C> {
    senders: Arc<[MailboxSender<MailboxMessage<C>>]>,
    counters: Arc<[Arc<LoopCounters>]>,
}

impl<C> Shards<C> {
    /// The shards with these mailboxes and counters, by number.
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

    /// Puts a letter into a core's mailbox.
    ///
    /// # Errors
    /// Gives it back when the mailbox is full. To a core that is not there it is lost.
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

    /// Puts a socket into a core's mailbox, unless that core has `sockets_max` with those that are there already.
    /// Otherwise the sockets for a core that hangs would take the descriptors of the others' logs.
    ///
    /// # Errors
    /// Gives it back when there is no room.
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
        let sent = match counters.add_handed_socket() + counters.connections() < sockets_max {
            true => self.send(to, message),
            false => Err(message),
        };
        sent.inspect_err(|_| counters.remove_handed_socket())
    }

    /// All of them.
    pub fn ids(&self) -> impl Iterator<Item = ShardId> + use<C> {
        (0..).map(ShardId::new).take(self.senders.len())
    }

    /// The counters of a shard's loop, which can be read even while the shard hangs.
    ///
    /// # Panics
    /// If there is no such shard.
    #[must_use]
    pub fn counters_of(&self, shard: ShardId) -> Arc<LoopCounters> {
        let counters = self.counters.get(usize::from(shard.number()));
        Arc::clone(counters.expect("the shards of a server are known by their number"))
    }

    /// Has a shard run `visit` between two events. The visitor answers by a channel of its own, and waits with a
    /// deadline: a shard that is still recovering, or hangs, does not answer.
    ///
    /// # Errors
    /// Gives false when there is no such shard, or its mailbox is full.
    #[must_use]
    pub fn visit(&self, shard: ShardId, visit: ShardVisitor<C>) -> bool {
        let sender = self.senders.get(usize::from(shard.number()));
        sender.is_some_and(|sender| sender.send(MailboxMessage::Visit(visit)).is_ok())
    }

    /// The same, however full the mailbox is: for what ends a shard, and is said once.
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
