//! Defines the request that reports the serialised types of the custom state machines in a node's binary.
//!
//! A new binary whose types differ from the old ones could misread stored data. So each group records the *shape* of
//! its machine, which is a description of those types, and refuses a binary with an incompatible shape.
//!
//! Groups adopt a new shape once it is *in force*. A shape comes into force in two ways:
//!
//! * An operator finalizes an upgrade after all nodes have offered the shape.
//! * The machine's first keyspace is created.

use serde::{Deserialize, Serialize};

/// Asks a node for the [`MachineTypes`] of each state machine whose types it has inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesRequest;

/// The description of the types that one state machine serialises in one binary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MachineTypes {
    /// The name of the machine.
    pub name: String,
    /// The newest version of the machine, which has these types.
    pub version: u32,
    /// The encoded shape, which describes the structure of the types. Empty if it is too large for a group to record.
    pub shape: Vec<u8>,
    /// The machine's default options, in the encoding of that version.
    pub options: Vec<u8>,
    /// Descriptions of the machine's flaws. A flaw is a type whose values the encoding cannot represent.
    pub flaws: Vec<String>,
    /// The flaws that prevent the cluster from upgrading the machine to `version`.
    pub obstacles: Vec<String>,
    /// A name that identifies this shape. To put the shape in force, a [`Raise`](super::Raise) lists this name like the
    /// name of a machine, with version 1.
    pub fingerprint: String,
    /// Whether the shape is in force.
    pub is_in_force: bool,
}
