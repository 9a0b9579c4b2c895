//! Tests what `upgrade` makes of the versions of the nodes.

use super::*;
use crate::cluster::samples;
use margay_types::GroupId;

/// Two nodes with the newest rules, whose binaries have these versions of the machine `map`, if they have it.
fn snapshot(offers: [Option<u32>; 2]) -> VersionSnapshot {
    let mut map = samples::map(&[0, 1]);
    map.keyspaces = vec![samples::keyspace("kv", &[1])];
    let versions = |node, newest: Option<u32>| Versions {
        node,
        binary: "0.1.0".to_owned(),
        rules_newest: Rules::NEWEST,
        rules_in_force: Rules::NEWEST,
        machines: newest
            .map(|newest| MachineOffer {
                name: "map".to_owned(),
                oldest: 1,
                newest,
                in_force: Some(1),
            })
            .into_iter()
            .collect(),
        groups_behind: 0,
        lacking: Vec::new(),
    };
    let seen = map.nodes.iter().cloned().zip(offers);
    let seen = seen.map(|(node, newest)| NodeVersions {
        versions: Ok(versions(node.node, newest)),
        node,
    });
    VersionSnapshot {
        nodes: seen.collect(),
        map,
        logs: BTreeMap::new(),
        types: NodeTypes::default(),
    }
}

#[test]
fn a_node_with_an_older_machine_is_named_and_nothing_is_raised_without_it() {
    for old in [Some(1), None] {
        let report = snapshot([Some(2), old]).report();
        assert!(!report.is_current);
        let lack = "version 2 is missing on node 2 (n2:7400)";
        assert!(text(&report).contains(lack), "{}", text(&report));
        let refused = require_same_machines(&report).expect_err("they differ");
        assert_eq!(refused.exit(), Exit::Refused);
        assert!(refused.to_string().contains(lack), "{refused}");
    }
}

#[test]
fn a_machine_that_all_nodes_have_alike_can_be_raised() {
    let report = snapshot([Some(2), Some(2)]).report();
    assert_eq!(require_same_machines(&report), Ok(()));
    assert!(!report.is_current);
    assert_eq!(pending_upgrades_text(&report), "machine map to version 2");
    assert!(snapshot([Some(1), Some(1)]).report().is_current);
}

#[test]
fn a_node_that_is_not_waited_for_blocks_no_machine() {
    let mut snapshot = snapshot([Some(2), Some(1)]);
    snapshot.nodes[1].versions = Err(UnavailableReason::Excluded);
    assert_eq!(require_same_machines(&snapshot.report()), Ok(()));
}

#[test]
fn the_oldest_version_of_a_live_entry_is_shown_with_its_group() {
    let mut snapshot = snapshot([Some(3), Some(3)]);
    for (node, version) in [(1, 2), (2, 1)] {
        let mut log = LogsReport::default();
        log.oldest_versions
            .push(("map".to_owned(), version, GroupId::new(7 + version)));
        snapshot.logs.insert(NodeId::new(node), log);
    }
    let text = text(&snapshot.report());
    assert!(
        text.contains("OLDEST LIVE") && text.contains("1 (group 8)"),
        "{text}"
    );
}
