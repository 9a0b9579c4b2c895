//! Defines the request that helps operators to tune a node. It reports the settings that affect performance, and where
//! commands spend their time.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`TuningReport`]. Nodes before version 0.1.2 refuse the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TuningRequest {
    /// A dummy byte. It distinguishes this request from the empty `UsageRequest`, which uses the same kind of frame.
    mark: u8,
}

/// The performance settings of a node, and the measured latency of its commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TuningReport {
    /// The name of each setting that affects performance, with its value in the form that `--set` accepts.
    pub settings: Vec<(String, String)>,
    /// The times of sampled commands on all shards of the node, since the process started.
    pub times: CommandTimes,
}

/// The time that sampled commands have spent on their leaders. A command passes four stages in order: batch, disk,
/// quorum and apply. Each time is the sum over all sampled commands, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CommandTimes {
    /// The number of commands in the sample.
    pub commands: u64,
    /// The batch stage: from appending the command to the in-memory log until the disk write of its batch began.
    pub batch_ns: u64,
    /// The part of `batch_ns` during which the write was delayed on purpose, by the settings `disk.iops`,
    /// `disk.bandwidth` or `log.write_interval_us`. For the rest of `batch_ns`, the device was busy with earlier
    /// writes.
    pub paced_ns: u64,
    /// The disk stage: from the start of the write until the batch was durable on the leader. The stage ends earlier if
    /// the followers' copies alone were enough to commit the command.
    pub disk_ns: u64,
    /// The quorum stage: from the end of the disk stage until the commit. It covers the network, and the time that the
    /// followers need to batch and write the command.
    pub quorum_ns: u64,
    /// The apply stage: from the commit until the command was applied.
    pub apply_ns: u64,
}

impl CommandTimes {
    /// Returns the field-by-field sum of `self` and `other`.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// Returns the field-by-field increase since the measurement `earlier`.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    /// Applies a function to each pair of corresponding fields.
    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            commands: operation(self.commands, other.commands),
            batch_ns: operation(self.batch_ns, other.batch_ns),
            paced_ns: operation(self.paced_ns, other.paced_ns),
            disk_ns: operation(self.disk_ns, other.disk_ns),
            quorum_ns: operation(self.quorum_ns, other.quorum_ns),
            apply_ns: operation(self.apply_ns, other.apply_ns),
        }
    }
}
