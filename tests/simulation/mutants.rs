//! Does the simulator notice? Each rule is broken on the seed that found it first; somebody must
//! complain.
//!
//! The seeds are in `noticed.txt`, which the simulator writes: `--find` tries seeds in
//! order, short runs before long ones. Rules that no whole cluster shows have other tests; `.ci/mutants`
//! fails for a rule that none of them notices.

use margay_simulation::finder::{Detection, complaint};
use margay_types::mutant;
use std::collections::BTreeSet;

/// Written by the simulator.
const NOTICED: &str = include_str!("noticed.txt");

fn noticed() -> Vec<Detection> {
    NOTICED.lines().filter_map(Detection::of_line).collect()
}

/// One test, because the choice of a rule is the process's.
#[test]
fn a_broken_rule_is_noticed_and_nobody_complains_without_one() {
    let runs: BTreeSet<(u64, u64)> = noticed().iter().map(|it| (it.faulty_ms, it.seed)).collect();
    for (faulty_ms, seed) in runs {
        let innocent = complaint(None, seed, faulty_ms);
        assert_eq!(innocent, None, "seed {seed} fails with no rule broken");
    }
    let mut unnoticed = Vec::new();
    for Detection {
        mutant,
        seed,
        faulty_ms,
        ..
    } in noticed()
    {
        match complaint(Some(mutant), seed, faulty_ms) {
            Some(what) => mutant::noticed(mutant, &format!("seed {seed}: {what}")),
            None => unnoticed.push((mutant.name(), seed, faulty_ms)),
        }
    }
    assert!(
        unnoticed.is_empty(),
        "nobody noticed {unnoticed:?}; if the world has changed, find the seeds anew: see src/types/mutant.rs"
    );
}
