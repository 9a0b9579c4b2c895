//! Defines the options of one simulated run.

use crate::faults::trials::Trials;
use crate::trace::Verbosity;

const MS: u64 = 1_000_000;

/// The options of one simulated run. Equal options give equal runs.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// The seed for everything that the other options leave open.
    pub seed: u64,
    /// The number of nodes that found the cluster, or `None` to draw it from the seed.
    pub node_count: Option<usize>,
    /// The number of shards of each node, or `None` to draw it from the seed.
    pub shard_count: Option<u16>,
    /// The length of the phase in which faults are injected, in nanoseconds of virtual time.
    pub faulty_ns: u64,
    /// Whether the run has a schedule of random faults, such as crashes and partitions. Even without it, the network
    /// and the trials can cause faults.
    pub has_faults: bool,
    /// The optional faults, operator activities and checkers that the run has.
    pub trials: Trials,
    /// Whether the trace (the run's event log) is printed during the run.
    pub echo: Verbosity,
}

impl RunOptions {
    /// Returns the default options for tests. The cluster's size is drawn from `seed`, and faults are injected for
    /// `faulty_ms`. `trials` is `Trials::always_on`, and nothing is printed.
    #[must_use]
    pub fn of_seed(seed: u64, faulty_ms: u64) -> Self {
        Self {
            seed,
            node_count: None,
            shard_count: None,
            faulty_ns: faulty_ms * MS,
            has_faults: true,
            trials: Trials::always_on(),
            echo: Verbosity::Quiet,
        }
    }
}
