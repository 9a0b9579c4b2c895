//! Defines the requests that report on kept entries, and on the logs of a node. Each *shard* (one core of a node) has
//! one log, which its Raft groups share.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state, instead of copying its data into
//! each snapshot. Some names in this file call it a *live* entry. After a restart, the machine is *rebuilt*: it is
//! given its kept entries again.
//!
//! To free an old segment file, the log copies the kept entries out of it.

use margay_types::{GroupId, Index, ShardId};
use serde::{Deserialize, Serialize};

/// Asks a node about the log entries that its replica of a group keeps as part of the state machine's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptRequest {
    /// The group of the replica.
    pub group: GroupId,
    /// The indexes of entries that another replica has lost. `KeptReport::held` says which of them this replica has.
    pub sought: Vec<Index>,
}

impl KeptRequest {
    /// Creates a request from its fields.
    #[must_use]
    pub const fn new(group: GroupId, sought: Vec<Index>) -> Self {
        Self { group, sought }
    }
}

/// A report on the kept (live) entries of one replica: the log entries that are part of its state machine's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptReport {
    /// The kept entries, summarised by command type. `None` if the machine has no command type whose entries are kept.
    pub live: Option<Vec<LiveCommands>>,
    /// While the machine is being rebuilt from its kept entries, the index of the next entry that it is given.
    pub rebuilding_at: Option<Index>,
    /// Whether the machine has stopped, for any reason.
    pub is_stopped: bool,
    /// The index of the last entry that the machine has applied.
    pub applied: Index,
    /// The indexes of kept entries that the replica cannot read, and has not been able to get from another member. The
    /// list may be cut short: see `may_lack_more`.
    pub lost: Vec<Index>,
    /// Whether `lost` has reached its maximum length. If so, there may be further lost entries that it does not list.
    pub may_lack_more: bool,
    /// The entries from `KeptRequest::sought` that this replica has. An entry counts if it is in the replica's log, or
    /// if the machine's state includes its effect.
    pub held: Vec<Index>,
    /// The number of bytes that the shard's log has written for all groups, since the process started.
    pub written_bytes: u64,
    /// The part of `written_bytes` that the log wrote when it copied kept entries out of old segment files.
    pub copied_bytes: u64,
}

/// A summary of the kept entries of one command type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LiveCommands {
    /// The operation id of the command.
    pub operation: u16,
    /// The number of kept entries of this command.
    pub count: u64,
    /// The total size of their log records.
    pub bytes: u64,
    /// The index of the oldest of these entries.
    pub oldest: Index,
    /// The version of the machine that applied the oldest entry.
    pub oldest_version: u32,
}

/// Asks a node about the logs of all its shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogsRequest;

/// A report on the logs of a node. It says which shards have recently been full, and which state machine versions the
/// kept entries need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogsReport {
    /// The shards that refuse commands, or recently refused them, because their log or their memory was full.
    pub lately_full: Vec<ShardId>,
    /// The names of the state machines that keep entries, judged by the newest version of each machine in the node's
    /// binary.
    pub keeping_machines: Vec<String>,
    /// One item for each state machine that has kept entries on this node. An item holds the machine's name, the oldest
    /// machine version that applied one of these entries, and the group that has that entry.
    pub oldest_versions: Vec<(String, u32, GroupId)>,
    /// Whether the report is incomplete, because a shard has not answered.
    pub is_partial: bool,
}
