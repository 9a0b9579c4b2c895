//! The options of one run.

use crate::faults::trials::Trials;
use crate::trace::Verbosity;

const MS: u64 = 1_000_000;

/// The options of one run.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// The seed for everything that the other options leave open.
    pub seed: u64,
    /// The number of nodes; drawn if `None`.
    pub node_count: Option<usize>,
    /// The number of shards of each node; drawn if `None`.
    pub shard_count: Option<u16>,
    /// How long faults may come, in virtual nanoseconds.
    pub faulty_ns: u64,
    /// Whether faults are injected at all.
    pub has_faults: bool,
    /// The faults and checkers that not every seed needs to have.
    pub trials: Trials,
    /// Whether the trace is printed during the run.
    pub echo: Verbosity,
}

impl RunOptions {
    /// The options that tests start from: the world is drawn, it has only the standing trials, faults come for
    /// `faulty_ms`, and nothing is printed.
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
