//! The trait `Workload`, with which a state machine supplies random commands, queries and its rules to
//! `testing::check`, and the types that it uses.

use crate::encoding::codec::Decode;
use crate::interface::operations::{Command, Operations, Query};
use crate::testing::invariants::Invariants;
use crate::testing::model::Model;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::marker::PhantomData;
use margay_types::{OperationId, Random, SessionId};

/// Generates ("draws") random operations for testing a state machine with `check`.
pub trait Workload: Operations {
    /// Whether each timer belongs to a session. If so, `check` requires that no timer is left after all sessions have
    /// ended.
    const TIMERS_END_WITH_SESSIONS: bool = false;

    /// The number of random steps for each seed. Changing it changes what a seed does.
    const STEPS: u64 = 120;

    /// The number of clients. If it is set, a run begins with that many sessions. Only open sessions send commands, and
    /// a session that has ended is soon replaced. By default, sessions are opened at random, and ended ones go on
    /// sending. Changing it changes what a seed does.
    const SESSIONS: Option<usize> = None;

    /// The kinds of timers that the machine uses. A kind is the first number of a timer's key. `check` reports a kind
    /// that never fired. Without this list, it can report only the kinds that were set.
    const TIMER_KINDS: &'static [u64] = &[];

    /// Generates the next command. Use few distinct keys and values, so that commands often affect each other.
    fn draw(random: &mut Random) -> Drawn<Self>;

    /// Generates the next command while the group still runs `version`, an older version of the machine. Implement this
    /// if a later version has added commands, because the group refuses those until it is upgraded.
    fn draw_old(version: u32, random: &mut Random) -> Drawn<Self> {
        let _ = version;
        Self::draw(random)
    }

    /// Generates the next command, with access to the state and to earlier outputs and events. Implement it if
    /// commands need values that cannot be guessed at random, such as a fencing token or a ticket. By default it calls
    /// [`Self::draw`] or [`Self::draw_old`].
    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        match past.version() {
            version if version < Self::VERSION => Self::draw_old(version, random),
            _ => Self::draw(random),
        }
    }

    /// Generates new options for the machine. `check` occasionally switches to them, if
    /// [`Machine::may_alter`](crate::Machine::may_alter) allows it. If the options contain limits, choose them low
    /// enough that the generated commands reach them. By default the options never change.
    fn draw_options(random: &mut Random) -> Option<Self::Options> {
        let _ = random;
        None
    }

    /// Generates a query. `check` requires the same answer from the running machine and from a copy that is rebuilt
    /// from a checkpoint. By default no queries are run.
    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        let _ = random;
        None
    }

    /// States the rules that the state must obey after each step. `check` calls this for the running machine, and for
    /// the one that it often rebuilds from a checkpoint.
    fn invariants(&self, rules: &mut Invariants<'_>) {
        let _ = rules;
    }

    /// States the rules that the state must obey at the end of a run. By then all sessions have ended, and all timers
    /// that do not repeat have fired, including those that other timers have set. After 1,000 such
    /// deadlines, the remaining timers fire together, and those that they set do not.
    fn final_invariants(&self, rules: &mut Invariants<'_>) {
        rules.mark_as_default();
    }

    /// Creates the model for one run. By default there is none.
    #[must_use]
    fn model() -> Option<Box<dyn Model<Self>>> {
        None
    }
}

/// An encoded command that a `Workload` has generated ("drawn"). `DrawnQuery` wraps this type to hold a query.
pub struct Drawn<M> {
    pub(super) operation: OperationId,
    pub(super) bytes: Vec<u8>,
    /// Returns whether the given bytes decode as the output of this operation.
    pub(super) is_valid_output: fn(&[u8]) -> bool,
    machine: PhantomData<fn(&M)>,
}

impl<M> Clone for Drawn<M> {
    fn clone(&self) -> Self {
        Self {
            bytes: self.bytes.clone(),
            ..*self
        }
    }
}

impl<M: Operations> Drawn<M> {
    /// Wraps an operation whose type is not known. Its output cannot be validated.
    pub(super) fn encoded(operation: OperationId, bytes: Vec<u8>) -> Self {
        Self {
            operation,
            bytes,
            is_valid_output: |_| true,
            machine: PhantomData,
        }
    }

    /// Encodes `command`, so that a `Workload` can return it.
    ///
    /// # Panics
    /// If the encoding cannot represent the command.
    #[must_use]
    pub fn command<C: Command<M>>(command: &C) -> Self {
        let mut bytes = Vec::new();
        command
            .try_encode(&mut bytes)
            .unwrap_or_else(|flaw| panic!("{flaw}"));
        Self {
            operation: C::OPERATION,
            bytes,
            is_valid_output: |bytes| C::Output::decode(bytes).is_ok(),
            machine: PhantomData,
        }
    }
}

/// An encoded query that a `Workload` has generated.
pub struct DrawnQuery<M>(pub(super) Drawn<M>);

impl<M: Operations> DrawnQuery<M> {
    /// Encodes `query`, so that a `Workload` can return it.
    ///
    /// # Panics
    /// If the encoding cannot represent the query.
    #[must_use]
    pub fn new<Q: Query<M>>(query: &Q) -> Self {
        let mut bytes = Vec::new();
        query
            .try_encode(&mut bytes)
            .unwrap_or_else(|flaw| panic!("{flaw}"));
        Self(Drawn {
            operation: Q::OPERATION,
            bytes,
            is_valid_output: |bytes| Q::Output::decode(bytes).is_ok(),
            machine: PhantomData,
        })
    }
}

/// The output of an earlier command.
pub(super) struct PastOutput {
    pub(super) operation: OperationId,
    pub(super) session: Option<SessionId>,
    pub(super) bytes: Vec<u8>,
}

/// The history of a run of `check`, which `Workload::draw_from` can use to generate the next command.
pub struct Past<'a, M> {
    pub(super) version: u32,
    pub(super) session: Option<SessionId>,
    pub(super) outputs: &'a [PastOutput],
    /// The encoded events that each session has received, oldest first.
    pub(super) events: &'a BTreeMap<SessionId, Vec<Vec<u8>>>,
    pub(super) machine: PhantomData<fn(&M)>,
}

impl<M: Operations> Past<'_, M> {
    /// Returns the version of the machine that the group runs. Do not generate commands that a later version has added.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the session that will send the command. The session may already have ended. Returns `None` if the
    /// command will be sent without a session.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// Returns the outputs of the earlier commands of type `C`, oldest first, each with the session that received it.
    /// Commands that had no output, for example because their session had ended, are left out.
    pub fn outputs<C: Command<M>>(
        &self,
    ) -> impl DoubleEndedIterator<Item = (Option<SessionId>, C::Output)> {
        let outputs = self
            .outputs
            .iter()
            .filter(|it| it.operation == C::OPERATION);
        outputs.filter_map(|it| Some((it.session, C::Output::decode(&it.bytes).ok()?)))
    }

    /// Returns the events that [the sending session](Self::session) has received, oldest first. A real client knows
    /// only these, and its own outputs.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = M::Event> {
        self.session.into_iter().flat_map(|it| self.events_of(it))
    }

    /// Returns the events that any `session` has received, oldest first.
    pub fn events_of(&self, session: SessionId) -> impl DoubleEndedIterator<Item = M::Event> {
        let events = self.events.get(&session).into_iter().flatten();
        events.filter_map(|bytes| M::Event::decode(bytes).ok())
    }
}
