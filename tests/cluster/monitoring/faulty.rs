//! Nodes with a machine that hangs or panics when it is told to.

use super::has;
use crate::harness::{Http, PATIENCE, eventually, is_root, margay, pass, take_turn};
use margay::testing::Cluster;
use margay_client::sync::Client;
use margay_machine::{Apply, Commit, Context, Machine, Never, Residual, operations};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

margay::testing::server!(
    margay::Server::new()
        .ready_machines()
        .machine::<Faulty>("faulty")
);

/// It would add an element, and change the title, if it became markup.
const HOSTILE: &str = "</li><img src=x onerror=document.title=1><script>document.title=1</script>";

#[derive(Serialize, Deserialize)]
enum Fault {
    /// Hangs while this file exists.
    Hang(String),
    Panic(String),
}

struct Faulty;
operations! { Faulty { command 1 Fault; residual } }

impl Machine for Faulty {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self
    }
}

impl Apply<Fault> for Faulty {
    type Output = ();

    fn apply(&mut self, commit: Commit<Fault>, _: &mut Context<Self>) {
        match commit.command {
            Fault::Hang(file) => {
                while Path::new(&file).exists() {
                    pass(Duration::from_millis(20));
                }
            }
            Fault::Panic(message) => panic!("{message}"),
        }
    }
}

impl Residual for Faulty {
    type Frozen = u8;

    fn freeze(&self) -> u8 {
        0
    }

    fn restore((): (), _: u8) -> Self {
        Self
    }
}

fn cluster(nodes: u16, groups: u32) -> (Cluster, Http) {
    take_turn();
    let mut cluster = Cluster::start(nodes);
    let http = Http::of(cluster.node_mut(1));
    cluster.wait_until_healthy();
    cluster.create_keyspace("orders", "faulty", groups);
    (cluster, http)
}

/// Sends the command until the first node shows its effect. It gets no answer.
fn cause(cluster: &Cluster, fault: &Fault, is_there: impl Fn() -> bool) {
    let client = Client::connect(&cluster.endpoints()).expect("it is healthy");
    let orders = client.keyspace::<Faulty>("orders").expect("it exists");
    let session = orders.within(Duration::from_secs(1)).of("first");
    eventually("the fault", || {
        let answer = session.call(fault).map(drop);
        is_there().ok_or(answer)
    });
}

#[test]
fn all_routes_answer_while_a_shard_hangs() {
    let (cluster, http) = cluster(1, 1);
    let file = tempfile::NamedTempFile::new().expect("there is room");
    let fault = Fault::Hang(file.path().display().to_string());
    cause(&cluster, &fault, || {
        matches!(http.get("/livez"), Ok((503, _)))
    });
    for path in ["/livez", "/readyz"] {
        http.says(path, 503, "M215 a shard does not answer: shard 0 hangs");
    }
    http.says("/page/node.json", 200, "shard 0 hangs");
    let metrics = http.measures("margay_shards_hanging", |it| it == 1.0);
    assert!(metrics.contains("\nmargay_live 0") && metrics.contains("\nmargay_disk_free_bytes "));
    drop(file);
    http.says("/readyz", 200, "ready");
    http.measures("margay_apply_duration_seconds_sum", |it| it >= 2.0);
}

#[test]
fn sigterm_ends_a_node_whose_first_shard_hangs_and_nothing_is_lost() {
    let (mut cluster, http) = cluster(1, 1);
    cluster.create_keyspace("kv", "map", 1);
    cluster.margay(&["kv", "put", "kv", "key", "value"]);
    let file = tempfile::NamedTempFile::new().expect("there is room");
    let fault = Fault::Hang(file.path().display().to_string());
    cause(&cluster, &fault, || {
        matches!(http.get("/livez"), Ok((503, _)))
    });
    assert_eq!(cluster.node_mut(1).stop().code(), Some(0));
    let log = cluster.node(1).log();
    let is_told = |line: &str| line.contains("M109") && line.contains("shard 0 hangs");
    assert!(log.lines().any(is_told), "{log}");
    drop(file);
    cluster.start_node(1);
    cluster.wait_until_healthy();
    assert_eq!(cluster.margay(&["kv", "get", "kv", "key"]).trim(), "value");
}

#[test]
fn a_new_client_of_another_shard_works_with_tls_while_the_first_hangs() {
    take_turn();
    let mut cluster = Cluster::start(1);
    let folder = tempfile::tempdir().expect("there is room");
    let certs = format!("{}/certs", folder.path().display());
    for words in [
        &["init", &certs, "--cluster", "prod"][..],
        &["node", &certs, "node", "--hosts", "127.0.0.1"],
        &["client", &certs, "boss"],
    ] {
        let made = margay(&["certs"]).args(words).output();
        assert!(
            made.as_ref().is_ok_and(|it| it.status.success()),
            "{made:?}"
        );
    }
    let files = |name| {
        [
            format!("ca={certs}/ca.crt"),
            format!("cert={certs}/{name}.crt"),
            format!("key={certs}/{name}.key"),
        ]
    };
    let node = cluster.node_mut(1);
    node.wipe();
    node.set_cores("anywhere:4");
    node.add_setting("security.mode=mixed");
    node.add_setting("security.admin=boss");
    for file in files("node") {
        node.add_setting(&format!("security.{file}"));
    }
    let (http, address) = (Http::of(node), node.address());
    cluster.margay(&["bootstrap", "--name", "prod", "--nodes", &address]);
    // The groups of `kv` and `orders` are 3 and 4.
    cluster.create_keyspace("others", "map", 2);
    cluster.create_keyspace("kv", "map", 1);
    cluster.create_keyspace("orders", "faulty", 1);
    let run = |words: &[&str]| {
        let output = margay(&["-e", &address, "--cluster", "prod"])
            .args(files("boss").map(|it| format!("--tls-{it}")))
            .args(words)
            .output();
        output.expect("the binary was built")
    };
    // Nothing shows when the copies of the map have the keyspace. If the hang came too early, there is another one.
    eventually("a put beside the hang", || {
        http.says("/readyz", 200, "ready");
        pass(Duration::from_secs(1));
        let file = tempfile::NamedTempFile::new().expect("there is room");
        let hangs = || {
            http.get("/livez")
                .is_ok_and(|it| it.1.contains("shard 0 hangs"))
        };
        cause(
            &cluster,
            &Fault::Hang(file.path().display().to_string()),
            hangs,
        );
        let put = run(&["kv", "put", "kv", "key", "value"]);
        let is_warned = String::from_utf8_lossy(&put.stderr).contains("group 0 has no quorum");
        (put.status.success() && is_warned && hangs()).ok_or(put)
    });
    cluster.wait_until_healthy();
    assert_eq!(cluster.margay(&["kv", "get", "kv", "key"]).trim(), "value");
}

/// The document, after the script of the page has run for a while.
fn rendered(http: &Http) -> String {
    let profile = tempfile::tempdir().expect("there is room");
    let mut command = Command::new("timeout");
    command.args([&PATIENCE.as_secs().to_string(), "chromium", "--headless"]);
    command.args([
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-sync",
    ]);
    command.args([
        "--disable-background-networking",
        "--disable-component-update",
    ]);
    command.arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1");
    command.args(is_root().then_some("--no-sandbox"));
    command.arg(format!("--user-data-dir={}", profile.path().display()));
    command.args(["--virtual-time-budget=1000", "--dump-dom"]);
    let output = command.arg(format!("http://{}/", http.address)).output();
    let output = output.expect("it is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn the_page_shows_a_cluster_without_a_quorum_and_keeps_hostile_words_as_text() {
    if !has("chromium") {
        return;
    }
    let (mut cluster, http) = cluster(2, 30);
    let is_stopped = || {
        http.get("/page/cluster.json")
            .is_ok_and(|it| it.1.contains("onerror"))
    };
    cause(&cluster, &Fault::Panic(HOSTILE.to_owned()), is_stopped);
    cluster.kill_node(2);
    eventually("no leader", || {
        let (_, state) = http.get("/page/cluster.json")?;
        let is_lost = state.matches("\"no-quorum\"").count() == 31;
        is_lost.ok_or(state)
    });
    let page = rendered(&http);
    let remedy = margay::codes::Code::NoQuorum.explanation().remedy;
    for words in [
        "1 of 2 nodes up",
        "0 of 31 groups led",
        &cluster.node(2).address(),
        "<td>orders</td><td>faulty</td>",
        "30 no-quorum",
        "1–25 of 31",
        "M305",
        &remedy[..20],
        "Unknown: the leader of group 0",
        "<path d=\"M",
        &HOSTILE.replace('<', "&lt;").replace('>', "&gt;"),
        " problems · Margay ",
    ] {
        assert!(page.contains(words), "{words:?} is missing: {page}");
    }
    assert!(!page.contains("<img") && page.matches("<script").count() == 1);
}
