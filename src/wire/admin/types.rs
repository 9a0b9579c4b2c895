//! The types of the machines that the author of a binary has added.

use serde::{Deserialize, Serialize};

/// Asks a node for the [`MachineTypes`] of each machine that it has inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesRequest;

/// The types of one machine in one binary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MachineTypes {
    /// The name of the machine.
    pub name: String,
    /// Its newest version, which has these types.
    pub version: u32,
    /// Their encoded shape. Empty if it is too large for a group to remember.
    pub shape: Vec<u8>,
    /// Its default options, as that version writes them.
    pub options: Vec<u8>,
    /// What the encoding cannot carry, in words.
    pub flaws: Vec<String>,
    /// The flaws for which the version in force is not raised.
    pub obstacles: Vec<String>,
    /// The name under which a [`Raise`](super::Raise) puts this shape in force, with the version 1.
    pub fingerprint: String,
    /// Whether that has happened.
    pub is_in_force: bool,
}
