//! `margay::testing`, as the tests of an application use it: it serves, it tells what is wrong, and nothing is left.

#[path = "cluster/harness/host.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod host;
#[path = "cluster/sandbox.rs"]
mod sandbox;
#[path = "cluster/harness/skips.rs"]
mod skips;
#[path = "cluster/harness/waiting.rs"]
#[allow(dead_code, reason = "other tests need more of it")]
mod waiting;

use margay::testing::{Cluster, Node, Process};
use margay_client::QueryLevel;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::sync::Client;
use margay_wire::admin::Formation;
use std::io::Read;
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;
use waiting::eventually;

margay::testing::server!(margay::Server::new().ready_machines());

/// Says to a test that it is run by another one.
const CALLED: &str = "CALLED_BY_A_TEST";

/// The folder in which the nodes live.
fn folder(cluster: &Cluster) -> PathBuf {
    let folder = cluster.node(1).data().parent();
    folder.expect("it lies in a folder").to_owned()
}

fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the build folder is writable")
}

/// A cluster of three nodes whose keyspace `orders` has one key.
fn with_an_order() -> Cluster {
    let cluster = Cluster::start(3);
    cluster.create_keyspace("orders", "map", 1);
    cluster.margay(&["kv", "put", "orders", "first", "sent"]);
    cluster
}

/// The third node is a member with all data: without the first, nothing could be answered otherwise.
fn demand_third_member(cluster: &mut Cluster) {
    cluster.wait_until_healthy();
    cluster.kill_node(1);
    assert_eq!(cluster.margay(&["kv", "get", "orders", "first"]), "sent");
}

fn is_blank(node: &Node) -> bool {
    node.status().expect("it answers").formation == Formation::Blank
}

fn demand_nothing_left(endpoints: &str) {
    for endpoint in endpoints.split(',') {
        eventually("the end of a node", || match TcpStream::connect(endpoint) {
            Ok(_) => Err("it listens"),
            Err(_) => Ok(()),
        });
    }
}

/// A run of this program that does one of its tests.
fn this_program(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("it is known"));
    command
        .args([test, "--exact"])
        .env(CALLED, "yes")
        .stdin(Stdio::null());
    command
}

fn is_called() -> bool {
    std::env::var_os(CALLED).is_some()
}

fn demand_told(failed: &Output, words: &[&str]) {
    let told = String::from_utf8_lossy(&failed.stdout);
    assert!(!failed.status.success(), "it passed: {told}");
    for word in words {
        assert!(told.contains(word), "{word:?} is missing: {told}");
    }
}

#[test]
fn what_was_written_outlives_the_leader_and_a_stop_of_each_node() {
    let mut cluster = Cluster::start(3);
    cluster.create_keyspace("orders", "map", 1);
    let client = Client::connect(&cluster.endpoints()).expect("the cluster is healthy");
    let orders = client.keyspace::<Map>("orders").expect("it was created");
    let order = orders.within(Duration::from_secs(30)).of("first");
    let (key, value) = (b"first", b"sent");
    let put = order.call(&Put { key, value }).expect("it is applied");
    put.expect("there is room");

    let leader = cluster.leader("orders");
    cluster.kill_node(leader);
    let found = order
        .ask(&Get { key }, QueryLevel::Linearizable)
        .expect("others lead");
    let found = found.value().expect("it is whole").map(|it| it.value);
    assert_eq!(found, Some(&value[..]));
    assert_ne!(cluster.leader("orders"), leader);

    cluster.start_node(leader);
    cluster.wait_until_healthy();
    for number in 1..=3 {
        cluster.stop_node(number);
        cluster.start_node(number);
        cluster.wait_until_healthy();
    }
    assert!(
        cluster
            .margay(&["keyspace", "list"])
            .starts_with("KEYSPACE")
    );
    assert!(
        cluster
            .margay(&["node", "list"])
            .contains(&cluster.endpoints()[..15])
    );
}

#[test]
fn a_paused_node_answers_nothing_until_it_is_resumed_or_stopped() {
    let mut cluster = with_an_order();
    let leader = cluster.leader("orders");
    let life = cluster.node(leader).status().expect("it answers").boot_id;
    cluster.node(leader).pause();
    assert_ne!(cluster.leader("orders"), leader);
    assert!(cluster.node(leader).is_running() && cluster.node(leader).status().is_err());
    cluster.node(leader).resume();
    cluster.wait_until_healthy();
    assert_eq!(cluster.node(leader).status().map(|it| it.boot_id), Ok(life));
    cluster.node(leader).pause();
    cluster.stop_node(leader);
    assert!(!cluster.node(leader).is_running());
    assert!(cluster.log(leader).contains("listening"));
}

#[test]
fn a_wiped_node_is_blank_and_takes_its_own_place_at_a_new_address() {
    let mut cluster = with_an_order();
    let third = cluster.node_mut(3);
    let old = third.address();
    third.wipe();
    third.change_port();
    third.start();
    assert!(is_blank(third));
    let new = third.address();
    demand_nothing_left(&old);
    assert!(cluster.endpoints().ends_with(&new));
    cluster.margay(&["node", "replace", "3", &new]);
    demand_third_member(&mut cluster);
}

#[test]
fn a_node_that_was_added_is_blank_until_it_replaces_a_member() {
    let mut cluster = with_an_order();
    assert_eq!(cluster.add_node(), 4);
    assert!(is_blank(cluster.node(4)));
    cluster.wait_until_healthy();
    let lost = cluster.node(3).number();
    cluster.kill_node(3);
    cluster.margay(&["node", "replace", "3", &cluster.node(4).address()]);
    assert_eq!(cluster.node(4).number(), lost);
    demand_third_member(&mut cluster);
}

#[test]
fn more_nodes_can_be_added_than_can_found_a_cluster() {
    let mut cluster = Cluster::start(1);
    for number in 2..=9 {
        assert_eq!(cluster.add_node(), number);
    }
    assert_eq!(cluster.endpoints().split(',').count(), 9);
    assert!((2..=9).all(|number| is_blank(cluster.node(number))));
    cluster.wait_until_healthy();
}

#[test]
fn one_node_of_a_cluster_runs_another_binary() {
    let mut cluster = with_an_order();
    let program = |node: &Node| std::fs::read_link(format!("/proc/{}/exe", node.process().id()));
    let binary = Path::new(env!("CARGO_BIN_EXE_margay"));
    cluster.stop_node(3);
    cluster.node_mut(3).set_binary(binary);
    cluster.start_node(3);
    assert_eq!(program(cluster.node(3)).ok(), binary.canonicalize().ok());
    assert_eq!(program(cluster.node(2)).ok(), std::env::current_exe().ok());
    demand_third_member(&mut cluster);
}

#[test]
fn a_node_by_itself_runs_with_its_cores_settings_and_wrapper() {
    let directory = directory();
    let mut node = Node::new(env!("CARGO_BIN_EXE_margay"), directory.path().join("n1"));
    node.format();
    node.set_cores("anywhere:2");
    node.start_through(vec!["env".to_owned(), "WRAPPED=yes".to_owned()]);
    node.start();
    assert_eq!(node.status().map(|it| it.shards.len()), Ok(2));
    let variables = std::fs::read(format!("/proc/{}/environ", node.process().id()));
    assert!(String::from_utf8_lossy(&variables.expect("it runs")).contains("WRAPPED=yes"));
    assert!(node.stop().success());
    node.add_setting("log.no_such_setting=1");
    node.spawn();
    assert_eq!(node.wait().code(), Some(3));
    assert!(node.log().contains("no_such_setting"), "{}", node.log());
}

#[test]
#[should_panic(expected = "the nodes are 1 to 1, so there is no node 0")]
fn a_node_that_is_not_there_is_named() {
    Cluster::start(1).node(0).pause();
}

#[test]
fn a_process_takes_signals_tells_how_it_ended_and_goes_with_its_owner() {
    let directory = directory();
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Process::start(command, directory.path().join("log"))
    };
    let failed = shell("echo last words >&2; exit 3");
    assert_eq!(failed.wait().code(), Some(3));
    assert_eq!(failed.log(), "last words\n");
    let [told, dropped] = ["exec sleep 600"; 2].map(shell);
    told.signal(libc::SIGTERM);
    assert_eq!(told.wait().signal(), Some(libc::SIGTERM));
    assert_eq!(dropped.ended(), None);
    let entry = PathBuf::from(format!("/proc/{}", dropped.id()));
    drop(dropped);
    assert!(!entry.exists());
}

#[test]
fn several_clusters_live_side_by_side_and_leave_nothing() {
    let clusters = [1, 2].map(|nodes| thread::spawn(move || Cluster::start(nodes)));
    // The threads that started them have ended, and the nodes go on.
    let mut clusters = clusters.map(|cluster| cluster.join().expect("it starts"));
    for cluster in &mut clusters {
        cluster.create_keyspace("own", "map", 1);
    }
    for cluster in clusters {
        let (endpoints, folder) = (cluster.endpoints(), folder(&cluster));
        assert!(folder.exists());
        drop(cluster);
        demand_nothing_left(&endpoints);
        assert!(!folder.exists());
    }
}

#[test]
fn a_test_that_fails_shows_the_logs_and_leaves_nothing() {
    if is_called() {
        let cluster = Cluster::start(1);
        println!("<{}>", cluster.endpoints());
        panic!("the application has a bug");
    }
    let test = "a_test_that_fails_shows_the_logs_and_leaves_nothing";
    let failed = this_program(test).output().expect("it runs");
    demand_told(
        &failed,
        &[
            "has a bug",
            "--- node n1 at 127.0.0.1:",
            " runs",
            "listening",
        ],
    );
    let told = String::from_utf8_lossy(&failed.stdout);
    let endpoints = told.split(['<', '>']).nth(1).expect("it said where it was");
    demand_nothing_left(endpoints);
}

#[test]
fn tests_that_are_killed_leave_nothing() {
    if is_called() {
        let cluster = Cluster::start(2);
        println!("<{}|{}>", cluster.endpoints(), folder(&cluster).display());
        thread::park();
    }
    let mut command = this_program("tests_that_are_killed_leave_nothing");
    command.arg("--nocapture").stdout(Stdio::piped());
    let mut tests = command.spawn().expect("it runs");
    let mut output = tests.stdout.take().expect("it is piped");
    let mut said = Vec::new();
    while said.last() != Some(&b'>') {
        let mut byte = [0];
        output.read_exact(&mut byte).expect("it says where it is");
        said.push(byte[0]);
    }
    tests.kill().expect("it is ours");
    tests.wait().expect("it is ours");
    let said = String::from_utf8(said).expect("it is text");
    let said = said.split(['<', '>']).nth(1).expect("it said where it was");
    let (endpoints, folder) = said.split_once('|').expect("both");
    demand_nothing_left(endpoints);
    // The next cluster removes the folder.
    drop(Cluster::start(1));
    assert!(!PathBuf::from(folder).exists());
}

#[test]
fn a_cluster_that_tests_share_ends_with_the_program() {
    static SHARED: LazyLock<Cluster> = LazyLock::new(|| Cluster::start(1));
    if is_called() {
        println!("<{}>", SHARED.endpoints());
        return;
    }
    let mut command = this_program("a_cluster_that_tests_share_ends_with_the_program");
    let passed = command.arg("--nocapture").output().expect("it runs");
    assert!(passed.status.success(), "{passed:?}");
    let told = String::from_utf8_lossy(&passed.stdout);
    demand_nothing_left(told.split(['<', '>']).nth(1).expect("it said where it was"));
}

#[test]
fn a_machine_without_io_uring_runs_clusters() {
    if is_called() {
        drop(Cluster::start(1));
        return;
    }
    let passed =
        sandbox::without_io_uring(this_program("a_machine_without_io_uring_runs_clusters"));
    assert!(passed.status.success(), "{passed:?}");
}

#[test]
fn a_folder_without_direct_io_or_fallocate_takes_clusters() {
    let test = "a_folder_without_direct_io_or_fallocate_takes_clusters";
    if is_called() {
        drop(Cluster::start(1));
        return;
    }
    let folder = tempfile::tempdir().expect("there is room");
    let folder = folder.path().to_str().expect("it is text");
    let Some(mut words) = host::name_spaces(&["--mount"]) else {
        return;
    };
    words.extend(host::after("mount -t ramfs none \"$0\"", folder));
    let plain = this_program(test);
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .arg(plain.get_program())
        .args(plain.get_args());
    let passed = command
        .env(CALLED, "yes")
        .env("TMPDIR", folder)
        .output()
        .expect("it runs");
    assert!(passed.status.success(), "{passed:?}");
}

#[test]
fn a_binary_that_is_no_server_is_told_of() {
    if is_called() {
        drop(Cluster::of("/nowhere/server", 1));
        return;
    }
    let failed = this_program("a_binary_that_is_no_server_is_told_of")
        .output()
        .expect("it runs");
    demand_told(&failed, &["/nowhere/server"]);
}

#[test]
fn a_built_server_is_named_by_its_path() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
    cluster.create_keyspace("orders", "map", 2);
}
