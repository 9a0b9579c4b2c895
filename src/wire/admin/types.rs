//! Defines the request that asks a node which Rust types its custom state machines serialise.
//!
//! A new binary whose types differ from the old ones could misread stored data. So each Raft group records the *shape*
//! of its machine, which is a description of those types, and refuses a binary with an incompatible shape.
//!
//! Groups adopt a new shape once the cluster has approved it. The shape is then *in force*. Either of these events
//! approves a shape:
//!
//! * An operator finalizes an upgrade, after all nodes have reported that they have the shape.
//! * The first keyspace (a named set of groups) that uses the machine is created.

use serde::{Deserialize, Serialize};

/// Asks a node for the [`MachineTypes`] of its state machines. The answer omits machines whose types the node has not
/// inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesRequest;

/// The description of the types that one state machine serialises in one binary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MachineTypes {
    /// The name of the machine.
    pub name: String,
    /// The newest version of the machine in the binary. The other fields describe this version.
    pub version: u32,
    /// The encoded shape, which describes the structure of the types. Empty if it is too large for a group to record.
    pub shape: Vec<u8>,
    /// The machine's default options, encoded for `version`.
    pub options: Vec<u8>,
    /// Descriptions of the machine's flaws. A flaw is a type whose values cannot be serialised, or are read back
    /// differently.
    pub flaws: Vec<String>,
    /// The flaws that prevent the cluster from upgrading the machine to `version`.
    pub obstacles: Vec<String>,
    /// A string that identifies this shape. It is also used to put the shape in force: a [`Raise`](super::Raise) (the
    /// request that finalizes an upgrade) then has the pair `(fingerprint, 1)` in its list `machines`.
    pub fingerprint: String,
    /// Whether the shape is in force.
    pub is_in_force: bool,
}
