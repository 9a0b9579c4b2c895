//! Copies of data directories: for a rehearsal, and to move a node.

use crate::harness::{Cluster, Node, copy_data, demand_printed, node_on, segments};
use margay_types::GroupId;

/// A node on a copy of the directory of one that is stopped, at another address.
fn copy_of(node: &Node) -> Node {
    copy_data(node);
    node_on(&node.data().with_extension("copy"))
}

fn demand_end_as_twin(node: &mut Node, words: &str) {
    assert_eq!(node.wait().code(), Some(20), "{}", node.log());
    demand_printed(node, &["M415", words]);
}

#[test]
fn copies_of_all_nodes_end_and_leave_the_cluster_alone() {
    let mut cluster = Cluster::with_groups(1);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let mut copies: Vec<Node> = cluster.nodes.iter().map(copy_of).collect();
    cluster.nodes.iter_mut().for_each(Node::start);
    copies.iter_mut().for_each(Node::spawn);
    for (copy, original) in copies.iter_mut().zip(&cluster.nodes) {
        demand_end_as_twin(copy, &original.address());
    }
    cluster.succeeds(&["health", "--wait"]);
    assert!(cluster.nodes.iter().all(|it| !it.log().contains("M204")));
    cluster.finish();
}

/// The directory that was moved is down when the old one returns, so only the count tells them apart.
#[test]
fn the_directory_that_a_node_was_moved_from_never_returns() {
    let mut cluster = Cluster::with_groups(1);
    let number = cluster.nodes[0].number().to_string();
    cluster.nodes[0].stop();
    let mut moved = copy_of(&cluster.nodes[0]);
    moved.start();
    cluster.succeeds(&["node", "move", &number, &moved.address()]);
    cluster.succeeds(&["health", "--wait"]);
    moved.kill();
    cluster.nodes[0].spawn();
    demand_end_as_twin(&mut cluster.nodes[0], "node move");
    moved.start();
    cluster.nodes[0] = moved;
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

#[test]
fn a_move_names_the_node_that_would_still_form_a_quorum_with_the_old_directory() {
    let mut cluster = Cluster::with_groups(1);
    let (number, away) = (
        cluster.nodes[0].number().to_string(),
        cluster.nodes[2].address(),
    );
    cluster.nodes[0].stop();
    cluster.nodes[2].stop();
    let mut moved = copy_of(&cluster.nodes[0]);
    moved.start();
    let words = ["node", "move", &number, &moved.address()];
    let unfinished = cluster.operator(&words);
    assert_eq!(unfinished.status.code(), Some(10), "{unfinished:?}");
    assert!(
        String::from_utf8_lossy(&unfinished.stderr).contains(&away),
        "{unfinished:?}"
    );
    cluster.nodes[2].start();
    cluster.succeeds(&words);
}

/// The copy is older than a keyspace, of which each node has the only replica of one group.
#[test]
fn a_move_does_not_shut_out_the_only_copy_of_a_group() {
    let mut cluster = Cluster::with_groups(1);
    let number = cluster.nodes[0].number().to_string();
    cluster.nodes[0].stop();
    let mut moved = copy_of(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "alone",
        "--machine",
        "map",
        "--groups",
        "3",
        "--replicas",
        "1",
    ]);
    cluster.nodes[0].stop();
    moved.start();
    for options in [&["--dry-run"][..], &[]] {
        let refused =
            cluster.operator(&[&["node", "move", &number, &moved.address()], options].concat());
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(
            said.contains("M372") && said.contains("of keyspace alone"),
            "{refused:?}"
        );
    }
    moved.kill();
    cluster.nodes[0].start();
    let leaders = [2, 3, 4].map(|it| cluster.leader(GroupId::new(it)));
    assert!(leaders.contains(&0), "{leaders:?}");
}

/// As after a copy that was interrupted. Nothing on it is older: it has no replicas at all.
#[test]
fn a_move_to_a_copy_without_its_log_is_refused() {
    let mut cluster = Cluster::with_groups(1);
    let number = cluster.nodes[0].number().to_string();
    cluster.succeeds(&[
        "keyspace",
        "create",
        "alone",
        "--machine",
        "map",
        "--groups",
        "3",
        "--replicas",
        "1",
    ]);
    cluster.nodes[0].stop();
    let mut moved = copy_of(&cluster.nodes[0]);
    segments(&moved).for_each(|it| std::fs::remove_file(it).unwrap());
    moved.start();
    let refused = cluster.operator(&["node", "move", &number, &moved.address()]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        said.contains("M372") && said.contains("of keyspace alone"),
        "{refused:?}"
    );
}

/// Nobody can tell whether the only replica of a group has all its writes.
#[test]
fn the_preview_of_a_move_names_the_groups_that_only_the_copy_vouches_for() {
    let mut cluster = Cluster::with_groups(1);
    let number = cluster.nodes[0].number().to_string();
    cluster.succeeds(&[
        "keyspace",
        "create",
        "alone",
        "--machine",
        "map",
        "--groups",
        "3",
        "--replicas",
        "1",
    ]);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[0].stop();
    let mut moved = copy_of(&cluster.nodes[0]);
    moved.start();
    let preview = cluster.operator(&["node", "move", &number, &moved.address(), "--dry-run"]);
    let said = String::from_utf8_lossy(&preview.stderr);
    assert!(
        preview.status.success()
            && said.contains("since it was copied")
            && said.contains("of keyspace alone"),
        "{preview:?}"
    );
}
