//! A machine's operations: from stable wire ids to typed calls. `operations!` implements these traits.

use crate::encoding::codec::{Decode, DecodeOwned, Encode};
use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::interface::context::{Context, Place, View};
use crate::interface::fullness::{Cleanup, Shortage};
use crate::interface::inspector::Inspector;
use crate::interface::machine::Machine;
use crate::interface::upcoming::Upcoming;
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::any::Any;
use core::marker::PhantomData;
use margay_types::OperationId;

/// Ids from here up are the host's own.
pub const OPERATION_ID_RESERVED: u16 = 0xFF00;

pub use crate::entries::command_header::SKIP;

/// A command of machine `M`, as a client calls it.
pub trait Command<M: Machine>: Encode {
    /// Its wire id.
    const OPERATION: OperationId;
    /// The result of the call.
    type Output: DecodeOwned;
}

impl<M: Machine> Cleanup<M> {
    /// This command, which must not be a kept one.
    #[must_use]
    pub fn new<C: Command<M>>(command: &C) -> Self {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        Self {
            operation: C::OPERATION,
            bytes,
            machine: PhantomData,
        }
    }
}

impl<'a, M: Machine> Upcoming<'a, M> {
    /// The commands of one type, in their order.
    pub fn of<C: Command<M> + Decode<'a>>(&self) -> impl Iterator<Item = C> + use<'a, M, C> {
        self.decoded(C::OPERATION)
    }
}

/// A query of machine `M`, as a client calls it.
pub trait Query<M: Machine>: Encode {
    /// Its wire id.
    const OPERATION: OperationId;
    /// The result of the call, borrowed from the response.
    type Output<'a>: Decode<'a>;
}

/// An operation that this machine does not take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// No operation has this id.
    Unknown,
    /// The bytes are not of that operation.
    Undecodable,
}

impl From<DecodeError> for Unfit {
    fn from(_: DecodeError) -> Self {
        Self::Undecodable
    }
}

/// A frozen residual, ready to be written by another thread.
pub trait Frozen: Send {
    /// Appends the residual's bytes.
    fn write(&self, out: &mut Vec<u8>);

    /// Writes the same bytes piece by piece.
    fn write_to(&self, sink: &mut dyn Sink);
}

impl<T: Encode + Send> Frozen for T {
    fn write(&self, out: &mut Vec<u8>) {
        self.encode(out);
    }

    fn write_to(&self, sink: &mut dyn Sink) {
        self.encode_to(sink);
    }
}

/// A residual that was read, and is not in a machine yet.
pub type Thawed = Box<dyn Any + Send>;

/// Dispatch by wire id. Written by `operations!`, never by hand.
pub trait Operations: Machine {
    /// Whether any command may keep its entry.
    const HAS_KEPT_COMMANDS: bool = false;

    /// What the crate in the line `described by` makes of the machine. Its type is that crate's, so machines without
    /// the line depend on no JSON.
    #[must_use]
    fn description() -> Option<Box<dyn Any>> {
        None
    }

    /// Tells the inspector all types of the machine.
    #[doc(hidden)]
    fn inspect(_: &mut Inspector<'_>) {}

    /// Whether this command may keep its entry.
    fn keeps_operation(operation: OperationId) -> bool {
        let _ = operation;
        false
    }

    /// Like [`Self::apply_operation`], for a command that may keep its entry.
    ///
    /// # Errors
    /// There is no such command; nothing was changed.
    fn apply_kept_operation(
        &mut self,
        call: (Call<'_>, Keep<'_>),
        context: &mut Context<Self>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        let _ = (call, context, out);
        Err(Unfit::Unknown)
    }

    /// Reinstates the command that these bytes are.
    ///
    /// # Errors
    /// There is no such command; nothing was changed.
    fn reinstate_operation<'a>(
        &mut self,
        operation: OperationId,
        live: Live<'a, &'a [u8]>,
        keep: Keep<'_>,
    ) -> Result<(), Unfit> {
        let _ = (operation, live, keep);
        Err(Unfit::Unknown)
    }

    /// Applies the command that `bytes` are, and appends its output to `out`.
    ///
    /// # Errors
    /// There is no such command; nothing was changed.
    fn apply_operation(
        &mut self,
        call: Call<'_>,
        context: &mut Context<Self>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;

    /// Checks a command before it is appended, and says how large its output may get.
    ///
    /// # Errors
    /// There is no such command.
    fn check_operation(operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit>;

    /// The same check, which says [what the command would take](crate::Apply::growth_bytes).
    ///
    /// # Errors
    /// There is no such command.
    fn operation_growth_bytes(&self, operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit> {
        Self::check_operation(operation, bytes).map(|_| 0)
    }

    /// The largest output of a command.
    fn output_bytes_max(operation: OperationId) -> Option<usize>;

    /// The first version of the machine that has a command.
    fn since(operation: OperationId) -> u32 {
        let _ = operation;
        1
    }

    /// Whether a command can make the state larger.
    fn grows_state(operation: OperationId) -> bool {
        let _ = operation;
        true
    }

    /// Whether the command that `bytes` are is refused in this shortage.
    fn operation_needs_room(
        &self,
        operation: OperationId,
        bytes: &[u8],
        shortage: Shortage,
    ) -> bool {
        let _ = (bytes, shortage);
        Self::grows_state(operation)
    }

    /// All commands, each with its largest output, as they are listed.
    fn outputs() -> Vec<(OperationId, usize)>;

    /// Appends the options' bytes, if their type can be written; says whether it can.
    fn write_options(options: &Self::Options, out: &mut Vec<u8>) -> bool;

    /// Answers a query into `out`.
    ///
    /// # Errors
    /// There is no such query.
    fn answer_operation(
        &self,
        operation: OperationId,
        bytes: &[u8],
        view: &View,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;

    /// The residual, if the machine has one, to be written as this version does.
    fn freeze_state(&self, version: u32) -> Box<dyn Frozen>;

    /// Restores the machine from a residual of this version.
    ///
    /// # Errors
    /// If the bytes are not a residual of the machine.
    fn restore_state(
        version: u32,
        options: Self::Options,
        bytes: &mut Stream,
    ) -> Result<Self, DecodeError>;

    /// Reads a residual of this version, for [`Self::restore_thawed`]. Any thread may do that.
    ///
    /// # Errors
    /// The bytes are not its residual.
    fn thaw_state(version: u32, bytes: &mut Stream) -> Result<Thawed, DecodeError> {
        let _ = version;
        Ok(Box::new(bytes.rest()))
    }

    /// Restores the machine from what [`Self::thaw_state`] read.
    ///
    /// # Errors
    /// If the bytes are not a residual of the machine.
    fn restore_thawed(
        version: u32,
        options: Self::Options,
        thawed: Thawed,
    ) -> Result<Self, DecodeError> {
        let bytes = thawed.downcast::<Vec<u8>>().map_err(|_| DecodeError)?;
        Self::restore_state(version, options, &mut Stream::of(*bytes))
    }

    /// Reads a residual of this version as `restore_state` does, and keeps nothing.
    ///
    /// # Errors
    /// The bytes are not its residual.
    fn try_state(version: u32, bytes: &mut Stream) -> Result<(), DecodeError>;

    /// The same machine at its newest version.
    #[must_use]
    fn raise_state(self, options: Self::Options) -> Self;

    /// The same machine with other options.
    #[must_use]
    fn alter_state(mut self, options: Self::Options) -> Self {
        self.on_alter(options);
        self
    }
}

/// A command on its way to a machine.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The id of the operation.
    pub operation: OperationId,
    /// The encoded command.
    pub bytes: &'a [u8],
    /// The place in the log.
    pub place: Place,
}
