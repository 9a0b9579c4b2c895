//! Peers that are known by name, and names that stop to resolve while nodes run.
//!
//! The nodes have a table of names of their own, `/etc/hosts` in a mount name space; a test writes into it.

use crate::harness::{
    Cluster, Http, Load, Node, Shape, Verb, after, demand_logged, demand_printed, eventually,
    name_spaces, pass, replica, text,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The name that all nodes have, and what it means: it resolves for the clients of a test, too.
const NAME: &str = "localhost";

/// The names that nodes can look up.
struct Names {
    hosts: PathBuf,
    order: PathBuf,
}

impl Names {
    fn new(directory: &Path) -> Self {
        let names = Self {
            hosts: directory.join("hosts"),
            order: directory.join("nsswitch"),
        };
        // Nothing but the table is asked.
        fs::write(&names.order, "hosts: files\n").expect("it is ours");
        names.resolve();
        names
    }

    fn resolve(&self) {
        fs::write(&self.hosts, format!("127.0.0.1 {NAME}\n")).expect("it is ours");
    }

    fn set(&self, table: &str) {
        fs::write(&self.hosts, table).expect("it is ours");
    }

    fn forget(&self) {
        fs::write(&self.hosts, "# nothing\n").expect("it is ours");
    }

    /// The words in front of a program that has these names and no others.
    fn words(&self) -> Option<Vec<String>> {
        let mut words = name_spaces(&["--mount"])?;
        let mounts = format!(
            "mount --bind \"$0\" /etc/hosts && mount --bind {} /etc/nsswitch.conf",
            text(&self.order)
        );
        words.extend(after(&mounts, text(&self.hosts)));
        Some(words)
    }
}

fn by_name(node: &Node) -> String {
    let address = node.address();
    let (_, port) = address.rsplit_once(':').expect("it has a port");
    format!("{NAME}:{port}")
}

/// Three nodes, formed by their names, in the order of their numbers: of two the first dials.
fn cluster_by_names() -> Option<(Cluster, Names)> {
    let mut cluster = Cluster::blank(0);
    let names = Names::new(cluster.directory());
    for name in ["n1", "n2", "n3"] {
        let mut node = cluster.stranger(name);
        node.start_through(names.words()?);
        node.start();
        cluster.nodes.push(node);
    }
    let addresses: Vec<String> = cluster.nodes.iter().map(by_name).collect();
    cluster.form(1, &addresses);
    Some((cluster, names))
}

/// Lines of a node that name a code and a place.
fn lines(node: &Node, words: [&str; 2]) -> usize {
    let printed = node.log();
    let lines = printed.lines();
    lines
        .filter(|line| words.iter().all(|word| line.contains(word)))
        .count()
}

/// Look at the lines, one for each peer and absence, and at the node that comes back: it is found where it was.
#[test]
fn a_peer_whose_name_does_not_resolve_any_more_is_told_once_and_found_where_it_was() {
    let Some((mut cluster, names)) = cluster_by_names() else {
        return;
    };
    // Two followers may not have met yet, so the third node leads until both others have heard it.
    let group = cluster.groups()[0];
    eventually("both others have reached the third node", || {
        cluster.operator(&["group", "transfer", &group.to_string(), "--to", "3"]);
        let leader = |node: &Node| replica(node, group).ok()?.leader.map(|it| it.number());
        let leaders: Vec<_> = cluster.nodes.iter().map(leader).collect();
        (leaders == [Some(3); 3]).ok_or(leaders)
    });
    let mut load = Load::start(&cluster, Shape::default());
    names.forget();
    cluster.nodes[2].kill();
    let (address, name) = (cluster.nodes[2].address(), by_name(&cluster.nodes[2]));
    for node in &cluster.nodes[..2] {
        demand_printed(node, &["M410", &name, &address]);
    }
    // It is dialed again and again meanwhile.
    pass(Duration::from_secs(4));
    load.advance(300);
    for node in &cluster.nodes[..2] {
        assert_eq!(lines(node, ["M410", &name]), 1, "{}", node.log());
    }
    cluster.nodes[2].start();
    for node in &cluster.nodes[..2] {
        demand_printed(node, &["reached again", &name]);
    }
    load.advance(300);
    load.finish();
    cluster.finish();
}

/// Look at the first node, which has to dial both others and has never reached them in this life.
#[test]
fn a_node_that_starts_without_names_says_so_and_finds_its_peers_when_they_resolve() {
    let Some((mut cluster, names)) = cluster_by_names() else {
        return;
    };
    let mut load = Load::start(&cluster, Shape::default());
    // The others must not know where it was, or they would dial it there.
    cluster.nodes.iter_mut().for_each(Node::kill);
    for other in &mut cluster.nodes[1..] {
        other.start();
    }
    load.advance(300);
    names.forget();
    for other in &cluster.nodes[1..] {
        demand_printed(other, &["M410", &by_name(&cluster.nodes[0]), "until"]);
    }
    cluster.nodes[0].start();
    for other in &cluster.nodes[1..] {
        demand_printed(&cluster.nodes[0], &["M410", &by_name(other), "until"]);
    }
    load.advance(300);
    names.resolve();
    let group = cluster.groups()[0];
    eventually("the first node hears a leader", || {
        let found = replica(&cluster.nodes[0], group)?;
        found.leader.map(|_| ()).ok_or(format!("{found:?}"))
    });
    load.advance(100);
    load.finish();
    cluster.finish();
}

/// The names of the nodes resolve only for the nodes, as those of containers do, so the endpoints act as forwarded
/// ports.
#[test]
fn commands_use_the_endpoints_of_nodes_whose_own_addresses_do_not_work_from_here() {
    let Some((cluster, _names)) = cluster_by_names() else {
        return;
    };
    let elsewhere = tempfile::tempdir_in(cluster.directory()).expect("it is ours");
    let outside = Names::new(elsewhere.path());
    outside.forget();
    let before = outside.words().expect("it worked for the nodes");
    let run = |endpoints: &[String], words: &str| {
        let mut command = Command::new(&before[0]);
        command.args(&before[1..]).arg(env!("CARGO_BIN_EXE_margay"));
        command
            .args(words.split(' '))
            .args(["-e", &endpoints.join(",")]);
        let output = command.output().expect("the binary was built");
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code(), printed)
    };
    let all = cluster.endpoints();
    for words in [
        "keyspace create kv --machine map",
        "kv put kv key value",
        "health --wait",
        "upgrade status",
    ] {
        let (code, printed) = run(&all, &format!("{words} --timeout 30s"));
        assert_eq!(code, Some(0), "{words}: {printed}");
    }
    eventually("the truth through the port of one follower", || {
        let leader = cluster.leader(margay_types::GroupId::new(2));
        let one = [all[(leader + 1) % 3].clone()];
        let (health, put) = (
            run(&one, "health"),
            run(&one, "kv put kv key value --timeout 1s"),
        );
        let is_true = health.1.contains("M148") && !health.1.contains("M305");
        let is_named = put.0 == Some(4) && put.1.contains(&by_name(&cluster.nodes[leader]));
        (is_true && is_named).ok_or((health, put))
    });
}

#[test]
fn verbs_that_name_a_new_node_wait_until_its_name_resolves() {
    let cluster = Cluster::blank(2);
    let names = Names::new(cluster.directory());
    let Some(before) = names.words() else { return };
    let [first, second] = [0, 1].map(|it| by_name(&cluster.nodes[it]));
    let endpoint = cluster.nodes[0].address();
    for words in [
        format!("bootstrap --name late --nodes {first}"),
        format!("node join {second} --dry-run -e {endpoint}"),
    ] {
        names.forget();
        let mut command = Command::new(&before[0]);
        command.args(&before[1..]).arg(env!("CARGO_BIN_EXE_margay"));
        command.args(words.split(' ')).args(["--timeout", "30s"]);
        let mut verb = Verb::of(&cluster, command);
        pass(Duration::from_millis(500));
        names.resolve();
        verb.demand_exit(0);
    }
}

fn port_of(node: &Node) -> String {
    node.address()
        .rsplit_once(':')
        .expect("it has a port")
        .1
        .to_owned()
}

#[test]
fn a_name_whose_addresses_lead_to_different_nodes_founds_nothing() {
    let mut cluster = Cluster::founders(2);
    let (names, port) = (Names::new(cluster.directory()), port_of(&cluster.nodes[0]));
    names.set("127.0.0.1 all\n127.0.0.2 all\n");
    cluster.nodes[1].set_address(&format!("127.0.0.2:{port}"));
    for node in &mut cluster.nodes {
        let Some(mut words) = names.words() else {
            return;
        };
        // Without this variable, glibc returns only the first line of the table.
        words.extend(["env", "RESOLV_MULTI=on"].map(str::to_owned));
        node.start_through(words);
        node.add_setting(&format!("cluster.nodes=all:{port}"));
        node.spawn();
    }
    for node in &cluster.nodes {
        demand_logged(node, "this name leads to different nodes");
    }
    assert!(
        cluster
            .nodes
            .iter()
            .all(|it| !it.log().contains("is formed"))
    );
}

#[test]
fn a_node_whose_own_name_resolves_to_127_0_1_1_founds_its_cluster_and_opens_its_door_and_gateway() {
    let mut cluster = Cluster::founders(1);
    let names = Names::new(cluster.directory());
    names.set("127.0.1.1 n1\n");
    let Some(words) = names.words() else {
        return;
    };
    let (node, door, gateway) = (&mut cluster.nodes[0], Http::draw(), Http::draw());
    node.start_through(words);
    node.add_setting(&format!("cluster.nodes=n1:{}", port_of(node)));
    node.add_setting(&format!("etcd.listen={}", door.address));
    node.add_setting(&format!("gateway.listen={}", gateway.address));
    node.start();
    door.says("/health", 200, r#""health":"true""#);
    gateway.says("/health", 200, "");
}
