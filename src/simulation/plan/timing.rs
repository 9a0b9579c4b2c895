//! Draws whether a simulated run uses leader leases, how far its clocks drift in that case, and how its election
//! timeout changes.
//!
//! A lease lets a leader answer reads without asking a quorum. It is safe only if clocks drift within a margin, so some
//! nodes get a clock that is almost as slow as the margin allows.
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_engine::limits::LEASE_PERCENT;
use margay_types::Random;
use margay_wire::admin::ClusterSetting;

/// The largest slowdown of a clock, in parts per million. The lease tolerates a drift of `100 - LEASE_PERCENT` percent.
/// Of that, 1,000 ppm are left for other clocks that run slightly fast.
const SLOW_PPM_MAX: u64 = (100 - LEASE_PERCENT) * 10_000 - 1_000;

/// Decides whether the run uses leases. Half of the runs do. In some of
/// the runs with leases, the operator also raises the election timeout and later resets it.
///
/// Returns the slowdown of each node's clock, in parts per million. Returns an empty vector for a run without leases.
pub(crate) fn plan_timing(
    operator: &mut Operator,
    options: &RunOptions,
    node_count: usize,
) -> Vec<u64> {
    let mut random = Random::new(options.seed ^ 0x6C65_6173);
    if random.chance(1, 2) {
        return Vec::new();
    }
    let slow_ppm = (0..node_count).map(|_| *random.pick(&[0, SLOW_PPM_MAX / 10, SLOW_PPM_MAX]));
    let slow_ppm = slow_ppm.collect();
    // Do not change the timeout in a run with a forced recovery. There, the Raft group that stores the settings loses
    // its quorum, so a change could not be committed.
    if options.trials.has(Trial::Recovery) || random.chance(1, 2) {
        return slow_ppm;
    }
    let mut at_ns = 0;
    for timeout_ms in [Some(400 + random.below(400)), None] {
        at_ns += random.below(options.faulty_ns / 2 + 1);
        operator.add(
            at_ns,
            Job::Set(ClusterSetting::ELECTION_TIMEOUT, timeout_ms),
        );
    }
    slow_ppm
}
