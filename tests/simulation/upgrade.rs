//! What a node with several shards reports during an upgrade.

use margay_simulation::run::upgrade::count_stale_replicas_after_upgrade;

/// New versions may come into force after the shards have counted, and before the node answers.
#[test]
fn a_node_reports_no_group_behind_only_when_all_are_raised() {
    let runs = (1..=200)
        .filter_map(|seed| Some((seed, count_stale_replicas_after_upgrade(seed).unwrap()?)));
    let (right, early): (Vec<_>, Vec<_>) = runs.partition(|(_, behind)| *behind == 0);
    assert_eq!(early, [], "seeds, with their replicas that were behind");
    assert!(right.len() > 30, "only {} runs had a raise", right.len());
}
