//! The macro `operations!`, which assigns ids to the commands and queries of a state machine.
//!
//! Three pieces of code must agree on which id belongs to which type:
//!
//! * the dispatch that applies commands and answers queries;
//! * the check of a command before it is appended to the log;
//! * the traits `Command` and `Query`, which clients use.
//!
//! The macro generates all three from one list, so that they cannot disagree.
//!
//! The *residual* is the state that a machine writes into a checkpoint. A *kept* command is one whose log entry may
//! stay on disk as part of the state.

/// Lists the commands and queries of a state machine, with their ids. The ids are used on the wire and in the log, so
/// they must never change.
///
/// The fields of released commands, queries and outputs must never change either: do not add, remove or reorder them,
/// or change their types. Old clients still send the old fields, and old log entries are still read. Instead, add an
/// operation with a new id, and keep the old one.
///
/// ```text
/// operations! { Counter {
///     described by margay_json;    // optional: lets the shell and the gateway call the machine with JSON
///     command 1 Add;               // needs Apply<Add>
///     command 2 Put<'_>;           // operations may borrow from the request
///     kept 3 Store;                // needs ApplyKept<Store>; its id must differ from those of all commands
///     query 1 Get;                 // needs Answer<Get>; queries are numbered separately
///     query 2 Find => Option<Job>; // the type that clients decode, if the machine returns `Option<&Job>`
///     residual                     // needs Residual; or `stateless`; or omit it if kept entries hold all state
/// } }
/// ```
#[macro_export]
macro_rules! operations {
    // The public entry point is the last rule. It starts `@collect`, which parses the list one line at a time and then
    // calls `@emit`. `$by` is the crate of the `described by` line, and `$listed` holds the operations parsed so far.
    // `$read` is the type after `=>`, which clients decode.
    (@collect [] $machine:tt $listed:tt described by $($by:ident)::+; $($rest:tt)*) => {
        $crate::operations!(@collect [$($by)::+] $machine $listed $($rest)*);
    };
    (@collect $by:tt [$machine:ty] [$($listed:tt)*] residual) => {
        $crate::operations!(@emit residual $by [$machine] [$($listed)*]);
    };
    (@collect $by:tt [$machine:ty] [$($listed:tt)*] stateless) => {
        $crate::operations!(@emit stateless $by [$machine] [$($listed)*]);
    };
    (@collect $by:tt [$machine:ty] [$($listed:tt)*]) => {
        $crate::operations!(@emit stateless $by [$machine] [$($listed)*]);
        const _: () = assert!(
            <$machine as $crate::Operations>::HAS_KEPT_COMMANDS,
            "a machine is `residual`, has `kept` commands, or says that it is `stateless`"
        );
    };
    (@collect $by:tt [$machine:ty] [$($listed:tt)*]
        $kind:ident $id:literal $operation:ty; $($rest:tt)*) => {
        $crate::operations!(
            @collect $by [$machine] [$($listed)* $kind $id [$operation] []] $($rest)*
        );
    };
    (@collect $by:tt [$machine:ty] [$($listed:tt)*]
        query $id:literal $operation:ty => $read:ty; $($rest:tt)*) => {
        $crate::operations!(
            @collect $by [$machine] [$($listed)* query $id [$operation] [$read]] $($rest)*
        );
    };
    // Generates the trait implementations. `$retention` is `residual` or `stateless`, and `$kind` is `command`, `kept`
    // or `query`.
    (@emit $retention:ident $by:tt [$machine:ty]
        [$($kind:ident $id:literal [$operation:ty] [$($read:ty)?])*]) => {
        $( $crate::operations!(@marker $kind $id $machine, $operation $(, $read)?); )*

        impl $crate::Operations for $machine {
            const HAS_KEPT_COMMANDS: bool = false $( || $crate::operations!(@keeps $kind) )*;

            fn keeps_operation(operation: $crate::OperationId) -> bool {
                let _ = operation;
                false $( || ($crate::operations!(@keeps $kind) && operation.number() == $id) )*
            }

            fn apply_kept_operation(
                &mut self,
                call: ($crate::Call<'_>, $crate::Keep<'_>),
                context: &mut $crate::Context<Self>,
                out: &mut $crate::macros::Vec<u8>,
            ) -> ::core::result::Result<(), $crate::Unfit> {
                $( $crate::operations!(@keep $kind $id $operation, self, call, context, out); )*
                let _ = (call, context, out);
                Err($crate::Unfit::Unknown)
            }

            fn reinstate_operation<'live>(
                &mut self,
                operation: $crate::OperationId,
                live: $crate::Live<'live, &'live [u8]>,
                keep: $crate::Keep<'_>,
            ) -> ::core::result::Result<(), $crate::Unfit> {
                $( $crate::operations!(
                    @reinstate $kind $id $operation, self, operation, live, keep
                ); )*
                let _ = (operation, live, keep);
                Err($crate::Unfit::Unknown)
            }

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

            fn operation_growth_bytes(
                &self,
                operation: $crate::OperationId,
                bytes: &[u8],
            ) -> ::core::result::Result<usize, $crate::Unfit> {
                $( $crate::operations!(@growth $kind $id $operation, self, operation, bytes); )*
                <Self as $crate::Operations>::check_operation(operation, bytes).map(|_| 0)
            }

            fn operation_changed_items(&self, operation: $crate::OperationId, bytes: &[u8]) -> usize {
                $( $crate::operations!(@items $kind $id $operation, self, operation, bytes); )*
                let _ = (operation, bytes);
                1
            }

            fn operation_needs_room(
                &self,
                operation: $crate::OperationId,
                bytes: &[u8],
                shortage: $crate::Shortage,
            ) -> bool {
                $( $crate::operations!(@needs $kind $id $operation, self, operation, bytes, shortage); )*
                let _ = (bytes, shortage);
                <Self as $crate::Operations>::grows_state(operation)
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

            // `inline` defers code generation, so only a binary that inspects the machine compiles this function.
            #[inline]
            fn inspect(inspector: &mut $crate::macros::Inspector<'_>) {
                $( $crate::operations!(@inspect $kind $id $operation, inspector); )*
                inspector.value::<<Self as $crate::Machine>::Event>($crate::Role::Event);
                $crate::operations!(
                    @read <Self as $crate::Machine>::Options, $crate::Role::Options, inspector
                );
                $crate::operations!(@state $retention inspector);
            }

            $crate::operations!(@retention $retention);
            $crate::operations!(@describe $by [$machine] $($kind $id [$operation])*);
        }

        const _: () = $crate::macros::expansion::demand_own_numbers(&[
            $( ($crate::operations!(@letter $kind), $id) ),*
        ]);
    };
    (@describe [] $($all:tt)*) => {};
    (@describe [$($by:tt)+] $($all:tt)*) => {
        fn description() -> ::core::option::Option<$crate::macros::Box<dyn ::core::any::Any>> {
            $($by)+::describe!($($all)*)
        }
    };
    // `@inspect` passes the types of one operation to the inspector, which checks that they can be encoded.
    (@inspect query $id:literal $operation:ty, $inspector:ident) => {
        $crate::operations!(@vetted $operation, $crate::Role::Query($id), $inspector);
        $crate::operations!(
            @read <$operation as $crate::Query<Self>>::Output<'_>,
            $crate::Role::Answer($id), $inspector
        );
    };
    (@inspect $command:ident $id:literal $operation:ty, $inspector:ident) => {
        $crate::operations!(@vetted $operation, $crate::Role::Command($id), $inspector);
        $inspector.value::<<$operation as $crate::Command<Self>>::Output>($crate::Role::Output($id));
    };
    // Inspects the type of a request, and registers `vet` as the function that validates its bytes.
    (@vetted $operation:ty, $role:expr, $inspector:ident) => {
        $inspector.operation::<$operation>($role, |bytes, gate, new_variants| {
            $crate::macros::vet::<$operation>(bytes, gate, new_variants)
        });
    };
    // Inspects a type that is decoded, and that may or may not implement `Encode`.
    (@read $type:ty, $role:expr, $inspector:ident) => {{
        #[allow(unused_imports, reason = "one of the two, by the type")]
        use $crate::macros::{AndWritten, OnlyRead};
        (&$crate::macros::Read::<$type>(::core::marker::PhantomData)).inspect($inspector, $role);
    }};
    (@state residual $inspector:ident) => { $inspector.residual::<Self>() };
    (@state stateless $inspector:ident) => {};
    // The kind of an operation, for the check that ids are unique. Kept and other commands count as one kind.
    (@letter query) => { b'q' };
    (@letter $command:ident) => { b'c' };
    (@keeps kept) => { true };
    (@keeps $other:ident) => { false };
    // `@marker` implements the trait `Command` or `Query` for the type of one operation.
    (@marker command $id:literal $machine:ty, $operation:ty) => {
        $crate::operations!(@command Apply $id $machine, $operation);
    };
    (@marker kept $id:literal $machine:ty, $operation:ty) => {
        $crate::operations!(@command ApplyKept $id $machine, $operation);
    };
    // Here `$by` is the trait that applies the command: `Apply` or `ApplyKept`.
    (@command $by:ident $id:literal $machine:ty, $operation:ty) => {
        impl $crate::Command<$machine> for $operation {
            const OPERATION: $crate::OperationId = {
                assert!(
                    $id < $crate::OPERATION_ID_RESERVED,
                    "the highest 256 operation ids are the host's own"
                );
                $crate::OperationId::new($id)
            };
            type Output = <$machine as $crate::$by<Self>>::Output;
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
    // The rules from here to `@answer` each generate one operation's share of a method of `Operations`. Most compare
    // the requested id (`$called`) with `$id`, and return on a match. A rule generates nothing for a kind of operation
    // that it does not apply to.
    (@apply command $id:literal $operation:ty,
        $self:ident, $call:ident, $context:ident, $out:ident) => {
        if $call.operation.number() == $id {
            return $crate::macros::expansion::apply::<Self, $operation>(
                $self, $call, $context, $out,
            );
        }
    };
    (@apply $($other:tt)*) => {};
    // Applies a kept command.
    (@keep kept $id:literal $operation:ty,
        $self:ident, $call:ident, $context:ident, $out:ident) => {
        if $call.0.operation.number() == $id {
            return $crate::macros::kept_expansion::apply::<Self, $operation>(
                $self, $call, $context, $out,
            );
        }
    };
    (@keep $($other:tt)*) => {};
    (@reinstate kept $id:literal $operation:ty,
        $self:ident, $called:ident, $live:ident, $keep:ident) => {
        if $called.number() == $id {
            return $crate::macros::kept_expansion::reinstate::<Self, $operation>(
                $self, $live, $keep,
            );
        }
    };
    (@reinstate $($other:tt)*) => {};
    (@check command $id:literal $operation:ty, $called:ident, $bytes:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::check::<Self, $operation>($bytes);
        }
    };
    (@check kept $id:literal $operation:ty, $called:ident, $bytes:ident) => {
        if $called.number() == $id {
            return $crate::macros::kept_expansion::check::<Self, $operation>($bytes);
        }
    };
    (@check query $id:literal $operation:ty, $called:ident, $bytes:ident) => {};
    (@growth command $id:literal $operation:ty, $self:ident, $called:ident, $bytes:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::growth_bytes::<Self, $operation>($self, $bytes);
        }
    };
    (@growth $($other:tt)*) => {};
    (@items command $id:literal $operation:ty, $self:ident, $called:ident, $bytes:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::changed_items::<Self, $operation>($self, $bytes);
        }
    };
    (@items $($other:tt)*) => {};
    // Returns the maximum size of the command's output.
    (@bound command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return Some($crate::macros::expansion::output_bytes_max::<Self, $operation>());
        }
    };
    (@bound kept $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return Some($crate::macros::kept_expansion::output_bytes_max::<Self, $operation>());
        }
    };
    (@bound query $id:literal $operation:ty, $called:ident) => {};
    (@since command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::since::<Self, $operation>();
        }
    };
    (@since kept $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return $crate::macros::kept_expansion::since::<Self, $operation>();
        }
    };
    (@since query $id:literal $operation:ty, $called:ident) => {};
    (@grows command $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return <Self as $crate::Apply<$operation>>::GROWS_STATE;
        }
    };
    (@grows kept $id:literal $operation:ty, $called:ident) => {
        if $called.number() == $id {
            return <Self as $crate::ApplyKept<$operation>>::GROWS_STATE;
        }
    };
    (@grows query $id:literal $operation:ty, $called:ident) => {};
    // Returns whether the command must be refused during a shortage of disk space or memory.
    (@needs command $id:literal $operation:ty,
        $self:ident, $called:ident, $bytes:ident, $shortage:ident) => {
        if $called.number() == $id {
            use $crate::macros::expansion::needs_room;
            return needs_room::<Self, $operation>($self, $bytes, $shortage);
        }
    };
    (@needs $($other:tt)*) => {};
    (@output command $id:literal $operation:ty, $outputs:ident) => {
        $outputs.push((
            $crate::OperationId::new($id),
            $crate::macros::expansion::output_bytes_max::<Self, $operation>(),
        ));
    };
    (@output kept $id:literal $operation:ty, $outputs:ident) => {
        $outputs.push((
            $crate::OperationId::new($id),
            $crate::macros::kept_expansion::output_bytes_max::<Self, $operation>(),
        ));
    };
    (@output query $id:literal $operation:ty, $outputs:ident) => {};
    (@answer query $id:literal $operation:ty,
        $self:ident, $called:ident, $bytes:ident, $view:ident, $out:ident) => {
        if $called.number() == $id {
            return $crate::macros::expansion::answer::<Self, $operation>(
                $self, $bytes, $view, $out,
            );
        }
    };
    (@answer $($other:tt)*) => {};
    // `@retention` generates the methods that save, restore, upgrade and reconfigure the machine.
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
            let machine = (self, <Self as $crate::Operations>::HAS_KEPT_COMMANDS);
            let anew = <Self as $crate::Residual>::raise;
            $crate::macros::kept_expansion::raise(machine, options, anew)
        }

        fn alter_state(self, options: Self::Options) -> Self {
            $crate::macros::kept_expansion::alter(self, options, |machine, options| {
                let frozen = <Self as $crate::Residual>::freeze(&machine);
                <Self as $crate::Residual>::restore(options, frozen)
            })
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
            let machine = (self, <Self as $crate::Operations>::HAS_KEPT_COMMANDS);
            $crate::macros::kept_expansion::raise(machine, options, |_, options| {
                <Self as $crate::Machine>::new(options)
            })
        }

        fn alter_state(self, options: Self::Options) -> Self {
            $crate::macros::kept_expansion::alter(self, options, |_, options| {
                <Self as $crate::Machine>::new(options)
            })
        }
    };
    // The public entry point.
    ($machine:ty { $($list:tt)* }) => {
        $crate::operations!(@collect [] [$machine] [] $($list)*);
    };
}
