//! Erases the type of a state machine behind a trait object, so that `Host`, which runs state machines, does not need
//! to be generic.

use crate::encoding::codec::Decode;
use crate::encoding::digest::Digest;
use crate::encoding::pieces::DecodeError;
use crate::interface::callback_scope::CallbackScope;
use crate::interface::context::{Context, SessionChange, View};
use crate::interface::fullness::{Fullness, Shortage};
use crate::interface::gauges::Gauges;
use crate::interface::machine::Machine;
use crate::interface::operations::{Call, Frozen, Operations, Unfit};
use crate::interface::timers::TimerKey;
use crate::interface::upcoming::{NextCommand, Upcoming};
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{OperationId, SessionId};

/// The object-safe interface of a state machine. It is implemented for every type that implements `Operations`. Each
/// method forwards to a method of `Machine` or `Operations`, and is documented there.
pub(crate) trait AnyMachine: core::any::Any {
    fn apply(
        &mut self,
        call: Call<'_>,
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    fn apply_kept(
        &mut self,
        call: (Call<'_>, Keep<'_>),
        scope: CallbackScope<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    fn reinstate<'a>(
        &mut self,
        operation: OperationId,
        live: Live<'a, &'a [u8]>,
        keep: Keep<'_>,
    ) -> Result<(), Unfit>;
    fn on_session(&mut self, session: SessionId, change: SessionChange, scope: CallbackScope<'_>);
    fn on_timer(&mut self, key: TimerKey, scope: CallbackScope<'_>);
    fn answer(
        &self,
        operation: OperationId,
        bytes: &[u8],
        view: &View,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;
    fn freeze(&self, version: u32) -> Box<dyn Frozen>;
    fn digest(&self, digest: &mut Digest);
    fn fullness(&self) -> Option<Fullness>;
    fn cleanup(&self) -> Option<(OperationId, Vec<u8>)>;
    fn gauges(&self, gauges: &mut Gauges);
    fn look_ahead(&self, next: NextCommand<'_>);
    fn raise(self: Box<Self>, version: u32, options: &[u8]) -> MachineResult;
    fn alter(self: Box<Self>, version: u32, options: &[u8]) -> MachineResult;
    fn needs_room(&self, operation: OperationId, bytes: &[u8], shortage: Shortage) -> bool;
    fn growth_bytes(&self, operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit>;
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
