//! Defines the JSON forms of the operations and outputs of the `bench` machine. Its types have fixed binary layouts and
//! do not implement serde's traits, so each needs a separate type for JSON.

use margay_json::{ByHand, Json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Counts one command, and adds it to the session's hash.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Append<'a> {
    /// A sequence number of eight bytes, and any filler.
    #[schemars(length(min = super::SEQUENCE_BYTES))]
    payload: &'a [u8],
}

impl<'a> Json<'a, ByHand> for super::Append<'a> {
    type Form = Append<'a>;

    fn from_form(Append { payload }: Append<'a>) -> Self {
        Self { payload }
    }

    fn into_form(self) -> Append<'a> {
        let payload = self.payload;
        Append { payload }
    }
}

/// For each listed struct of the parent module, defines a JSON form with the same `u64` fields, and the conversions.
macro_rules! numbers {
    ($($(#[$documentation:meta])* $name:ident { $($field:ident),* })*) => { $(
        $(#[$documentation])*
        #[derive(Debug, Serialize, Deserialize, JsonSchema)]
        pub struct $name {
            $($field: u64,)*
        }

        impl Json<'_, ByHand> for super::$name {
            type Form = $name;

            fn from_form($name { $($field),* }: $name) -> Self {
                Self { $($field: $field.into()),* }
            }

            fn into_form(self) -> $name {
                $name { $($field: self.$field.get()),* }
            }
        }
    )* };
}

numbers! {
    /// The count and the hash of the session's commands, and the total count of commands of all sessions.
    Appended { count, hash, total }
    /// The count and the hash of the session's commands.
    Tally { count, hash }
    /// The count of all commands.
    GrandTotal { total }
    /// Asks for the command count and the hash of the session that sends the query.
    Mine {}
    /// Asks for the number of commands of all sessions.
    Total {}
}
