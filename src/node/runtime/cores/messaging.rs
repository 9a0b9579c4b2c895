//! Sends and handles the messages between the threads of a node.
//!
//! Each core (the thread of a shard) has a bounded mailbox. It receives messages from *siblings* (the other shards of
//! the node), sockets that another core accepted, the results of helper threads, and *visits* (closures to run on the
//! shard).
//!
//! ```text
//!   other cores ──────── Sibling, Socket ───┐
//!   helper threads ───── JobAnswer ─────────┼──> mailbox ──> on_mailbox_message
//!   handshake thread ─── HandshakeStep ─────┤
//!   any thread ───────── Visit ─────────────┘
//! ```
//!
//! Sibling messages, sockets and visits that arrive while the shard is still starting are buffered until it is ready.
//!
//! If the destination's mailbox is full, the sending core keeps its sibling messages and sockets, and retries in each
//! turn (iteration of its event loop). The sender may sleep between retries. Otherwise a hung core would make it spin.
//! The 10 ms tick ensures that it retries soon.

use super::core_loop::{CoreLoop, LoopParts, Stage};
use super::mailbox_message::MailboxMessage;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{
    HANDED_SOCKETS_MAX, MAILBOX_MESSAGES_MAX, MESSAGES_PER_TURN_MAX, MESSAGES_TIME_MAX,
};
use crate::runtime::sockets::handed_socket::HandedSocket;
use crate::runtime::sockets::network::CoreContext;
use margay_engine::shard::Clock;

impl<C: Core + 'static> CoreLoop<C> {
    /// Moves the shard's messages for other shards into their mailboxes. Messages that do not fit stay queued.
    pub(crate) fn send_to_siblings(&mut self) {
        let LoopParts {
            network,
            shards,
            shard,
            ..
        } = &self.parts;
        let own = *shard;
        let mut outgoing = network.outgoing.borrow_mut();
        if matches!(self.stage, Stage::Draining) {
            // This shard is about to end, which stops the whole node. So its unsent messages no longer matter.
            return;
        }
        outgoing.deliver_to_siblings(|to, message| {
            match shards.send(to, MailboxMessage::Sibling(own, message)) {
                Ok(())
                | Err(
                    MailboxMessage::JobAnswer(..)
                    | MailboxMessage::Socket(_)
                    | MailboxMessage::HandshakeStep(_)
                    | MailboxMessage::Visit(_),
                ) => Ok(()),
                Err(MailboxMessage::Sibling(_, message)) => Err(message),
            }
        });
    }

    /// Sends each connection that this core has accepted, but that is meant for another shard, to that shard's core. If
    /// the destination cannot take a socket, the socket waits here for a retry. It is refused if `HANDED_SOCKETS_MAX`
    /// sockets are already waiting.
    pub(crate) fn hand_sockets_over(&mut self, now_ns: u64) {
        let LoopParts {
            network, shards, ..
        } = &mut self.parts;
        if network.handovers.is_empty() {
            return;
        }
        for (to, handed) in std::mem::take(&mut network.handovers) {
            if let Err(MailboxMessage::Socket(handed)) =
                shards.send_socket(to, handed, network.sockets_max())
            {
                if network.handovers.len() < HANDED_SOCKETS_MAX {
                    network.handovers.push_back((to, handed));
                } else {
                    network.on_handover_refused(&handed, now_ns);
                }
            }
        }
    }

    /// Handles messages from the mailbox, up to a limit on their number and on the time. Other threads may keep filling
    /// the mailbox, and must not delay this core's ticks, heartbeats and sends.
    pub(crate) fn handle_messages(&mut self, now_ns: u64) {
        let mut end_ns = None;
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(message) = self.parts.mailbox.take() else {
                break;
            };
            self.last_work_ns = now_ns;
            self.on_mailbox_message(message, now_ns);
            let read_ns = BootClock.now_ns();
            if read_ns >= *end_ns.get_or_insert(read_ns + nanoseconds(MESSAGES_TIME_MAX)) {
                break;
            }
        }
    }

    fn on_mailbox_message(&mut self, message: MailboxMessage<C>, now_ns: u64) {
        match message {
            MailboxMessage::JobAnswer(key, answer) => self.parts.io.answer(key, answer),
            MailboxMessage::Socket(handed) => self.on_handed_socket(handed, now_ns),
            MailboxMessage::HandshakeStep(result) => {
                let LoopParts { ring, network, .. } = &mut self.parts;
                if let Some(core) = &mut self.core {
                    network.on_handshake_step(ring, *result, &mut CoreContext { core, now_ns });
                }
            }
            MailboxMessage::Sibling(from, message) => match &mut self.core {
                Some(core) => core.on_sibling_message(from, message),
                // The list stays short, because client requests are forwarded only to shards that are already serving.
                None => self.early_messages.push((from, message)),
            },
            MailboxMessage::Visit(visit) => match &mut self.core {
                Some(core) => visit(core),
                // Beyond this limit, the visit is dropped, even a forced one. A sender that expects an answer sees its
                // channel close.
                None if self.early_visits.len() < MAILBOX_MESSAGES_MAX => {
                    self.early_visits.push(visit)
                }
                None => {}
            },
        }
    }

    fn on_handed_socket(&mut self, handed: HandedSocket, now_ns: u64) {
        let LoopParts {
            ring,
            network,
            counters,
            ..
        } = &mut self.parts;
        counters.remove_handed_socket();
        match (&self.stage, &mut self.core) {
            (Stage::Running, Some(core)) => {
                network.on_handed_socket(ring, handed, &mut CoreContext { core, now_ns });
                // Publish the count immediately, because this core might hang before its next tick. Other cores use the
                // count to decide whether to hand over more sockets.
                counters.set_connections(network.connection_count(), network.client_count());
            }
            (Stage::Starting, _) if network.can_queue_early_socket(self.early_sockets.len()) => {
                self.early_sockets.push(handed);
            }
            (
                Stage::Starting | Stage::Running | Stage::Leaving { .. } | Stage::Draining,
                Some(_) | None,
            ) => network.on_handover_refused(&handed, now_ns),
        }
    }
}
