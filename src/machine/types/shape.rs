//! The shape of a machine's types: all that decides how their bytes are read, and the names that tell what has moved.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// A group does not remember a larger shape, because its settings are in each checkpoint.
pub(crate) const SHAPE_BYTES_MAX: usize = 32 << 10;

/// Where a machine uses a type. Operations have their numbers.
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
    /// The events.
    Event,
    /// The options.
    Options,
    /// The residual.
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

/// Groups store it, so its own encoding never changes.
#[derive(Debug, Default)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Shape {
    /// The node of each role; `None` for a type with a codec of its own.
    pub(crate) roots: Vec<(Role, Option<usize>)>,
    pub(crate) nodes: Vec<Node>,
}

/// One type. A struct has one variant, and a number none. An option, a list and a map have two: empty, and not.
#[derive(Debug)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Node {
    /// One of the constants below, or a type such as `u64`.
    pub(crate) form: String,
    /// Empty unless it is a struct or an enum.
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
    /// Empty if it is not known.
    pub(crate) name: String,
    /// The name and the node of each field. A type that refuses all samples hides the fields after it.
    pub(crate) fields: Vec<(String, Option<usize>)>,
    /// Whether no field is hidden.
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
