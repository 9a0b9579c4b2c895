//! Sends and handles the messages between the threads of a node.
//!
//! A *core* is the thread that runs one shard. In the code, the value `core` is that shard. Each core has a bounded
//! mailbox, which receives these messages:
//!
//! * `Sibling`: a message from another shard of the node.
//! * `Socket`: a connection that another core has accepted, and *hands over* to this core.
//! * `JobAnswer`: the result of a blocking call on a helper thread.
//! * `HandshakeStep`: a result from a thread that computes TLS handshakes.
//! * `Visit`: a closure to run on the shard, from any thread.
//!
//! Sibling messages, sockets and visits that arrive while the shard is still starting are buffered until it is ready.
//! The buffers for sockets and visits are bounded.
//!
//! If the destination's mailbox is full, the sending core keeps its sibling messages and sockets, and retries in each
//! turn (iteration of its event loop). Pending retries do not keep the sender awake, because a hung destination would
//! then make it spin. The sender's 10 ms tick ensures that it retries soon.

use super::core_loop::{CoreLoop, LoopParts, Stage};
use super::mailbox_message::MailboxMessage;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{MAILBOX_MESSAGES_MAX, MESSAGES_PER_TURN_MAX, MESSAGES_TIME_MAX};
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
        let own_shard = *shard;
        let mut outgoing = network.outgoing.borrow_mut();
        if matches!(self.stage, Stage::Draining) {
            // The whole node stops when this shard ends, so the unsent messages no longer matter.
            return;
        }
        outgoing.deliver_to_siblings(|to, message| {
            match shards.send(to, MailboxMessage::Sibling(own_shard, message)) {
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

    /// Hands the connections that are meant for other shards over to their cores. If a destination cannot take a
    /// socket, the socket is kept for a retry. If that would take too many sockets, the connection is refused instead.
    pub(crate) fn hand_sockets_over(&mut self, now_ns: u64) {
        let LoopParts {
            network, shards, ..
        } = &mut self.parts;
        if network.handovers.is_empty() {
            return;
        }
        for (to, handed) in std::mem::take(&mut network.handovers) {
            if let Err(MailboxMessage::Socket(handed)) =
                shards.send_socket(to, handed, network.handed_sockets_max())
            {
                if network.can_keep_handover() {
                    network.handovers.push_back((to, handed));
                } else {
                    network.on_handover_refused(&handed, now_ns);
                }
            }
        }
    }

    /// Handles messages from the mailbox: at most `MESSAGES_PER_TURN_MAX`, and for about `MESSAGES_TIME_MAX` at most.
    /// Without these limits, threads that keep filling the mailbox could delay this core's ticks, heartbeats and sends.
    pub(crate) fn handle_messages(&mut self, now_ns: u64) {
        let mut end_ns = None;
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(message) = self.parts.mailbox.take() else {
                break;
            };
            self.last_work_ns = now_ns;
            self.on_mailbox_message(message, now_ns);
            let clock_ns = BootClock.now_ns();
            if clock_ns >= *end_ns.get_or_insert(clock_ns + nanoseconds(MESSAGES_TIME_MAX)) {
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
                // If the buffer is full, the visit is dropped, even if it was sent with `Shards::force_visit`. A sender
                // that waits for an answer on a channel sees that channel close.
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
                // Publish the number of clients now, because this core might hang before its next tick publishes
                // it. Other cores use the number to decide whether to hand over more sockets.
                counters.set_connections(network.connection_count(), network.client_count());
            }
            (Stage::Starting, _) if network.can_queue_early_socket(self.early_sockets.len()) => {
                self.early_sockets.push(handed);
            }
            (
                Stage::Starting | Stage::Running | Stage::Lingering { .. } | Stage::Draining,
                Some(_) | None,
            ) => network.on_handover_refused(&handed, now_ns),
        }
    }
}
