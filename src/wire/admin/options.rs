//! The options that are in force in a group, and how an operator changes them.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Asks the leader of a group for its options, or for other ones. Repeat it until the answer has the wanted ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OptionsRequest {
    /// The group.
    pub group: GroupId,
    /// The change, if one is wanted.
    pub change: Option<OptionsChange>,
}

impl OptionsRequest {
    /// A request for this group.
    #[must_use]
    pub const fn new(group: GroupId, change: Option<OptionsChange>) -> Self {
        Self { group, change }
    }
}

/// Other options for a group. Nothing is changed unless the group still has `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OptionsChange {
    /// What the operator has seen.
    pub from: GroupOptions,
    /// The new options, as that version encodes them.
    pub to: Vec<u8>,
    /// Only asks whether the machine would take them.
    pub is_plan: bool,
}

impl OptionsChange {
    /// The change from these options to those.
    #[must_use]
    pub const fn new(from: GroupOptions, to: Vec<u8>, is_plan: bool) -> Self {
        Self { from, to, is_plan }
    }
}

/// The options of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupOptions {
    /// The version of the machine that is in force.
    pub version: u32,
    /// The options, as it encodes them.
    pub bytes: Vec<u8>,
}

impl GroupOptions {
    /// The options of this version.
    #[must_use]
    pub const fn new(version: u32, bytes: Vec<u8>) -> Self {
        Self { version, bytes }
    }
}

/// The options in force, or why they cannot change.
pub type OptionsAnswer = Result<GroupOptions, String>;
