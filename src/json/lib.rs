//! Lets a state machine describe itself, so that the command line and programs in other languages can call it with
//! JSON.
//!
//! Add the line `described by margay_json;` to the machine's `operations!` macro, and derive `JsonSchema` for its
//! commands, queries, outputs, events and options. Their doc comments become part of the description.
//!
//! ```
//! use margay_machine::{Apply, Commit, Context, Machine, Never, operations};
//! use schemars::JsonSchema;
//! use serde::{Deserialize, Serialize};
//!
//! /// Doubles a number.
//! #[derive(Serialize, Deserialize, JsonSchema)]
//! pub struct Double {
//!     pub number: u32,
//! }
//!
//! pub struct Calculator;
//! operations! { Calculator { described by margay_json; command 1 Double; stateless } }
//! # impl Machine for Calculator {
//! #     type Options = ();
//! #     type Event = Never;
//! #     fn new((): ()) -> Self {
//! #         Self
//! #     }
//! # }
//! # impl Apply<Double> for Calculator {
//! #     type Output = u64;
//! #     fn apply(&mut self, commit: Commit<Double>, _: &mut Context<Self>) -> u64 {
//! #         2 * u64::from(commit.command.number)
//! #     }
//! # }
//!
//! let description = margay_json::Description::of::<Calculator>().unwrap();
//! let double = description.operation(margay_json::Kind::Command, "Double").unwrap();
//! let mistake = description.encode(double, &serde_json::json!({"numbr": 21})).unwrap_err();
//! assert_eq!(mistake.to_string(), "numbr: no such field; did you mean `number`?");
//! ```
//!
//! A type has the JSON representation that serde gives it, with two exceptions:
//!
//! * An integer beyond ±(2^53 - 1) is a string of digits, because JavaScript would round it. If a field's range allows
//!   such integers, an input may also give its smaller values as strings.
//! * A `Vec<u8>` or `&[u8]` is a string if the bytes are UTF-8, and `{"base64": ".."}` otherwise. An input may use
//!   either notation.
//!
//! The conversions take these steps:
//!
//! ```text
//!   input:   JSON -> validated JSON (`Tree`) -> Rust value -> binary encoding
//!   output:  binary encoding -> Rust value -> JSON
//! ```
//!
//! The crate keeps two invariants:
//!
//! * JSON is converted in the client. The log and the machine see the same bytes as from a Rust client.
//! * An input is validated against the same schema that the description publishes.

mod catalog;
mod conversion;
mod description;
mod mistake;
mod outline;
mod reading;
mod schema;
mod tree;
mod unique_names;
mod writing;

pub use catalog::Catalog;
pub use conversion::{ByHand, BySerde, Json};
pub use description::{Description, Kind, Operation};
pub use mistake::Mistake;
pub use outline::outline;
pub use reading::parse;

/// The items that the expansion of `describe!` refers to. Do not use them directly.
#[doc(hidden)]
pub mod macros {
    pub use crate::conversion::{Conversion, decode, encode, name, schema};
    pub use crate::description::Builder;
    pub use margay_machine::{Command, Machine, Query};
}

/// Builds the description of a machine. Called by `operations!`.
#[doc(hidden)]
#[macro_export]
macro_rules! describe {
    (@type $type:ty) => {
        $crate::macros::Conversion {
            name: || $crate::macros::name::<$type, _>(),
            schema: |generator| $crate::macros::schema::<$type, _>(generator),
            encode: |tree| $crate::macros::encode::<$type, _>(tree),
            decode: |bytes| $crate::macros::decode::<$type, _>(bytes),
        }
    };
    (@add $builder:ident $machine:ty, query $id:literal $query:ty) => {
        $builder.add(
            ($crate::Kind::Query, $id),
            $crate::describe!(@type $query),
            $crate::describe!(@type <$query as $crate::macros::Query<$machine>>::Output<'_>),
        )
    };
    (@add $builder:ident $machine:ty, $kind:ident $id:literal $command:ty) => {
        $builder.add(
            ($crate::Kind::Command, $id),
            $crate::describe!(@type $command),
            $crate::describe!(@type <$command as $crate::macros::Command<$machine>>::Output),
        )
    };
    ([$machine:ty] $($kind:ident $id:literal [$operation:ty])*) => {{
        let builder = $crate::macros::Builder::default();
        $( let builder = $crate::describe!(@add builder $machine, $kind $id $operation); )*
        builder.finish::<$machine>(
            $crate::describe!(@type <$machine as $crate::macros::Machine>::Event),
            $crate::describe!(@type <$machine as $crate::macros::Machine>::Options),
        )
    }};
}
