//! Messages between the threads of a node: messages of other shards, sockets, answers of helper threads, and visits.
//!
//! ```text
//!   core 0 ── Socket, Sibling ──> mailbox of core 1 ──> on_letter ──> its shard, or kept until there is one
//!   helper ── Answer ───────────>        │
//!   others ── Visit ────────────>        └ a full one: siblings' messages and sockets wait here
//! ```
//!
//! If a mailbox is full, the sender tries again in every turn. A tick causes one soon, so a core does not stay awake
//! for another one that hangs.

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
    /// Delivers messages for other shards of this node to their mailboxes.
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
            // A sibling that is gone stops the node; what it was told does not matter any more.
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

    /// Moves sockets to the cores that their hellos name. If a core has no room, a limited number of them waits.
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

    /// Takes messages for a limited time: others keep writing meanwhile, and ticks, heartbeats and sends are waiting.
    pub(crate) fn take_messages(&mut self, now_ns: u64) {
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

    /// A letter came for this core.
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
                // These are few, because requests hop only to shards that serve.
                None => self.early_messages.push((from, message)),
            },
            MailboxMessage::Visit(visit) => match &mut self.core {
                Some(core) => visit(core),
                // The visitor waits with a deadline. Beyond the limit it gets no answer.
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
                // The next tick may never come, and other cores go by this count.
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
