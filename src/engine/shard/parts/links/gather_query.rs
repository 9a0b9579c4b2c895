//! Questions of shard 0 to the other shards of its node, and their answers.

use margay_types::{GroupId, ReplicaNumber};
use margay_wire::admin::{
    CommandTimes, GroupStatus, HealthReason, LeaderHint, LogsReport, QuorumsReport, ShardStatus,
    StatusRequest, UsageReport,
};

/// A question to every shard.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GatherQuery {
    /// The state of the node.
    Status(StatusRequest),
    /// The leader of each group.
    Leaders,
    /// The number of replicas whose versions are behind the versions that they should have.
    Behind,
    /// The state of the log.
    Logs,
    /// The links, and the joint configurations.
    Quorums,
    /// What is in use. The answer of the disk comes with it.
    Usage(Option<u64>),
    /// Where the time of commands goes.
    Times,
}

/// The answer of one shard.
#[derive(Debug)]
pub(crate) enum GatherPart {
    /// The state of the shard.
    Status(StatusPart),
    /// The leaders that it knows.
    Leaders(Vec<(GroupId, LeaderHint)>),
    /// The number of its replicas that are behind.
    Behind(u32),
    /// The state of its log.
    Logs(Box<LogsReport>),
    /// Its links and joint configurations.
    Quorums(QuorumsReport),
    /// What it uses.
    Usage(Box<UsageReport>),
    /// The times of its commands.
    Times(CommandTimes),
}

/// The state of one shard.
#[derive(Debug)]
pub(crate) struct StatusPart {
    /// The counters and marks of the shard.
    pub(crate) shard: ShardStatus,
    /// One page of its replicas, by group: from the requested group on, and at most the requested number.
    pub(crate) groups: Vec<GroupStatus>,
    /// The first group after this page, if there is one.
    pub(crate) more_from: Option<GroupId>,
    /// The problems of the shard.
    pub(crate) health: Vec<HealthReason>,
    /// Every group that has a replica here: intact, damaged or being born. Or a tombstone with this number.
    pub(crate) known: Vec<(GroupId, Option<ReplicaNumber>)>,
}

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
    behind: Behind -> u32;
    logs: Logs -> Box<LogsReport>;
    quorums: Quorums -> QuorumsReport;
    times: Times -> CommandTimes;
    usage: Usage -> Box<UsageReport>;
}
