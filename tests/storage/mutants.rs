//! Checks that power cuts detect a broken rule. The rule is broken on purpose in a separate process, which must fail.

use margay_types::mutant::{self, Guard, Mutant};

/// The test that must fail.
const CUTS: &str = "crash_points::power_cuts_at_drawn_operations_of_many_workloads_lose_nothing";

#[test]
fn a_broken_rule_of_recovery_loses_what_was_acknowledged() {
    let mutants = [Mutant::RestartUnsynced, Mutant::TornTailKept];
    mutant::demand_noticed(mutants.map(|mutant| Guard::of(mutant, CUTS)));
}
