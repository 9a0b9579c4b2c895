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

use super::core_loop::{CoreLoop, Parts, Stage};
use super::letter::Letter;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::driven::Core;
use crate::runtime::limits::{HANDED_SOCKETS_MAX, LETTERS_MAX, LETTERS_PER_TURN_MAX, LETTERS_TIME};
use crate::runtime::sockets::handed::HandedSocket;
use crate::runtime::sockets::network::Surroundings;
use margay_engine::shard::Clock;

impl<C: Core + 'static> CoreLoop<C> {
    /// Delivers messages for other shards of this node to their mailboxes.
    pub(crate) fn tell_siblings(&mut self) {
        let Parts {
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
            match shards.send(to, Letter::Sibling(own, message)) {
                Ok(())
                | Err(
                    Letter::Answer(..) | Letter::Socket(_) | Letter::Stepped(_) | Letter::Visit(_),
                ) => Ok(()),
                Err(Letter::Sibling(_, message)) => Err(message),
            }
        });
    }

    /// Moves sockets to the cores that their hellos name. If a core has no room, a limited number of them waits.
    pub(crate) fn hand_sockets_over(&mut self, now_ns: u64) {
        let Parts {
            network, shards, ..
        } = &mut self.parts;
        if network.handed.is_empty() {
            return;
        }
        for (to, handed) in std::mem::take(&mut network.handed) {
            if let Err(Letter::Socket(handed)) = shards.hand(to, handed, network.sockets_max()) {
                if network.handed.len() < HANDED_SOCKETS_MAX {
                    network.handed.push_back((to, handed));
                } else {
                    network.on_not_handed(&handed, now_ns);
                }
            }
        }
    }

    /// Takes messages for a limited time: others keep writing meanwhile, and ticks, heartbeats and sends are waiting.
    pub(crate) fn take_letters(&mut self, now_ns: u64) {
        let mut end_ns = None;
        for _ in 0..LETTERS_PER_TURN_MAX {
            let Some(letter) = self.parts.mailbox.take() else {
                break;
            };
            self.worked_ns = now_ns;
            self.on_letter(letter, now_ns);
            let read_ns = BootClock.now_ns();
            if read_ns >= *end_ns.get_or_insert(read_ns + nanoseconds(LETTERS_TIME)) {
                break;
            }
        }
    }

    /// A letter came for this core.
    fn on_letter(&mut self, letter: Letter<C>, now_ns: u64) {
        match letter {
            Letter::Answer(key, answer) => self.parts.io.answer(key, answer),
            Letter::Socket(handed) => self.on_handed(handed, now_ns),
            Letter::Stepped(stepped) => {
                let Parts { ring, network, .. } = &mut self.parts;
                if let Some(core) = &mut self.core {
                    network.on_stepped(ring, *stepped, &mut Surroundings { core, now_ns });
                }
            }
            Letter::Sibling(from, message) => match &mut self.core {
                Some(core) => core.on_sibling_message(from, message),
                // These are few, because requests hop only to shards that serve.
                None => self.early_messages.push((from, message)),
            },
            Letter::Visit(visit) => match &mut self.core {
                Some(core) => visit(core),
                // The visitor waits with a deadline. Beyond the limit it gets no answer.
                None if self.early_visits.len() < LETTERS_MAX => self.early_visits.push(visit),
                None => {}
            },
        }
    }

    fn on_handed(&mut self, handed: HandedSocket, now_ns: u64) {
        let Parts {
            ring,
            network,
            facts,
            ..
        } = &mut self.parts;
        facts.forget_handed();
        match (&self.stage, &mut self.core) {
            (Stage::Running, Some(core)) => {
                network.on_handed(ring, handed, &mut Surroundings { core, now_ns });
                // The next tick may never come, and other cores go by this count.
                facts.set_connections(network.connection_count(), network.client_count());
            }
            (Stage::Starting, _) if network.may_wait(self.early_sockets.len()) => {
                self.early_sockets.push(handed);
            }
            (
                Stage::Starting | Stage::Running | Stage::Leaving { .. } | Stage::Draining,
                Some(_) | None,
            ) => network.on_not_handed(&handed, now_ns),
        }
    }
}
