//! One short walk of `tests/walk`: random verbs at real nodes under faults, with clients that check.

use crate::harness::take_turn_alone;
use std::process::Command;

#[test]
fn a_walk_through_flipped_bits_and_stalls_finds_nothing_wrong() {
    // It stalls its nodes, and other tests would add stalls that no seed has drawn.
    take_turn_alone();
    let mut walk = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/walk/walk.py"));
    walk.args(["--margay", env!("CARGO_BIN_EXE_margay")]);
    walk.args(["--seed", "1", "--rounds", "1", "--scenes", "storm"]);
    let output = walk.output().expect("the walk starts");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}
