//! Erases the type of a state machine behind a trait object, so that `Host`, which runs state machines, does not need
//! to be generic.

use crate::encoding::codec::Decode;
use crate::encoding::digest::Digest;
use crate::encoding::pieces::DecodeError;
use crate::interface::callback_scope::CallbackScope;
use crate::interface::context::{Context, SessionChange, View};
use crate::interface::fullness::{Fullness, Shortage};
use crate::interface::gauges::Gauges;
use crate::interface::machine::{EncodedOperation, Machine};
use crate::interface::operations::{Call, Frozen, Operations, Unfit};
use crate::interface::timers::TimerKey;
use crate::interface::upcoming::{NextCommand, Upcoming};
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{OperationId, SessionId};

/// The object-safe interface of a state machine. It is implemented for every type that implements `Operations`, by
/// forwarding to the methods of `Machine` and `Operations`.
///
/// The error `Unfit` means that an operation is unknown, or that its bytes do not decode.
pub(crate) trait AnyMachine: core::any::Any {
    fn apply(
        &mut self,
        call: Call<'_>,
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    /// Applies a command whose log entry the machine may keep as part of its state.
    fn apply_kept(
        &mut self,
        call: (Call<'_>, Keep<'_>),
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    /// Gives a machine that was restored from a checkpoint one of the log entries that it keeps.
    fn reinstate<'a>(
        &mut self,
        operation: OperationId,
        live: Live<'a, &'a [u8]>,
        keep: Keep<'_>,
    ) -> Result<(), Unfit>;
    fn on_session(&mut self, session: SessionId, change: SessionChange, scope: CallbackScope<'_>);
    fn on_timer(&mut self, key: TimerKey, scope: CallbackScope<'_>);
    /// Answers a query.
    fn answer(
        &self,
        operation: OperationId,
        bytes: &[u8],
        view: &View,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    /// Takes a copy of the state, to be encoded later as a checkpoint (a snapshot).
    fn freeze(&self, version: u32) -> Box<dyn Frozen>;
    /// Adds to `digest` any state that the machine does not serialise itself.
    fn digest(&self, digest: &mut Digest);
    /// Returns how full the machine is, if it reports that.
    fn fullness(&self) -> Option<Fullness>;
    /// Returns the id and the encoded bytes of a command that frees disk space or memory, if the machine has one to
    /// offer.
    fn cleanup(&self) -> Option<(OperationId, Vec<u8>)>;
    fn gauges(&self, gauges: &mut Gauges);
    /// Lets the machine prefetch the data for an upcoming command.
    fn look_ahead(&self, next: NextCommand<'_>);
    /// Upgrades the machine to `version`, with the given encoded options.
    fn raise(self: Box<Self>, version: u32, options: &[u8]) -> MachineResult;
    /// Replaces the machine's options. `version` is the version that encoded them.
    fn alter(self: Box<Self>, version: u32, options: &[u8]) -> MachineResult;
    /// Returns whether the encoded command must be refused during this shortage of disk space or memory.
    fn needs_room(&self, operation: OperationId, bytes: &[u8], shortage: Shortage) -> bool;
    /// Returns the machine's estimate of the memory that applying the encoded command would take.
    fn growth_bytes(&self, operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit>;
    /// Returns the machine's estimate of how many items of the state the encoded command changes.
    fn changed_items(&self, operation: OperationId, bytes: &[u8]) -> usize;
    /// Returns whether a client needs the role `admin` for the operation.
    fn needs_admin(&self, operation: EncodedOperation<'_>) -> bool;
}

impl<M: Operations> AnyMachine for M {
    fn apply(
        &mut self,
        call: Call<'_>,
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        self.apply_operation(call, &mut Context::new(scope), out)
    }

    fn apply_kept(
        &mut self,
        call: (Call<'_>, Keep<'_>),
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        self.apply_kept_operation(call, &mut Context::new(scope), out)
    }

    fn reinstate<'a>(
        &mut self,
        operation: OperationId,
        live: Live<'a, &'a [u8]>,
        keep: Keep<'_>,
    ) -> Result<(), Unfit> {
        self.reinstate_operation(operation, live, keep)
    }

    fn on_session(&mut self, session: SessionId, change: SessionChange, scope: CallbackScope<'_>) {
        Machine::on_session(self, session, change, &mut Context::new(scope));
    }

    fn on_timer(&mut self, key: TimerKey, scope: CallbackScope<'_>) {
        Machine::on_timer(self, key, &mut Context::new(scope));
    }

    fn answer(
        &self,
        operation: OperationId,
        bytes: &[u8],
        view: &View,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        self.answer_operation(operation, bytes, view, out)
    }

    fn freeze(&self, version: u32) -> Box<dyn Frozen> {
        self.freeze_state(version)
    }

    fn digest(&self, digest: &mut Digest) {
        Machine::digest(self, digest);
    }

    fn look_ahead(&self, next: NextCommand<'_>) {
        Machine::look_ahead(self, &Upcoming::new(next));
    }

    fn fullness(&self) -> Option<Fullness> {
        Machine::fullness(self)
    }

    fn cleanup(&self) -> Option<(OperationId, Vec<u8>)> {
        Machine::cleanup(self).map(|it| (it.operation, it.bytes))
    }

    fn gauges(&self, gauges: &mut Gauges) {
        Machine::gauges(self, gauges);
    }

    fn raise(self: Box<Self>, version: u32, options_bytes: &[u8]) -> MachineResult {
        let options = options::<M>(version, options_bytes)?;
        Ok(Box::new(self.raise_state(options)))
    }

    fn alter(self: Box<Self>, version: u32, options_bytes: &[u8]) -> MachineResult {
        Ok(Box::new(
            self.alter_state(options::<M>(version, options_bytes)?),
        ))
    }

    fn needs_room(&self, operation: OperationId, bytes: &[u8], shortage: Shortage) -> bool {
        self.operation_needs_room(operation, bytes, shortage)
    }

    fn growth_bytes(&self, operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit> {
        self.operation_growth_bytes(operation, bytes)
    }

    fn changed_items(&self, operation: OperationId, bytes: &[u8]) -> usize {
        self.operation_changed_items(operation, bytes)
    }

    fn needs_admin(&self, operation: EncodedOperation<'_>) -> bool {
        Machine::needs_admin(self, operation)
    }
}

/// The result of building a state machine from encoded options or state.
pub(crate) type MachineResult = Result<Box<dyn AnyMachine>, DecodeError>;

/// Decodes options that were written by the given version of the state machine. Empty bytes stand for the default
/// options. New groups store the defaults explicitly, if the type of the options can be serialised.
pub(super) fn options<M: Machine>(version: u32, bytes: &[u8]) -> Result<M::Options, DecodeError> {
    if bytes.is_empty() {
        Ok(M::Options::default())
    } else if version == M::VERSION {
        M::Options::decode(bytes)
    } else {
        M::options_of(version, bytes)
    }
}
