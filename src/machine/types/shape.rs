//! Defines the *shape* of a state machine's types. A Raft group stores the shape, in order to detect a binary with
//! incompatible types.
//!
//! A shape records the structure that each type's `Deserialize` reveals. It includes the names of fields and variants,
//! so that a comparison can detect reordering. It does not cover types that implement `Decode` by hand.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// The size of the largest encoded shape that a group stores. The shape is part of the group's settings, which every
/// checkpoint contains.
pub(crate) const SHAPE_BYTES_MAX: usize = 32 << 10;

/// The purpose for which a state machine uses a type. The number in a variant is the id of the command or query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Role {
    /// A command.
    Command(u16),
    /// The output of a command.
    Output(u16),
    /// A query.
    Query(u16),
    /// The answer to a query.
    Answer(u16),
    /// The machine's events.
    Event,
    /// The machine's options.
    Options,
    /// The state that the machine writes into a checkpoint.
    State,
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(id) => write!(out, "command {id}"),
            Self::Output(id) => write!(out, "the output of command {id}"),
            Self::Query(id) => write!(out, "query {id}"),
            Self::Answer(id) => write!(out, "the answer to query {id}"),
            Self::Event => out.write_str("the event"),
            Self::Options => out.write_str("the options"),
            Self::State => out.write_str("the state"),
        }
    }
}

/// The structure of all types of a machine. Groups store this struct, so its encoding must never change.
#[derive(Debug, Default)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Shape {
    /// The types that the machine uses directly: the role of each, with its index in `nodes`. The index is `None` for a
    /// type that implements `Decode` by hand.
    pub(crate) roots: Vec<(Role, Option<usize>)>,
    pub(crate) nodes: Vec<Node>,
}

/// The structure of one type. Every type is described as if it were an enum. A struct has one variant, and a primitive
/// type has none. An option, a list or a map has two variants: empty, and with an element.
#[derive(Debug)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Node {
    /// The kind of the type: one of the constants below, or the name of a primitive type such as `u64`.
    pub(crate) form: String,
    /// The name of a struct or an enum. Empty for other types. A tuple counts as a struct with an empty name.
    pub(crate) name: String,
    pub(crate) variants: Vec<Variant>,
}

pub(crate) const STRUCT: &str = "struct";
pub(crate) const ENUM: &str = "enum";
pub(crate) const OPTION: &str = "option";
pub(crate) const LIST: &str = "list";
pub(crate) const MAP: &str = "map";
pub(crate) const TEXT: &str = "text";
pub(crate) const BYTES: &str = "bytes";

#[derive(Debug, Default)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Variant {
    /// The name of the variant, or an empty string if it is not known.
    pub(crate) name: String,
    /// The name of each field, and the index of its type in `Shape::nodes` if that is known. The list may be
    /// incomplete. Fields are discovered by feeding made-up values to the type's `Deserialize`, and a field that
    /// rejects all these values hides the fields after it.
    pub(crate) fields: Vec<(String, Option<usize>)>,
    /// Whether `fields` is known to be complete.
    pub(crate) is_whole: bool,
}

#[cfg(feature = "postcard")]
impl Shape {
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        postcard::to_extend(self, Vec::new()).expect("a shape has only plain types")
    }
}

#[cfg(not(feature = "postcard"))]
impl Shape {
    pub(crate) fn read(_: &[u8]) -> Option<Self> {
        None
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        Vec::new()
    }
}
