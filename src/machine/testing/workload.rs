//! The trait that supplies random operations, and what it may know when it draws them.

use crate::encoding::codec::Decode;
use crate::interface::operations::{Command, Operations, Query};
use alloc::vec::Vec;
use core::marker::PhantomData;
use margay_types::{OperationId, Random, SessionId};

/// Random operations for testing a machine.
pub trait Workload: Operations {
    /// Whether each timer belongs to a session. If so, `check` demands that none is left when all sessions have ended.
    const TIMERS_END_WITH_SESSIONS: bool = false;

    /// Draws the next command. Few keys and values, so that commands meet each other.
    fn draw(random: &mut Random) -> Drawn<Self>;

    /// Draws the next command while this older version is in force. Implement it if a later version has added commands:
    /// real groups refuse them until that version is in force.
    fn draw_old(version: u32, random: &mut Random) -> Drawn<Self> {
        let _ = version;
        Self::draw(random)
    }

    /// Draws the next command, knowing the state and earlier outputs. Implement it if commands need what chance would
    /// not guess, such as a fence or a ticket. By default it calls [`Self::draw`] or [`Self::draw_old`].
    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        match past.version() {
            version if version < Self::VERSION => Self::draw_old(version, random),
            _ => Self::draw(random),
        }
    }

    /// Draws options, to which a run changes now and then if [`Machine::may_alter`](crate::Machine::may_alter) allows
    /// it. Draw limits so low that commands meet them. By default the options stay.
    fn draw_options(random: &mut Random) -> Option<Self::Options> {
        let _ = random;
        None
    }

    /// Draws a query, which the running and the rebuilt machine must answer alike. By default none is asked.
    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        let _ = random;
        None
    }
}

/// One command that a workload has drawn.
pub struct Drawn<M> {
    pub(super) operation: OperationId,
    pub(super) bytes: Vec<u8>,
    /// Whether bytes decode as its output.
    pub(super) is_output: fn(&[u8]) -> bool,
    machine: PhantomData<fn(&M)>,
}

impl<M: Operations> Drawn<M> {
    /// Draws this command.
    ///
    /// # Panics
    /// If the encoding cannot carry it.
    #[must_use]
    pub fn command<C: Command<M>>(command: &C) -> Self {
        let mut bytes = Vec::new();
        command
            .try_encode(&mut bytes)
            .unwrap_or_else(|flaw| panic!("{flaw}"));
        Self {
            operation: C::OPERATION,
            bytes,
            is_output: |bytes| C::Output::decode(bytes).is_ok(),
            machine: PhantomData,
        }
    }
}

/// One query that a workload has drawn.
pub struct DrawnQuery<M>(pub(super) Drawn<M>);

impl<M: Operations> DrawnQuery<M> {
    /// Draws this query.
    ///
    /// # Panics
    /// If the encoding cannot carry it.
    #[must_use]
    pub fn new<Q: Query<M>>(query: &Q) -> Self {
        let mut bytes = Vec::new();
        query
            .try_encode(&mut bytes)
            .unwrap_or_else(|flaw| panic!("{flaw}"));
        Self(Drawn {
            operation: Q::OPERATION,
            bytes,
            is_output: |bytes| Q::Output::decode(bytes).is_ok(),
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

/// What has happened in a run of `check` before a command is drawn.
pub struct Past<'a, M> {
    pub(super) version: u32,
    pub(super) session: Option<SessionId>,
    pub(super) outputs: &'a [PastOutput],
    pub(super) machine: PhantomData<fn(&M)>,
}

impl<M: Operations> Past<'_, M> {
    /// The version of the machine in force. Draw no command of a later one.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The session that will send the command. It may have ended. `None` for a command of level `None`.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// The outputs of all earlier commands of type `C`, the oldest first, each with the session that got it.
    pub fn outputs<C: Command<M>>(
        &self,
    ) -> impl DoubleEndedIterator<Item = (Option<SessionId>, C::Output)> {
        let outputs = self
            .outputs
            .iter()
            .filter(|it| it.operation == C::OPERATION);
        outputs.filter_map(|it| Some((it.session, C::Output::decode(&it.bytes).ok()?)))
    }
}
