//! Draws which runs have leases, how far clocks drift there, and how the election timeout changes. The random source is
//! separate.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::plan::rules_plan::RulesPlan;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_engine::limits::LEASE_PERCENT;
use margay_types::{Random, Rules};
use margay_wire::admin::ClusterSetting;

/// The slowest clock that a lease allows for, beside clocks that are a little fast.
const SLOW_PPM_MAX: u64 = (100 - LEASE_PERCENT) * 10_000 - 1_000;

/// Half of the runs have leases. In half of those, an operator raises the election timeout and lowers it again.
/// Returns by how many parts per million the clock of each node is slow; nothing for a run without leases.
pub(crate) fn plan_timing(
    operator: &mut Operator,
    options: &RunOptions,
    node_count: usize,
) -> Vec<u64> {
    let mut random = Random::new(options.seed ^ 0x6C65_6173);
    if RulesPlan::draw(options).eventual() < Rules::READERS || random.chance(1, 2) {
        return Vec::new();
    }
    let slow = (0..node_count).map(|_| *random.pick(&[0, SLOW_PPM_MAX / 10, SLOW_PPM_MAX]));
    let slow = slow.collect();
    // No setting can be changed while group 0 is lost.
    if options.trials.has(Trial::Recovery) || random.chance(1, 2) {
        return slow;
    }
    let mut at_ns = 0;
    for timeout_ms in [Some(400 + random.below(400)), None] {
        at_ns += random.below(options.faulty_ns / 2 + 1);
        operator.add(
            at_ns,
            Job::Set(ClusterSetting::ELECTION_TIMEOUT, timeout_ms),
        );
    }
    slow
}
