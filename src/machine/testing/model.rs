//! Defines the trait `Model`, with which a test follows what the clients of a machine observe.
//!
//! Some rules cannot be read from the state alone. For example, "a fence is never used twice" is about all outputs so
//! far. A model keeps whatever such a rule needs, outside of the machine.

use crate::encoding::codec::Decode;
use crate::interface::context::SessionChange;
use crate::interface::operations::{Command, Operations};
use crate::testing::invariants::Invariants;
use core::marker::PhantomData;
use margay_types::{OperationId, SessionId};

/// A test's own record of what has happened to the machine `M`. [`Workload::model`](super::Workload::model) creates one
/// for each run.
///
/// For each log entry, the model first sees the events of the timers that have fired. It then sees the entry's command
/// or change of a session, and then the events that this has caused. Finally, it is compared with the machine.
#[allow(unused_variables, reason = "the names document the parameters")]
pub trait Model<M: Operations> {
    /// Called once for each command that has an output. A repeated command is not passed again.
    fn on_command(&mut self, command: &AppliedCommand<'_, M>, rules: &mut Invariants<'_>) {}

    /// Called for each event that a session receives.
    fn on_event(&mut self, session: SessionId, event: M::Event, rules: &mut Invariants<'_>) {}

    /// Called when a session is opened, closed or expired.
    fn on_session(
        &mut self,
        session: SessionId,
        change: SessionChange,
        rules: &mut Invariants<'_>,
    ) {
    }

    /// Compares the model with the machine. Called after each step, for the running and for the rebuilt machine.
    fn compare(&self, machine: &M, rules: &mut Invariants<'_>) {}

    /// Compares the model with the machine once more at the end, like
    /// [`Workload::final_invariants`](super::Workload::final_invariants).
    fn compare_at_end(&self, machine: &M, rules: &mut Invariants<'_>) {
        rules.mark_as_default();
    }
}

/// A command that the machine has applied, with its output.
#[non_exhaustive]
pub struct AppliedCommand<'a, M> {
    pub(super) session: Option<SessionId>,
    pub(super) operation: OperationId,
    pub(super) bytes: &'a [u8],
    pub(super) output: &'a [u8],
    pub(super) machine: PhantomData<fn(&M)>,
}

impl<'a, M: Operations> AppliedCommand<'a, M> {
    /// Returns the session that has sent the command, or `None` if it was sent without one.
    #[must_use]
    pub const fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// Returns the command and its output, if the command has the type `C`.
    #[must_use]
    pub fn of<C: Command<M> + Decode<'a>>(&self) -> Option<(C, C::Output)> {
        if self.operation != C::OPERATION {
            return None;
        }
        C::decode(self.bytes)
            .ok()
            .zip(C::Output::decode(self.output).ok())
    }
}
