//! The queries that shard 0 sends to the other shards of its node, and their responses.
//!
//! Each shard knows only its own replicas. To answer a request about the whole node, shard 0 queries all shards and
//! merges their responses. `turn::health::scatter_gather` does that.

use margay_types::{GroupId, ReplicaNumber};
use margay_wire::admin::{
    CommandTimes, GroupStatus, HealthReason, LeaderHint, LogsReport, QuorumsReport, ShardLoad,
    ShardStatus, StatusRequest, UsageReport,
};

/// A query that shard 0 sends to every shard of the node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GatherQuery {
    /// Asks for the status of the shard and its replicas.
    Status(StatusRequest),
    /// Asks for the leader of each group.
    Leaders,
    /// Asks how many replicas have not yet been upgraded to the versions that the cluster has set.
    OutdatedReplicas,
    /// Asks for the state of the shard's log.
    Logs,
    /// Asks for the state of the connections to other nodes, and for the groups that are in joint consensus.
    Quorums,
    /// Asks for the shard's resource usage. The value is the disk's free space in bytes, if known. It is not an input
    /// to the query: shard 0 copies it into the merged response.
    Usage(Option<u64>),
    /// Asks for the time that commands spend in each stage of their processing.
    Times,
    /// Asks how busy the shard is.
    Load,
}

/// One shard's response to the `GatherQuery` of the same name.
#[derive(Debug)]
pub(crate) enum GatherPart {
    /// The status of the shard and its replicas.
    Status(StatusPart),
    /// The groups whose leader the shard knows, each with that leader.
    Leaders(Vec<(GroupId, LeaderHint)>),
    /// The number of the shard's replicas that have not been upgraded yet.
    OutdatedReplicas(u32),
    /// The state of the shard's log.
    Logs(Box<LogsReport>),
    /// The state of the shard's connections to other nodes, and its groups that are in joint consensus.
    Quorums(QuorumsReport),
    /// The shard's resource usage.
    Usage(Box<UsageReport>),
    /// The time that the shard's commands spent in each stage of their processing.
    Times(CommandTimes),
    /// The shard's utilisation and its busiest groups.
    Load(ShardLoad),
}

/// One shard's part of the status of a node.
#[derive(Debug)]
pub(crate) struct StatusPart {
    /// The shard's counters and its use of space.
    pub(crate) shard: ShardStatus,
    /// One page of the shard's replicas, in the order of their groups. The request gives the first group and the page
    /// size.
    pub(crate) groups: Vec<GroupStatus>,
    /// The first group after this page, if there is one.
    pub(crate) next_page_from: Option<GroupId>,
    /// The problems of the shard.
    pub(crate) health: Vec<HealthReason>,
    /// The groups that have or had a replica on this shard. The second element is `None` if the replica is present,
    /// whether intact or damaged. It is the replica's number if the shard has a record of its removal.
    pub(crate) known: Vec<(GroupId, Option<ReplicaNumber>)>,
}

/// Defines an accessor for each variant of `GatherPart`, which returns `None` for the other variants.
macro_rules! parts {
    ($($name:ident: $variant:ident -> $part:ty;)*) => {
        impl GatherPart {
            $(pub(crate) fn $name(self) -> Option<$part> {
                if let Self::$variant(part) = self { Some(part) } else { None }
            })*
        }
    };
}

parts! {
    status: Status -> StatusPart;
    leaders: Leaders -> Vec<(GroupId, LeaderHint)>;
    behind: OutdatedReplicas -> u32;
    load: Load -> ShardLoad;
    logs: Logs -> Box<LogsReport>;
    quorums: Quorums -> QuorumsReport;
    times: Times -> CommandTimes;
    usage: Usage -> Box<UsageReport>;
}
