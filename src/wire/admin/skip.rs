//! Skips the callback that has stopped the machine of a group.

use crate::admin::members::Intent;
use margay_types::{GroupId, Index, NodeId, Rules};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to skip a callback. Safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSkip {
    /// The group whose machine has stopped.
    pub group: GroupId,
    /// The entry and the number of the callback, from an earlier answer. No other callback is skipped.
    pub callback: (Index, u64),
    /// Whether to skip it, or only to look.
    pub intent: Intent,
}

/// The state of the leader's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipState {
    /// It runs, and has applied the entries up to this one.
    Runs(Index),
    /// A callback has panicked.
    Panicked {
        /// Its entry, and its number there.
        callback: (Index, u64),
        /// Its operation, if it is a command.
        operation: Option<u16>,
        /// The message of the panic.
        message: String,
        /// Nodes whose replicas have not said that they have stopped. They may have answered later commands.
        unsure: Vec<NodeId>,
    },
    /// It has stopped for another reason, which a skip does not remove.
    Stopped(String),
    /// The group needs these rules for a skip.
    RulesNeeded(Rules),
}
