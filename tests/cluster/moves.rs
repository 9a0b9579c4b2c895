//! The commands of the manual that move replicas, as they are written there.

use crate::harness::Cluster;

const MANUAL: &str = include_str!("../../src/manual/servers.md");

/// The lines of the first block of commands in a section, without the name of the program.
fn commands(heading: &str) -> Vec<Vec<&'static str>> {
    let (_, section) = MANUAL.split_once(heading).expect("the manual has it");
    let block = section.split("```").nth(1).expect("it has commands");
    let lines = block.lines().filter_map(|it| it.strip_prefix("margay "));
    lines.map(|line| line.split(' ').collect()).collect()
}

#[test]
fn replicas_move_as_the_manual_says() {
    let mut cluster = Cluster::blank_with_shards(&[1, 1, 1, 2]);
    let nodes = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &nodes]);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "orders",
        "--machine",
        "map",
        "--groups",
        "4",
    ]);
    cluster.succeeds(&["kv", "put", "orders", "key", "kept"]);
    let swapped = cluster.succeeds(&["group", "move", "1", "--from", "1", "--to", "2"]);
    for part in [
        "nothing to move: group 1 has a replica on node 2 (",
        "and none on node 1 (",
        "margay group move 1 --from 2 --to 1",
    ] {
        assert!(swapped.contains(part), "{swapped}");
    }
    let run = |heading| -> Vec<String> {
        let commands = commands(heading).into_iter();
        commands.map(|words| cluster.succeeds(&words)).collect()
    };
    let printed = run("## Moving replicas");
    assert!(printed[0].starts_with("GROUP"), "{printed:?}");
    assert!(
        printed[1].contains("has 3 voters and 1 passive replica"),
        "{printed:?}"
    );
    assert_eq!(printed[4].trim(), "no change is under way");
    let printed = run("## A node that stays dead");
    assert!(
        printed[1].contains("30m") && printed[2].contains("15m"),
        "{printed:?}"
    );

    let refused = cluster.operator(&["group", "move", "1", "--from", "1", "--to", "3"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("has a replica of group 1 already"), "{said}");
    assert_eq!(refused.status.code(), Some(5));
    let read = cluster.succeeds(&["kv", "get", "orders", "key"]);
    assert_eq!(read.trim(), "kept");
    cluster.succeeds(&["health", "--wait"]);
    for node in &mut cluster.nodes {
        assert!(node.stop().success());
    }
}
