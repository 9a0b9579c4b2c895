//! Worlds whose machines keep entries, long enough for segments to be cleaned.

use crate::seeds::demand_kept;
use margay_simulation::faults::trials::Trial;
use margay_simulation::keepers_of;
use margay_simulation::run::RunOptions;

const FAULTY_MS: u64 = 8_000;

/// Rebuilt machines equal the running ones, and no log lacks a live entry unless its disk was damaged.
#[test]
fn kept_entries_are_copied_and_streamed_under_all_faults() {
    let keeps = |seed: &u64| !keepers_of(&RunOptions::of_seed(*seed, FAULTY_MS)).is_empty();
    let reports = demand_kept(
        &[Trial::Flips, Trial::Replacing],
        FAULTY_MS,
        (1..).filter(keeps).take(10),
    );
    let copying = reports.iter().filter(|it| it.copied_bytes > 0).count();
    let refilled = reports.iter().filter(|it| it.state_transfers > 0).count();
    assert!(
        copying > 0 && refilled > 0,
        "{copying} seeds copy, and {refilled} refill a replica: they prove little"
    );
}
