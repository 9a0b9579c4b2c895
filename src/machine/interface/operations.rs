//! The list of a machine's operations: from stable wire ids to typed calls.
//!
//! `operations!` writes the three places where ids and types meet, so that they cannot disagree:
//! the dispatch of the host, the check before a command is appended, and the markers by which a
//! client's call is typed.
//!
//! ```text
//! operations! { Counter {
//!     command 1 Add;               // Apply<Add>
//!     command 2 Put<'_>;           // operations may borrow from the frame
//!     query 1 Get;                 // Answer<Get>; queries count for themselves
//!     query 2 Find => Option<Job>; // what clients read, where the machine lends `Option<&Job>`
//!     residual                     // Residual; or `stateless`
//! } }
//! ```

use crate::encoding::codec::{Decode, DecodeOwned, Encode};
use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::interface::context::{Context, Place, View};
use crate::interface::machine::Machine;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::any::Any;
use margay_types::OperationId;

/// Ids from here up are the host's own.
pub const OPERATION_ID_RESERVED: u16 = 0xFF00;

/// Gives a command up under its sequence number: where it is applied first, the command of that
/// number never is.
pub const SKIP: OperationId = OperationId::new(0xFFFF);

/// A command of machine `M`, as a client calls it.
pub trait Command<M: Machine>: Encode {
    /// Its wire id.
    const OPERATION: OperationId;
    /// The result of the call.
    type Output: DecodeOwned;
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

/// Lists the commands and queries of a machine. Their numbers are on the wire and in the log, so they never change.
///
/// The fields of published commands, queries and outputs never change either: do not add, remove or reorder them, or
/// change their types. Old clients still send the old fields, and old log entries are still read. Instead, add an
/// operation with a new number, and keep the old one.
///
/// ```text
/// operations! { Counter {
///     command 1 Add;               // Apply<Add>
///     command 2 Put<'_>;           // operations may borrow from the frame
///     query 1 Get;                 // Answer<Get>; queries have numbers of their own
///     query 2 Find => Option<Job>; // what clients read, where the machine lends `Option<&Job>`
///     residual                     // Residual; or `stateless`
/// } }
/// ```
#[macro_export]
macro_rules! operations {
    (@collect [$machine:ty] [$($listed:tt)*] residual) => {
        $crate::operations!(@emit residual [$machine] [$($listed)*]);
    };
    (@collect [$machine:ty] [$($listed:tt)*] stateless) => {
        $crate::operations!(@emit stateless [$machine] [$($listed)*]);
    };
    (@collect [$machine:ty] [$($listed:tt)*]) => {
        ::core::compile_error!("a machine is `residual`, or says that it is `stateless`");
    };
    (@collect [$machine:ty] [$($listed:tt)*]
        $kind:ident $id:literal $operation:ty; $($rest:tt)*) => {
        $crate::operations!(
            @collect [$machine] [$($listed)* $kind $id [$operation] []] $($rest)*
        );
    };
    (@collect [$machine:ty] [$($listed:tt)*]
        query $id:literal $operation:ty => $read:ty; $($rest:tt)*) => {
        $crate::operations!(
            @collect [$machine] [$($listed)* query $id [$operation] [$read]] $($rest)*
        );
    };
    (@emit $retention:ident [$machine:ty]
        [$($kind:ident $id:literal [$operation:ty] [$($read:ty)?])*]) => {
        $( $crate::operations!(@marker $kind $id $machine, $operation $(, $read)?); )*

        impl $crate::Operations for $machine {
            fn apply_operation(
                &mut self,
                call: $crate::Call<'_>,
                context: &mut $crate::Context<Self>,
                out: &mut $crate::macros::Vec<u8>,
            ) -> ::core::result::Result<(), $crate::Unfit> {
                $( $crate::operations!(@apply $kind $id $operation, self, call, context, out); )*
                let _ = (call, context, out);
                Err($crate::Unfit::Unknown)
            }

            fn check_operation(
                operation: $crate::OperationId,
                bytes: &[u8],
            ) -> ::core::result::Result<usize, $crate::Unfit> {
                $( $crate::operations!(@check $kind $id $operation, operation, bytes); )*
                let _ = (operation, bytes);
                Err($crate::Unfit::Unknown)
            }

            fn output_bytes_max(operation: $crate::OperationId) -> ::core::option::Option<usize> {
                $( $crate::operations!(@bound $kind $id $operation, operation); )*
                let _ = operation;
                None
            }

            fn since(operation: $crate::OperationId) -> u32 {
                $( $crate::operations!(@since $kind $id $operation, operation); )*
                let _ = operation;
                1
            }

            fn grows_state(operation: $crate::OperationId) -> bool {
                $( $crate::operations!(@grows $kind $id $operation, operation); )*
                let _ = operation;
                true
            }

            fn outputs() -> $crate::macros::Vec<($crate::OperationId, usize)> {
                #[allow(unused_mut, reason = "a machine may have no commands")]
                let mut outputs = $crate::macros::Vec::new();
                $( $crate::operations!(@output $kind $id $operation, outputs); )*
                outputs
            }

            fn write_options(
                options: &Self::Options,
                out: &mut $crate::macros::Vec<u8>,
            ) -> bool {
                #[allow(unused_imports, reason = "one of the two, by the type of the options")]
                use $crate::macros::expansion::{ByEncoding, ByNothing};
                (&$crate::macros::expansion::Written(options)).write(out)
            }

            fn answer_operation(
                &self,
                operation: $crate::OperationId,
                bytes: &[u8],
                view: &$crate::View,
                out: &mut $crate::macros::Vec<u8>,
            ) -> ::core::result::Result<(), $crate::Unfit> {
                $( $crate::operations!(
                    @answer $kind $id $operation, self, operation, bytes, view, out
                ); )*
                let _ = (operation, bytes, view, out);
                Err($crate::Unfit::Unknown)
            }

            $crate::operations!(@retention $retention);
        }

        const _: () = $crate::macros::expansion::demand_own_numbers(&[
            $( (stringify!($kind).as_bytes()[0], $id) ),*
        ]);
    };
    (@marker command $id:literal $machine:ty, $operation:ty) => {
        impl $crate::Command<$machine> for $operation {
            const OPERATION: $crate::OperationId = {
                assert!(
                    $id < $crate::OPERATION_ID_RESERVED,
                    "the highest 256 operation ids are the host's own"
                );
                $crate::OperationId::new($id)
            };
            type Output = <$machine as $crate::Apply<Self>>::Output;
        }
    };
    (@marker query $id:literal $machine:ty, $operation:ty, $read:ty) => {
        impl $crate::Query<$machine> for $operation {
            const OPERATION: $crate::OperationId = $crate::OperationId::new($id);
            type Output<'answer> = $read;
        }
    };
    (@marker query $id:literal $machine:ty, $operation:ty) => {
        impl $crate::Query<$machine> for $operation {
            const OPERATION: $crate::OperationId = $crate::OperationId::new($id);
            type Output<'answer> = <$machine as $crate::Answer<Self>>::Output<'answer>;
        }
    };
    (@apply command $id:literal $operation:ty,
        $self:ident, $call:ident, $context:ident, $out:ident) => {
        if $call.operation.number() == $id {
            return $crate::macros::expansion::apply::<Self, $operation>(
                $self, $call, $context, $out,
            );
        }
    };
    (@apply query $id:literal $operation:ty,
        $self:ident, $call:ident, $context:ident, $out:ident) => {};
    (@check command $id:literal $operation:ty, $called:ident, $bytes:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::check::<Self, $operation>($bytes);
        }
    };
    (@check query $id:literal $operation:ty, $called:ident, $bytes:ident) => {};
    (@bound command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return Some($crate::macros::expansion::output_bytes_max::<Self, $operation>());
        }
    };
    (@bound query $id:literal $operation:ty, $called:ident) => {};
    (@since command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::since::<Self, $operation>();
        }
    };
    (@since query $id:literal $operation:ty, $called:ident) => {};
    (@grows command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return <Self as $crate::Apply<$operation>>::GROWS_STATE;
        }
    };
    (@grows query $id:literal $operation:ty, $called:ident) => {};
    (@output command $id:literal $operation:ty, $outputs:ident) => {
        $outputs.push((
            $crate::OperationId::new($id),
            $crate::macros::expansion::output_bytes_max::<Self, $operation>(),
        ));
    };
    (@output query $id:literal $operation:ty, $outputs:ident) => {};
    (@answer command $id:literal $operation:ty,
        $self:ident, $called:ident, $bytes:ident, $view:ident, $out:ident) => {};
    (@answer query $id:literal $operation:ty,
        $self:ident, $called:ident, $bytes:ident, $view:ident, $out:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::answer::<Self, $operation>(
                $self, $bytes, $view, $out,
            );
        }
    };
    (@retention residual) => {
        fn freeze_state(&self, version: u32) -> $crate::macros::Box<dyn $crate::Frozen> {
            $crate::macros::expansion::freeze_residual(self, version)
        }

        fn restore_state(
            version: u32,
            options: Self::Options,
            bytes: &mut $crate::Stream,
        ) -> ::core::result::Result<Self, $crate::DecodeError> {
            $crate::macros::expansion::restore_residual(version, options, bytes)
        }

        fn thaw_state(
            version: u32,
            bytes: &mut $crate::Stream,
        ) -> ::core::result::Result<$crate::Thawed, $crate::DecodeError> {
            $crate::macros::expansion::thaw_residual::<Self>(version, bytes)
        }

        fn restore_thawed(
            version: u32,
            options: Self::Options,
            thawed: $crate::Thawed,
        ) -> ::core::result::Result<Self, $crate::DecodeError> {
            $crate::macros::expansion::restore_thawed(version, options, thawed)
        }

        fn try_state(
            version: u32,
            bytes: &mut $crate::Stream,
        ) -> ::core::result::Result<(), $crate::DecodeError> {
            $crate::macros::expansion::try_residual::<Self>(version, bytes)
        }

        fn raise_state(self, options: Self::Options) -> Self {
            <Self as $crate::Residual>::raise(self, options)
        }
    };
    (@retention stateless) => {
        fn freeze_state(&self, _: u32) -> $crate::macros::Box<dyn $crate::Frozen> {
            $crate::macros::expansion::freeze_nothing()
        }

        fn restore_state(
            _: u32,
            options: Self::Options,
            bytes: &mut $crate::Stream,
        ) -> ::core::result::Result<Self, $crate::DecodeError> {
            $crate::macros::expansion::restore_nothing(options, bytes)
        }

        fn try_state(
            _: u32,
            bytes: &mut $crate::Stream,
        ) -> ::core::result::Result<(), $crate::DecodeError> {
            $crate::macros::expansion::try_nothing(bytes)
        }

        fn raise_state(self, options: Self::Options) -> Self {
            <Self as $crate::Machine>::new(options)
        }
    };
    ($machine:ty { $($list:tt)* }) => {
        $crate::operations!(@collect [$machine] [] $($list)*);
    };
}
