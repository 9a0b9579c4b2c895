//! The entries that machines keep, and what a node's logs have to do for them.

use margay_types::{GroupId, Index, ShardId};
use serde::{Deserialize, Serialize};

/// Asks a node what its replica of a group keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptRequest {
    /// The group of the replica.
    pub group: GroupId,
    /// Entries that another replica has lost.
    pub sought: Vec<Index>,
}

impl KeptRequest {
    /// The request for this group.
    #[must_use]
    pub const fn new(group: GroupId, sought: Vec<Index>) -> Self {
        Self { group, sought }
    }
}

/// What a replica keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptReport {
    /// The live entries by command type; `None` if the machine has no command that keeps its entry.
    pub live: Option<Vec<LiveCommands>>,
    /// The entry that the machine gets back next, while it is rebuilt.
    pub rebuilding_at: Option<Index>,
    /// Whether the machine has stopped, for any reason.
    pub is_stopped: bool,
    /// The last entry that it has applied.
    pub applied: Index,
    /// The first live entries that it cannot read, and that no member has sent.
    pub lost: Vec<Index>,
    /// Whether more entries may be lost than a replica lists.
    pub may_lack_more: bool,
    /// The sought entries that its log has, or whose effect its machine has.
    pub held: Vec<Index>,
    /// Bytes that the log of its shard has written for all groups, since the start of the process.
    pub written_bytes: u64,
    /// Those of them that are kept entries, copied to free segments.
    pub copied_bytes: u64,
}

/// The live entries of one command type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LiveCommands {
    /// The number of the command.
    pub operation: u16,
    /// The number of its entries.
    pub count: u64,
    /// The size of their records.
    pub bytes: u64,
    /// The index of the oldest one.
    pub oldest: Index,
    /// The version of the machine that applied it.
    pub oldest_version: u32,
}

/// Asks a node about the logs of all its shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogsRequest;

/// The logs of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogsReport {
    /// The shards whose logs refuse commands, or did so a moment ago.
    pub lately_full: Vec<ShardId>,
    /// The machines of its binary whose newest version keeps entries.
    pub keeping_machines: Vec<String>,
    /// For each machine with live entries on this node: the oldest version that applied one, and its group.
    pub oldest_versions: Vec<(String, u32, GroupId)>,
    /// Whether a shard has not answered.
    pub is_partial: bool,
}
