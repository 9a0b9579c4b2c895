//! The options that are specific to `loadgen tune`, which tries server settings to find those that suit a disk and a
//! load. The load itself is described by the options of `loadgen run`.

use crate::plan::condition::{Condition, Figure, Metric};
use crate::plan::nodes::{Setting, setting};
use crate::plan::rate::Rate;
use clap::{Args, ValueEnum};
use margay_client::input::{rate, size, time};
use std::path::PathBuf;
use std::time::Duration;

/// What should get better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Goal {
    /// Lower p99 latency; set --rate to your expected load.
    Latency,
    /// More operations a second; with --rate, less processor time for each.
    Throughput,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct Tuning {
    /// Directory on the disk to tune for; only a temporary folder in it is written [default: `data` of --config]
    #[arg(long, value_name = "DIR", required_unless_present = "config", conflicts_with_all = ["endpoints", "spawn"])]
    pub(crate) data: Option<PathBuf>,

    /// The node's configuration file. Its settings of cores, disk, log and memory are the ones to start from
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["endpoints", "spawn"])]
    pub(crate) config: Option<PathBuf>,

    /// What should get better
    #[arg(long, value_enum)]
    pub(crate) goal: Goal,

    /// Time limit for the whole tuning
    #[arg(long, default_value = "10m", value_parser = time)]
    pub(crate) time: Duration,

    /// Writes a second that the disk sustains [default: measured, unless --try is given]
    #[arg(long, value_name = "PER_SECOND", value_parser = rate)]
    pub(crate) iops: Option<u64>,

    /// Bytes a second that the disk sustains, such as 125MiB [default: measured, unless --try is given]
    #[arg(long, value_name = "BYTES", value_parser = size)]
    pub(crate) bandwidth: Option<u64>,

    /// Try these values in place of the usual candidates. May be repeated
    #[arg(long = "try", value_name = "KEY=VALUE,..", value_parser = setting)]
    pub(crate) tries: Vec<Setting>,

    /// Latency limits, such as p99=10ms; exit with code 10 if the result misses one
    #[arg(long, value_name = "PERCENTILE=TIME,..", value_delimiter = ',')]
    #[arg(value_parser = Condition::parse_objective)]
    pub(crate) slo: Vec<Condition>,
}

impl Goal {
    /// Returns the quantity by which settings are compared for this goal.
    ///
    /// Without a `rate`, the throughput goal compares the completed operations per second. With a fixed `rate`, every
    /// setting that keeps up has the same throughput, so the goal compares the processor time per operation instead.
    pub(crate) const fn figure(self, rate: Option<Rate>) -> Figure {
        match (self, rate) {
            (Self::Latency, _) => Figure::Of(Metric::P99),
            (Self::Throughput, None) => Figure::Of(Metric::Throughput),
            (Self::Throughput, Some(_)) => Figure::CpuTime,
        }
    }
}
