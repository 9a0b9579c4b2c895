//! Nodes under a cap on their memory, and limits that an operator changes.

use crate::harness::{Cluster, Http, PATIENCE, Verb, eventually, take_turn_alone, text};
use margay_client::Options;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_resources::map::{Delete, Map, Put};
use margay_types::GroupId;
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

/// Restarts all nodes, so that the kernel refuses them more than this much memory.
pub(crate) fn cap(cluster: &mut Cluster, mebibytes: u64) {
    for node in &mut cluster.nodes {
        node.kill();
        node.start_through(vec![
            "prlimit".to_owned(),
            format!("--data={}", mebibytes << 20),
        ]);
        node.start();
    }
}

/// Changes the soft limit of the running nodes.
fn change_cap(cluster: &Cluster, mebibytes: u64) {
    for node in &cluster.nodes {
        let words = [
            format!("--pid={}", node.process().id()),
            format!("--data={}:", mebibytes << 20),
        ];
        let status = Command::new("prlimit").args(words).status();
        assert!(status.is_ok_and(|it| it.success()));
    }
}

fn formed(nodes: usize) -> Cluster {
    let cluster = Cluster::blank(nodes);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "prod",
        "--nodes",
        &cluster.endpoints().join(","),
    ]);
    cluster
}

fn refusal(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.operator_within(arguments, "3s");
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn json(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&cluster.succeeds(&[arguments, &["-o", "json"]].concat()))
        .expect("the cluster does it")
}

const KEYED: &str = "Idempotency-Key: a\r\n";

/// What a gateway answers to a put into the keyspace `kv`.
fn put_at_gateway(cluster: &Cluster, headers: &str) -> String {
    let (http, body) = (Http::draw(), r#"{"key":"a","value":"b"}"#);
    let (parent, endpoints) = (
        std::process::id().to_string(),
        cluster.endpoints().join(","),
    );
    let words = [
        "--parent",
        &parent,
        "gateway",
        "--listen",
        &http.address,
        "--timeout",
        "3s",
        "-e",
        &endpoints,
    ];
    let _gateway = Verb::of(cluster, crate::harness::margay(&words));
    http.says("/health", 200, "");
    let head = format!(
        "POST /v1/kv/commands/Put HTTP/1.0\r\n{headers}Content-Length: {}",
        body.len()
    );
    http.send(&format!("{head}\r\n\r\n{body}"))
        .expect("it answers")
}

struct Filler {
    client: Client,
    session: Session<Map>,
}

impl Filler {
    fn open(cluster: &Cluster, keyspace: &str) -> Self {
        let options = Options {
            session_timeout_ms: 300_000,
            ..Options::default()
        };
        let mut client =
            Client::connect(&cluster.endpoints(), options, PATIENCE).expect("the cluster does it");
        let session = Session::open(&mut client, keyspace).expect("the cluster does it");
        Self { client, session }
    }

    fn put(&mut self, key: u32, time: Duration) -> bool {
        let put = Put {
            key: &key.to_be_bytes(),
            value: &[7; 500_000],
        };
        let mut call = self
            .session
            .submit(&mut self.client, &put)
            .expect("the cluster does it");
        call.wait(time).into_result().is_ok_and(|it| it.is_ok())
    }

    /// Returns the number of keys, when `health` says that the memory is full.
    fn fill(&mut self, cluster: &Cluster) -> u32 {
        let is_full = || {
            assert!(cluster.nodes.iter().all(|it| it.is_running()));
            String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).contains("M255")
        };
        (0..1_000)
            .find(|key| !self.put(*key, Duration::from_secs(3)) && is_full())
            .expect("the cap holds no 500 MB")
    }

    fn delete(&mut self, key: u32) {
        let delete = Delete {
            key: &key.to_be_bytes(),
        };
        self.session
            .submit(&mut self.client, &delete)
            .expect("the cluster does it")
            .wait(PATIENCE)
            .into_result()
            .expect("the cluster does it");
    }
}

#[test]
fn full_nodes_refuse_live_and_go_on_after_deletions() {
    take_turn_alone();
    let mut cluster = formed(3);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    // They get full at about their first checkpoint.
    cap(&mut cluster, 280);
    let mut filler = Filler::open(&cluster, "kv");
    let count = filler.fill(&cluster);
    let full =
        margay_client::operator::full_nodes(&cluster.endpoints(), PATIENCE).expect("they answer");
    let refused = refusal(&cluster, &["kv", "put", "kv", "a", "b"]);
    assert!(refused.contains("margay: M255"), "{refused}");
    for said in [
        refused,
        put_at_gateway(&cluster, ""),
        put_at_gateway(&cluster, KEYED),
        full[0].to_string(),
    ] {
        assert!(
            said.contains("node ") && said.contains("MiB of memory"),
            "{said}"
        );
    }
    assert!(
        refusal(
            &cluster,
            &[
                "keyspace",
                "create",
                "many",
                "--machine",
                "map",
                "--groups",
                "1000"
            ]
        )
        .contains("M373")
    );
    let shown = json(&cluster, &["keyspace", "show", "kv"]);
    assert!(
        shown["groups"][0]["state_bytes"].as_u64().unwrap() >= u64::from(count / 2) * 500_000,
        "{shown}"
    );
    assert!(
        shown["usage"][0]["memory_limit_bytes"].as_u64().unwrap() < 280 << 20,
        "{shown}"
    );

    // As if a checkpoint had taken all that was left.
    change_cap(&cluster, 250);
    std::thread::sleep(Duration::from_secs(2));

    // The session that was refused does it.
    (0..count / 2).for_each(|key| filler.delete(key));
    change_cap(&cluster, 280);
    assert!(filler.put(0, PATIENCE));
    eventually("the refused key is not used up", || {
        let said = put_at_gateway(&cluster, KEYED);
        said.contains("200 OK").ok_or(said)
    });
    assert!(cluster.nodes.iter().all(|it| it.is_running()));
    cluster.demand_agreement(GroupId::new(1));
}

#[test]
fn a_node_whose_state_does_not_fit_refuses_a_restore_starts_and_deletes() {
    take_turn_alone();
    let mut cluster = formed(1);
    for name in ["large", "small"] {
        cluster.succeeds(&["keyspace", "create", name, "--machine", "map"]);
    }
    // The node is full at 311 MiB. It takes about 250 with this state, and would take 375 with a second one.
    cap(&mut cluster, 500);
    let mut filler = Filler::open(&cluster, "large");
    (0..260).for_each(|key| assert!(filler.put(key, PATIENCE), "{key}"));
    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    let said = refusal(
        &cluster,
        &[
            "restore",
            "--from",
            text(&backup),
            "--keyspace",
            "large",
            "--as",
            "trial",
        ],
    );
    assert!(
        said.contains("M373") && said.contains("more of memory"),
        "{said}"
    );

    // The room may return while the command waits.
    let restore = ["restore", "--from", text(&backup), "--keyspace", "large"];
    let mut restore = Verb::start(&cluster, &[&restore[..], &["--as", "trial"]].concat());
    restore.says("the nodes lack room");
    cluster.succeeds(&["keyspace", "delete", "large", "--yes"]);
    restore.demand_exit(0);

    cap(&mut cluster, 210);
    cluster.succeeds(&["kv", "put", "small", "a", "b"]);
    let said = refusal(&cluster, &["health"]);
    assert!(
        said.contains("M256") && said.contains("keyspace trial"),
        "{said}"
    );
    cluster.succeeds(&["keyspace", "delete", "trial", "--yes"]);
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_limit_is_raised_and_outlives_a_restart_and_a_backup() {
    let mut cluster = formed(3);
    let create = [
        "keyspace",
        "create",
        "kv",
        "--machine",
        "map",
        "--groups",
        "2",
    ];
    cluster.succeeds(&[&create[..], &["--options", "state_bytes_max=1MiB"]].concat());
    let mut filler = Filler::open(&cluster, "kv");
    let taken = |filler: &mut Filler| (0..).take_while(|key| filler.put(*key, PATIENCE)).count();
    assert_eq!(taken(&mut filler), 2);
    assert!(
        refusal(
            &cluster,
            &["keyspace", "alter", "kv", "--options", "bytes=1"]
        )
        .contains("state_bytes_max")
    );
    for _ in 0..2 {
        cluster.succeeds(&[
            "keyspace",
            "alter",
            "kv",
            "--options",
            "state_bytes_max=2MiB",
        ]);
    }
    for node in &mut cluster.nodes {
        node.kill();
        node.start();
    }
    assert_eq!(taken(&mut filler), 4);

    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    let restore = [
        "restore",
        "--from",
        text(&backup),
        "--keyspace",
        "kv",
        "--as",
    ];
    cluster.succeeds(&[&restore[..], &["same"]].concat());
    cluster.succeeds(
        &[
            &restore[..],
            &["larger", "--options", "state_bytes_max=3MiB"],
        ]
        .concat(),
    );
    for (name, mebibytes) in [("kv", 2), ("same", 2), ("larger", 3)] {
        eventually("the options are shown", || {
            let shown = json(&cluster, &["keyspace", "show", name]);
            let is_so = shown["options"]["state_bytes_max"] == mebibytes << 20
                && shown["groups"][1]["has_other_options"] == false;
            is_so.ok_or(shown)
        });
    }
    assert_eq!(taken(&mut Filler::open(&cluster, "larger")), 6);
}

#[test]
fn a_restore_refuses_an_option_that_cannot_change_before_it_restores() {
    let cluster = formed(1);
    cluster.succeeds(&["keyspace", "create", "store", "--machine", "kv"]);
    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    let restore = [
        "restore",
        "--from",
        text(&backup),
        "--keyspace",
        "store",
        "--as",
        "trial",
    ];
    let said = refusal(
        &cluster,
        &[&restore[..], &["--options", "first_revision=7"]].concat(),
    );
    assert!(said.contains("first_revision cannot change"), "{said}");
    assert!(!cluster.has_keyspace("trial"));
}

#[test]
fn options_and_numbers_far_past_their_limits_are_refused_under_a_cap() {
    let cluster = formed(1);
    let huge = cluster.directory().join("huge");
    std::fs::File::create(&huge)
        .unwrap()
        .set_len(6 << 30)
        .unwrap();
    let create = ["keyspace", "create", "k", "--machine", "map"];
    for (words, cause) in [
        (["--groups", "4000000000"], "2048"),
        (["--options", text(&huge)], "larger than"),
    ] {
        let mut command = Command::new("prlimit");
        command.args(["--data=400000000", "--cpu=5", env!("CARGO_BIN_EXE_margay")]);
        let output = command
            .args(create)
            .args(words)
            .args(["-e", &cluster.endpoints()[0]])
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr).replace(',', "");
        assert!(
            output.status.code().is_some_and(|it| it > 0) && said.contains(cause),
            "{words:?}: {output:?}"
        );
    }
}
