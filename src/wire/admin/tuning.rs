//! The settings of a node that bear on its speed, and where the time of its commands goes.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`TuningReport`]. Nodes before 0.1.2 refuse it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TuningRequest {
    /// Tells it from the empty `UsageRequest`, whose kind of frame it shares.
    mark: u8,
}

/// How a node is tuned, and what comes of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TuningReport {
    /// Each setting that bears on speed, with its value as `--set` takes it.
    pub settings: Vec<(String, String)>,
    /// Of all its shards, since the start of the process.
    pub times: CommandTimes,
}

/// The time of a sample of commands at their leader, in four stages that follow each other. All numbers are sums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CommandTimes {
    /// The commands in the sample.
    pub commands: u64,
    /// From the append until the write of the batch began.
    pub batch_ns: u64,
    /// The part of `batch_ns` in which `disk.iops`, `disk.bandwidth` or `log.write_interval_us` held the write back.
    /// In the rest, the device was busy with earlier writes.
    pub paced_ns: u64,
    /// From there until the batch was durable, or the followers had committed the command without the leader.
    pub disk_ns: u64,
    /// From there until the commit: the network, and the batches and disks of followers.
    pub quorum_ns: u64,
    /// From there until the command was applied.
    pub apply_ns: u64,
}

impl CommandTimes {
    /// The sums of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// What was added after `earlier`.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        Self {
            commands: by(self.commands, other.commands),
            batch_ns: by(self.batch_ns, other.batch_ns),
            paced_ns: by(self.paced_ns, other.paced_ns),
            disk_ns: by(self.disk_ns, other.disk_ns),
            quorum_ns: by(self.quorum_ns, other.quorum_ns),
            apply_ns: by(self.apply_ns, other.apply_ns),
        }
    }
}
