//! A test that fails when the bytes of a published operation change.

use crate::encoding::codec::Encode;
use crate::interface::machine::Machine;
use crate::interface::operations::{Command, Query};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Makes a test that fails when the id or the bytes of a published operation change. Old clients and old logs still use
/// them. List outputs and events as `value`. Begin with `""`: the failure shows what to write.
///
/// ```text
/// wire_snapshot! { published_bytes_stay for Counter {
///     command Add { by: 1 } => "1: 02";
///     query Get => "1:";
///     value 7_i64 => "0e";
/// } }
/// ```
#[macro_export]
macro_rules! wire_snapshot {
    (
        $(#[$attribute:meta])* $test:ident for $machine:ty
        { $($kind:ident $value:expr => $bytes:literal;)+ }
    ) => {
        #[test]
        $(#[$attribute])*
        fn $test() {
            $(
                let now = $crate::testing::snapshot::Of::<$machine>::$kind(&$value);
                let (value, then) = (stringify!($value), $bytes);
                assert!(now == then, "`{value}` was published as {then:?}, and is now {now:?}");
            )+
        }
    };
}

/// Writes the operations of the machine `M` as text.
pub struct Of<M>(M);

impl<M: Machine> Of<M> {
    /// The id and the bytes of a command.
    pub fn command<C: Command<M>>(command: &C) -> String {
        format!("{}: {}", C::OPERATION, Self::value(command))
            .trim_end()
            .into()
    }

    /// The id and the bytes of a query.
    pub fn query<Q: Query<M>>(query: &Q) -> String {
        format!("{}: {}", Q::OPERATION, Self::value(query))
            .trim_end()
            .into()
    }

    /// The bytes of an output or an event.
    pub fn value(value: &impl Encode) -> String {
        let mut bytes = Vec::new();
        value.encode(&mut bytes);
        let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        digits.join(" ")
    }
}
