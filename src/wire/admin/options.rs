//! Defines the request with which an operator reads or changes the options of a group's state machine.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Asks the leader of a group for the options of its state machine, and optionally changes them.
///
/// A change shows in the answer only once it is applied. So repeat the request until the answer has the new options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OptionsRequest {
    /// The group whose options are read or changed.
    pub group: GroupId,
    /// The change to make, or `None` to only read the options.
    pub change: Option<OptionsChange>,
}

impl OptionsRequest {
    /// Creates a request from its fields.
    #[must_use]
    pub const fn new(group: GroupId, change: Option<OptionsChange>) -> Self {
        Self { group, change }
    }
}

/// A compare-and-set of a group's options. Nothing is changed unless the group still has the options in `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OptionsChange {
    /// The options that the operator expects the group to have, as an earlier answer reported them.
    pub from: GroupOptions,
    /// The new options, encoded for the state machine version `from.version`.
    pub to: Vec<u8>,
    /// Whether this is a dry run (a "plan"), which only checks whether the machine would accept the new options.
    pub is_plan: bool,
}

impl OptionsChange {
    /// Creates a change from its fields.
    #[must_use]
    pub const fn new(from: GroupOptions, to: Vec<u8>, is_plan: bool) -> Self {
        Self { from, to, is_plan }
    }
}

/// The options of a group's state machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupOptions {
    /// The version of the machine that the group runs.
    pub version: u32,
    /// The options, in the encoding of that version.
    pub bytes: Vec<u8>,
}

impl GroupOptions {
    /// Creates the options from their fields.
    #[must_use]
    pub const fn new(version: u32, bytes: Vec<u8>) -> Self {
        Self { version, bytes }
    }
}

/// The answer to an `OptionsRequest`: the current options, or the reason why the change was refused.
pub type OptionsAnswer = Result<GroupOptions, String>;
