//! Maps the stable ids that commands and queries have on the wire and in the log to typed calls of a state machine. The
//! macro `operations!` implements `Command`, `Query` and `Operations`.
//!
//! Terms:
//!
//! * The *residual* is the state that a machine writes into a checkpoint. *Freezing* takes a snapshot of it, and
//!   *thawing* decodes it.
//! * A *kept* command is one whose log entry may stay on disk as part of the state. After a restart, the entry is
//!   *reinstated*, which means that it is passed to the machine again.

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

/// The lowest command id that is reserved for Margay itself. The ids of a machine's commands must be below it.
pub const OPERATION_ID_RESERVED: u16 = 0xFF00;

pub use crate::entries::command_header::SKIP;

/// A command of the machine `M`, with the id and the output type that a client needs to call it.
pub trait Command<M: Machine>: Encode {
    /// The id of the command on the wire.
    const OPERATION: OperationId;
    /// The result of the call.
    type Output: DecodeOwned;
}

impl<M: Machine> Cleanup<M> {
    /// Creates a cleanup that submits `command`, which must not be a kept command.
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
    /// Returns the upcoming commands of type `C`, in the order of the log.
    pub fn of<C: Command<M> + Decode<'a>>(&self) -> impl Iterator<Item = C> + use<'a, M, C> {
        self.decoded(C::OPERATION)
    }
}

/// A query of the machine `M`, with the id and the output type that a client needs to call it.
pub trait Query<M: Machine>: Encode {
    /// The id of the query on the wire.
    const OPERATION: OperationId;
    /// The result of the call, borrowed from the response.
    type Output<'a>: Decode<'a>;
}

/// The reason why a machine cannot run an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// No operation has this id.
    Unknown,
    /// The bytes do not decode as the operation with this id.
    Undecodable,
}

impl From<DecodeError> for Unfit {
    fn from(_: DecodeError) -> Self {
        Self::Undecodable
    }
}

/// A snapshot of a machine's state for a checkpoint. It can be sent to another thread to be encoded.
pub trait Frozen: Send {
    /// Appends the encoded state to `out`.
    fn write(&self, out: &mut Vec<u8>);

    /// Writes the same bytes as `write`, but piece by piece.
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

/// A machine's state that has been read from a checkpoint, but has not been turned into a machine yet.
pub type Thawed = Box<dyn Any + Send>;

/// Dispatches a machine's commands and queries by their ids, and saves and restores its state. Implement it with
/// `operations!`, never by hand.
pub trait Operations: Machine {
    /// Whether the machine has any kept command, whose entry may stay in the log.
    const HAS_KEPT_COMMANDS: bool = false;

    /// Returns a description of the machine's operations, for calling them with JSON. The crate in the `described by`
    /// line of `operations!` generates it. Returns `None` if there is no such line. The type of the description is
    /// erased, so that machines without the line need no JSON dependency.
    #[must_use]
    fn description() -> Option<Box<dyn Any>> {
        None
    }

    /// Passes each type that the machine encodes or decodes to the inspector.
    #[doc(hidden)]
    fn inspect(_: &mut Inspector<'_>) {}

    /// Returns whether the command with this id is a kept command, whose entry may stay in the log.
    fn keeps_operation(operation: OperationId) -> bool {
        let _ = operation;
        false
    }

    /// Applies a kept command, as [`Self::apply_operation`] does for other commands.
    ///
    /// # Errors
    /// Fails if no kept command has this id, or if the bytes do not decode. The state is then unchanged.
    fn apply_kept_operation(
        &mut self,
        call: (Call<'_>, Keep<'_>),
        context: &mut Context<Self>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        let _ = (call, context, out);
        Err(Unfit::Unknown)
    }

    /// Decodes a kept command and passes it to `ApplyKept::reinstate`.
    ///
    /// # Errors
    /// Fails if no kept command has this id, or if the bytes do not decode. The state is then unchanged.
    fn reinstate_operation<'a>(
        &mut self,
        operation: OperationId,
        live: Live<'a, &'a [u8]>,
        keep: Keep<'_>,
    ) -> Result<(), Unfit> {
        let _ = (operation, live, keep);
        Err(Unfit::Unknown)
    }

    /// Decodes and applies the command in `call`, and appends its encoded output to `out`.
    ///
    /// # Errors
    /// Fails if the id is unknown or belongs to a kept command, or if the bytes do not decode. The state is then
    /// unchanged.
    fn apply_operation(
        &mut self,
        call: Call<'_>,
        context: &mut Context<Self>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;

    /// Checks that a command decodes, before it is appended to the log. Returns the maximum size of its output.
    ///
    /// # Errors
    /// Fails if no command has this id, or if the bytes do not decode.
    fn check_operation(operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit>;

    /// Checks a command like `check_operation`, but returns [the memory that applying it would
    /// take](crate::Apply::growth_bytes).
    ///
    /// # Errors
    /// Fails if no command has this id, or if the bytes do not decode.
    fn operation_growth_bytes(&self, operation: OperationId, bytes: &[u8]) -> Result<usize, Unfit> {
        Self::check_operation(operation, bytes).map(|_| 0)
    }

    /// Returns the maximum size of a command's output, or `None` if no command has this id.
    fn output_bytes_max(operation: OperationId) -> Option<usize>;

    /// Returns the first version of the machine that has the command with this id.
    fn since(operation: OperationId) -> u32 {
        let _ = operation;
        1
    }

    /// Returns whether the command with this id can make the state larger.
    fn grows_state(operation: OperationId) -> bool {
        let _ = operation;
        true
    }

    /// Returns whether the encoded command must be refused during this shortage of disk space or memory.
    fn operation_needs_room(
        &self,
        operation: OperationId,
        bytes: &[u8],
        shortage: Shortage,
    ) -> bool {
        let _ = (bytes, shortage);
        Self::grows_state(operation)
    }

    /// Returns the id and the maximum output size of each command, in the order in which `operations!` lists them.
    fn outputs() -> Vec<(OperationId, usize)>;

    /// Appends the encoded options to `out`. Returns `false`, and appends nothing, if their type cannot be encoded.
    fn write_options(options: &Self::Options, out: &mut Vec<u8>) -> bool;

    /// Decodes and answers a query, and appends the encoded answer to `out`.
    ///
    /// # Errors
    /// Fails if no query has this id, or if the bytes do not decode.
    fn answer_operation(
        &self,
        operation: OperationId,
        bytes: &[u8],
        view: &View,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit>;

    /// Takes a snapshot of the residual, which will be written in the format of `version`. The snapshot is empty if the
    /// machine has no residual.
    fn freeze_state(&self, version: u32) -> Box<dyn Frozen>;

    /// Restores the machine from a residual that `version` wrote.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid residual of that version.
    fn restore_state(
        version: u32,
        options: Self::Options,
        bytes: &mut Stream,
    ) -> Result<Self, DecodeError>;

    /// Reads a residual that `version` wrote, for [`Self::restore_thawed`]. Any thread may call this.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid residual of that version.
    fn thaw_state(version: u32, bytes: &mut Stream) -> Result<Thawed, DecodeError> {
        let _ = version;
        Ok(Box::new(bytes.rest()))
    }

    /// Restores the machine from the result of [`Self::thaw_state`].
    ///
    /// # Errors
    /// Fails if `thawed` is not a valid residual of that version.
    fn restore_thawed(
        version: u32,
        options: Self::Options,
        thawed: Thawed,
    ) -> Result<Self, DecodeError> {
        let bytes = thawed.downcast::<Vec<u8>>().map_err(|_| DecodeError)?;
        Self::restore_state(version, options, &mut Stream::of(*bytes))
    }

    /// Checks that a residual which `version` wrote can be decoded, without keeping its content.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid residual of that version, or have an older format that only
    /// `Residual::restore_old` can read.
    fn try_state(version: u32, bytes: &mut Stream) -> Result<(), DecodeError>;

    /// Upgrades the machine to a later version, with these options.
    #[must_use]
    fn raise_state(self, options: Self::Options) -> Self;

    /// Returns the machine with its options replaced by `options`.
    #[must_use]
    fn alter_state(mut self, options: Self::Options) -> Self {
        self.on_alter(options);
        self
    }
}

/// An encoded command that is about to be applied.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The id of the operation.
    pub operation: OperationId,
    /// The encoded command.
    pub bytes: &'a [u8],
    /// The log position and the session of the command.
    pub place: Place,
}
