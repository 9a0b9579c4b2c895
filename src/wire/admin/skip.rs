//! Defines the request with which an operator skips a callback that has panicked in a group's state machine.
//!
//! Applying a log entry runs one or more callbacks, such as a command or a timer. State machines are deterministic, so
//! a bug usually stops all replicas at the same callback. Skipping that callback lets the group continue.

use crate::admin::members::Intent;
use margay_types::{GroupId, Index, NodeId, Rules};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to skip the callback that has made its state machine panic. The request is safe to
/// repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSkip {
    /// The group whose machine has stopped.
    pub group: GroupId,
    /// The callback to skip, as `(index of the entry, number of the callback within the entry)`.
    ///
    /// Copy it from an earlier `SkipState::Panicked`. No other callback is skipped.
    pub callback: (Index, u64),
    /// Whether to skip the callback, or to make a dry run that only reports the state of the machine.
    pub intent: Intent,
}

/// The state of the leader's state machine, which is the answer to a `GroupSkip`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipState {
    /// The machine is running, and has applied the entries up to this index.
    Runs(Index),
    /// A callback has panicked.
    Panicked {
        /// The index of the entry, and the number of the callback within that entry.
        callback: (Index, u64),
        /// The operation id, if the callback is a command.
        operation: Option<u16>,
        /// The message of the panic.
        message: String,
        /// The nodes whose replicas are not known to have stopped at the same entry. Such a replica may have got past
        /// the callback, and answered later commands. Unresponsive non-voting members are left out.
        unsure: Vec<NodeId>,
    },
    /// The machine has stopped for the given reason, which a skip cannot fix.
    Stopped(String),
    /// The group's cluster version is too old for a skip. The value is the version that is required.
    RulesNeeded(Rules),
}
