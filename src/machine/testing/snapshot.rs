//! The macro `wire_snapshot!`, which detects accidental changes to the encoding of a state machine's published
//! operations.

use crate::encoding::codec::Encode;
use crate::interface::machine::Machine;
use crate::interface::operations::{Command, Query};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Generates a test that fails when the id or the encoding of a published operation changes. Old clients and old logs
/// still rely on both.
///
/// Each line has a keyword, a sample, and the expected text. The keyword is `command`, `query`, or `value` for an
/// output or an event. The text is the operation's id, if any, followed by the encoding in hexadecimal. When you add a
/// line, first write `""` as its text: the failure message shows the text to fill in.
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

/// Formats the operations of the machine `M` as text, for `wire_snapshot!`.
pub struct Of<M>(M);

impl<M: Machine> Of<M> {
    /// Returns the id of a command, and its encoding in hexadecimal.
    pub fn command<C: Command<M>>(command: &C) -> String {
        format!("{}: {}", C::OPERATION, Self::value(command))
            .trim_end()
            .into()
    }

    /// Returns the id of a query, and its encoding in hexadecimal.
    pub fn query<Q: Query<M>>(query: &Q) -> String {
        format!("{}: {}", Q::OPERATION, Self::value(query))
            .trim_end()
            .into()
    }

    /// Returns the encoding of a value, such as an output or an event, in hexadecimal.
    pub fn value(value: &impl Encode) -> String {
        let mut bytes = Vec::new();
        value.encode(&mut bytes);
        let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        digits.join(" ")
    }
}
