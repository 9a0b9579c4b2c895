//! A state machine with a deliberate bug and a state of configurable size. It tests how Margay copes with faulty
//! machines and with large states.
//!
//! The machine counts commands as the built-in machine `bench` does, so the checker for `bench` can check its outputs
//! too. The deliberate bug is called a *mistake*. The machine's options, a [`MistakePlan`], say which mistake it has,
//! and on which nodes.
//!
//! A mistake on all nodes simulates a bug in the code. A mistake on one node simulates faulty memory or a faulty
//! processor. Except for `Mistake::New`, a mistake shows only once the machine has counted `COMMANDS_BEFORE_MISTAKE`
//! commands.
//!
//! The planned panics print nothing, and Margay is supposed to catch them. A panic that escapes fails the simulated
//! run.

use crate::network::NetworkSlot;
use margay_machine::{
    Answer, Apply, Commit, Context, Decode, DecodeError, Encode, Machine, Never, Residual,
    SessionChange, View, operations,
};
use margay_resources::bench::{Append, Appended, GrandTotal, Mine, Tally, Total, next_hash};
use margay_types::SessionId;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::resume_unwind;

/// The text at the end of the message of each planned panic, by which a checker recognises such a panic.
pub const PLANNED_PANIC: &str = "panics, as its chart says";

/// The name under which `FaultyMachine` is registered.
pub const FAULTY_MACHINE: &str = "mistaken";
/// The number of commands that the machine must have counted before a mistake shows.
const COMMANDS_BEFORE_MISTAKE: u64 = 20;
/// The encoded node number that stands for all nodes.
const EVERYWHERE: u8 = u8::MAX;

thread_local! {
    static CURRENT_NODE: Cell<NetworkSlot> = const { Cell::new(0) };
}

/// Records which node the simulator is about to run, so that a machine can find out which node it is on.
pub(crate) fn set_current_node(slot: NetworkSlot) {
    CURRENT_NODE.set(slot);
}

/// A deliberate bug of `FaultyMachine`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// `new` panics when the machine is created.
    New,
    /// `apply` panics on a command.
    Apply,
    /// `answer` panics on a query.
    Answer,
    /// `freeze` panics when the state is captured for a checkpoint.
    Freeze,
    /// Encoding the captured state for a checkpoint panics.
    Encode,
    /// `restore` panics when the machine is built from a checkpoint.
    Restore,
    /// The machine writes a checkpoint that cannot be decoded.
    Unreadable,
    /// The output of a command reports a total that is too high by one. If only one node has this bug, its outputs
    /// differ from those of the other replicas.
    Differs,
}

impl Mistake {
    /// All mistakes. A mistake is encoded as its position in this list.
    pub const ALL: [Self; 8] = [
        Self::New,
        Self::Apply,
        Self::Answer,
        Self::Freeze,
        Self::Encode,
        Self::Restore,
        Self::Unreadable,
        Self::Differs,
    ];
}

/// The options of a `FaultyMachine`: which deliberate bug it has, on which node, and how large its state is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MistakePlan {
    /// The bug, or `None` if the machine works correctly.
    pub mistake: Option<Mistake>,
    /// The only node on which the bug shows, or `None` if it shows on all nodes.
    pub only_node: Option<NetworkSlot>,
    /// The amount of padding that is added to the encoded state, in KiB.
    pub padding_kib: u16,
}

impl MistakePlan {
    /// Returns whether the bug may stop the machine on the node at `slot`. A panic in a query does not stop a machine.
    #[must_use]
    pub fn may_stop(&self, slot: NetworkSlot) -> bool {
        let stops = |mistake| mistake != Mistake::Answer && self.applies_to(mistake, slot);
        self.mistake.is_some_and(stops)
    }

    /// Returns whether the bug may stop the machine on at least one node.
    #[must_use]
    pub fn stops_somewhere(&self) -> bool {
        self.mistake
            .is_some_and(|mistake| mistake != Mistake::Answer)
    }

    /// Returns whether the machine on the node at `slot` has the bug `mistake`.
    #[must_use]
    pub fn applies_to(&self, mistake: Mistake, slot: NetworkSlot) -> bool {
        self.mistake == Some(mistake) && self.only_node.is_none_or(|only| only == slot)
    }

    /// Returns whether `mistake` takes effect on the node that is running now, in a machine that has counted `commands`
    /// commands.
    fn is_active(&self, mistake: Mistake, commands: u64) -> bool {
        commands >= COMMANDS_BEFORE_MISTAKE && self.applies_to(mistake, CURRENT_NODE.get())
    }

    fn panic_if_active(&self, mistake: Mistake, commands: u64) {
        if self.is_active(mistake, commands) {
            resume_unwind(Box::new(format!("{mistake:?} {PLANNED_PANIC}")));
        }
    }
}

impl Encode for MistakePlan {
    /// Writes four bytes: the mistake, the node, and two for the padding size. `Mistake::ALL.len()` means no mistake.
    fn encode(&self, out: &mut Vec<u8>) {
        let mistake = Mistake::ALL
            .iter()
            .position(|it| Some(*it) == self.mistake)
            .unwrap_or(Mistake::ALL.len());
        let slot = self.only_node.unwrap_or(usize::from(EVERYWHERE));
        let [low, high] = self.padding_kib.to_le_bytes();
        let to_byte = |number: usize| u8::try_from(number).expect("nodes and mistakes are few");
        out.extend_from_slice(&[to_byte(mistake), to_byte(slot), low, high]);
    }
}

impl Decode<'_> for MistakePlan {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let &[mistake, slot, low, high] = bytes else {
            return Err(DecodeError);
        };
        Ok(Self {
            mistake: Mistake::ALL.get(usize::from(mistake)).copied(),
            only_node: (slot != EVERYWHERE).then_some(usize::from(slot)),
            padding_kib: u16::from_le_bytes([low, high]),
        })
    }
}

/// A state machine that counts commands as the machine `bench` does, but has the deliberate bug that its options name.
pub struct FaultyMachine {
    mistake_plan: MistakePlan,
    /// The number of commands applied.
    total: u64,
    /// For each session id, the number of its commands and their running hash.
    sessions: BTreeMap<u64, (u64, u64)>,
}

operations! { FaultyMachine {
    command 1 Append<'_>;
    query 1 Mine;
    query 2 Total;
    residual
} }

impl Machine for FaultyMachine {
    type Options = MistakePlan;
    type Event = Never;

    fn new(mistake_plan: MistakePlan) -> Self {
        // A new machine has counted no commands, so pass a count at which the mistake shows.
        mistake_plan.panic_if_active(Mistake::New, COMMANDS_BEFORE_MISTAKE);
        Self {
            mistake_plan,
            total: 0,
            sessions: BTreeMap::new(),
        }
    }

    fn on_session(&mut self, session: SessionId, change: SessionChange, _: &mut Context<Self>) {
        match change {
            SessionChange::Opened => self.sessions.insert(session.number(), (0, 0)),
            SessionChange::Closed | SessionChange::Expired => {
                self.sessions.remove(&session.number())
            }
        };
    }
}

impl Apply<Append<'_>> for FaultyMachine {
    type Output = Appended;
    const OUTPUT_BYTES_MAX: usize = size_of::<Appended>();

    fn apply(&mut self, commit: Commit<Append<'_>>, _: &mut Context<Self>) -> Appended {
        self.mistake_plan
            .panic_if_active(Mistake::Apply, self.total);
        self.total += 1;
        let session = commit.session.map(SessionId::number);
        let tally = session.and_then(|session| self.sessions.get_mut(&session));
        let (count, hash) = tally.map_or((0, 0), |(count, hash)| {
            *count += 1;
            *hash = next_hash(*hash, commit.command.payload);
            (*count, *hash)
        });
        let excess = u64::from(self.mistake_plan.is_active(Mistake::Differs, self.total));
        Appended {
            count: count.into(),
            hash: hash.into(),
            total: (self.total + excess).into(),
        }
    }
}

impl Answer<Mine> for FaultyMachine {
    type Output<'a> = Tally;

    fn answer(&self, _: Mine, view: &View) -> Tally {
        self.mistake_plan
            .panic_if_active(Mistake::Answer, self.total);
        let session = view.session.map(SessionId::number);
        let tally = session.and_then(|session| self.sessions.get(&session));
        let (count, hash) = tally.copied().unwrap_or_default();
        Tally {
            count: count.into(),
            hash: hash.into(),
        }
    }
}

impl Answer<Total> for FaultyMachine {
    type Output<'a> = GrandTotal;

    fn answer(&self, _: Total, _: &View) -> GrandTotal {
        self.mistake_plan
            .panic_if_active(Mistake::Answer, self.total);
        GrandTotal {
            total: self.total.into(),
        }
    }
}

/// The state of a `FaultyMachine`, captured for a checkpoint.
///
/// It is encoded in this order:
///
/// * the `MistakePlan`;
/// * the total number of commands;
/// * the number of sessions;
/// * three numbers for each session: its id, its command count and its hash;
/// * the padding, whose bytes have an arbitrary value. `Mistake::Unreadable` adds one byte too many.
pub struct FrozenFaultyMachine {
    mistake_plan: MistakePlan,
    total: u64,
    sessions: BTreeMap<u64, (u64, u64)>,
}

impl Encode for FrozenFaultyMachine {
    fn encode(&self, out: &mut Vec<u8>) {
        self.mistake_plan
            .panic_if_active(Mistake::Encode, self.total);
        self.mistake_plan.encode(out);
        let mut put = |number: u64| out.extend_from_slice(&number.to_le_bytes());
        put(self.total);
        put(self.sessions.len() as u64);
        for (session, (count, hash)) in &self.sessions {
            [*session, *count, *hash].into_iter().for_each(&mut put);
        }
        let excess = usize::from(self.mistake_plan.is_active(Mistake::Unreadable, self.total));
        out.resize(out.len() + self.padding_bytes() + excess, 7);
    }
}

impl FrozenFaultyMachine {
    fn padding_bytes(&self) -> usize {
        usize::from(self.mistake_plan.padding_kib) << 10
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (mistake_plan, mut rest) = bytes.split_at_checked(4)?;
        let mut take = || {
            let (number, tail) = rest.split_first_chunk()?;
            rest = tail;
            Some(u64::from_le_bytes(*number))
        };
        let mut frozen = Self {
            mistake_plan: MistakePlan::decode(mistake_plan).ok()?,
            total: take()?,
            sessions: BTreeMap::new(),
        };
        for _ in 0..take()? {
            let (session, count, hash) = (take()?, take()?, take()?);
            frozen.sessions.insert(session, (count, hash));
        }
        (rest.len() == frozen.padding_bytes()).then_some(frozen)
    }
}

impl Decode<'_> for FrozenFaultyMachine {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::read(bytes).ok_or(DecodeError)
    }
}

impl Residual for FaultyMachine {
    type Frozen = FrozenFaultyMachine;

    fn freeze(&self) -> FrozenFaultyMachine {
        self.mistake_plan
            .panic_if_active(Mistake::Freeze, self.total);
        FrozenFaultyMachine {
            mistake_plan: self.mistake_plan,
            total: self.total,
            sessions: self.sessions.clone(),
        }
    }

    fn restore(mistake_plan: MistakePlan, frozen: FrozenFaultyMachine) -> Self {
        mistake_plan.panic_if_active(Mistake::Restore, frozen.total);
        Self {
            mistake_plan,
            total: frozen.total,
            sessions: frozen.sessions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_plan_round_trips() {
        let slots = [None, Some(0), Some(4)];
        let mistakes = Mistake::ALL.map(Some).into_iter().chain([None]);
        for (mistake, slot) in mistakes.flat_map(|it| slots.map(|slot| (it, slot))) {
            let mistake_plan = MistakePlan {
                mistake,
                only_node: slot,
                padding_kib: 5_000,
            };
            let mut bytes = Vec::new();
            mistake_plan.encode(&mut bytes);
            assert_eq!(MistakePlan::decode(&bytes), Ok(mistake_plan));
        }
    }

    /// A padded state decodes, unless the machine has the mistake `Unreadable`.
    #[test]
    fn only_the_unreadable_mistake_breaks_decoding() {
        for (mistake, is_decodable) in [(None, true), (Some(Mistake::Unreadable), false)] {
            let frozen = FrozenFaultyMachine {
                mistake_plan: MistakePlan {
                    mistake,
                    only_node: None,
                    padding_kib: 3,
                },
                total: COMMANDS_BEFORE_MISTAKE,
                sessions: BTreeMap::from([(4, (5, 6))]),
            };
            let mut bytes = Vec::new();
            frozen.encode(&mut bytes);
            assert!(bytes.len() > 3 << 10);
            let read = FrozenFaultyMachine::decode(&bytes);
            assert_eq!(read.is_ok(), is_decodable);
            assert!(read.is_ok_and(|it| it.sessions == frozen.sessions) == is_decodable);
        }
    }
}
