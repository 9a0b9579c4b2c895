//! A node with users of an etcd door, altered options and idempotency keys of a gateway; and its backup as a stream.
//!
//! ```text
//!   a user, a limit, a key ──> backup ──> another user, limit and key ──> stopped
//! ```
//!
//! The backup makes checkpoints. So the first three are in those, and the others in the log. Real proxies write and
//! ask, because they choose how passwords and keys are hashed.

use crate::directories::{DOORS, Written, formats, verify};
use crate::harness::{Cluster, Proxy, Version, demand_done};
use crate::programs::{KEYSPACES_OF_TALLY, create_keyspaces};
use crate::recorded::Recorded;
use margay_client::QueryLevel;
use margay_client::sync::Client;
use margay_resources::kv::{Attendance, Kv};
use std::fs::{self, File};
use std::path::Path;

/// The keys `own` and `any`, in base64.
const OWN_KEY: &str = r#"{"key": "b3du"}"#;
const OTHER_KEY: &str = r#"{"key": "YW55"}"#;

/// What is written before the backup, or after it.
struct Round {
    /// A user, its password, and an idempotency key.
    name: &'static str,
    sum_max: u32,
    /// The sum after the key's command, which adds 1.
    sum: u32,
}

const EARLY: Round = Round {
    name: "early",
    sum_max: 20,
    sum: 1,
};
const LATE: Round = Round {
    name: "late",
    sum_max: 30,
    sum: 2,
};

struct Proxies {
    door: Proxy,
    gateway: Proxy,
}

impl Proxies {
    fn start(version: Version, cluster: &Cluster) -> Self {
        Self {
            door: Proxy::start(version, cluster, &["etcd", "--keyspace", "store"]),
            gateway: Proxy::start(version, cluster, &["gateway"]),
        }
    }

    fn auth(&self, login: &str, path: &str, body: &str) -> String {
        self.door
            .post(&format!("/v3/auth/{path}"), login, body, 200)
    }

    fn add_user(&self, login: &str, name: &str, role: &str) {
        self.auth(login, "user/add", &credentials(name, name));
        let grant = format!(r#"{{"user": "{name}", "role": "{role}"}}"#);
        self.auth(login, "user/grant", &grant);
    }

    /// Returns the header with the token.
    fn log_in(&self, name: &str) -> String {
        let answer = self.auth("", "authenticate", &credentials(name, name));
        let (_, token) = answer.split_once(r#""token":""#).unwrap();
        format!("Authorization: {}\r\n", token.split_once('"').unwrap().0)
    }

    fn demand_user(&self, name: &str) {
        let wrong = credentials(name, "wrong");
        self.door.post("/v3/auth/authenticate", "", &wrong, 400);
        let login = self.log_in(name);
        self.door.post("/v3/kv/put", &login, OWN_KEY, 200);
        self.door.post("/v3/kv/put", &login, OTHER_KEY, 403);
    }

    fn add_once(&self, round: &Round) {
        let key = format!("Idempotency-Key: {}\r\n", round.name);
        let answer = self.gateway.post("/v1/tally/commands/Add", &key, "1", 200);
        let output = format!(r#""output":{}"#, round.sum);
        assert!(answer.contains(&output), "{answer}");
    }

    fn demand_tally(&self, round: &Round) {
        let answer = self.gateway.post("/v1/tally/queries/Sum", "", "null", 200);
        let output = format!(r#""output":[{},{}]"#, round.sum, round.sum_max);
        assert!(answer.contains(&output), "{answer}");
    }
}

fn credentials(name: &str, password: &str) -> String {
    format!(r#"{{"name": "{name}", "password": "{password}"}}"#)
}

/// Lets the programs of this version write the files `doors.*` into a folder.
pub(crate) fn make(version: Version, folder: &Path) {
    let mut cluster = DOORS.cluster();
    cluster.nodes[0].format(version);
    cluster.nodes[0].start(version);
    let node = cluster.nodes[0].address();
    cluster.succeeds(version, &["bootstrap", "--name", "old", "--nodes", &node]);
    create_keyspaces(version, &cluster, &KEYSPACES_OF_TALLY);

    let proxies = Proxies::start(version, &cluster);
    proxies.auth("", "role/add", r#"{"name": "app"}"#);
    let grant = r#"{"name": "app", "perm": {"permType": "READWRITE", "key": "b3du"}}"#;
    proxies.auth("", "role/grant", grant);
    proxies.add_user("", "root", "root");
    proxies.auth("", "enable", "{}");
    let write = |round: &Round| {
        proxies.add_user(&proxies.log_in("root"), round.name, "app");
        let limit = format!("sum_max={}", round.sum_max);
        cluster.succeeds(
            version,
            &["keyspace", "alter", "tally", "--options", &limit],
        );
        proxies.add_once(round);
    };

    write(&EARLY);
    let mut create = version.margay(&["backup", "create", "--to", "-", "-e", &node]);
    let backup = create.args(["--timeout", "30s"]).output().unwrap();
    demand_done("the backup", &backup);
    fs::write(folder.join("doors.tar"), backup.stdout).unwrap();
    write(&LATE);
    Written::left_by(cluster, &Recorded::default()).keep(folder, DOORS.name);
}

/// Opens the directory with today's server.
pub(crate) fn demand_directory(folder: &Path, proxies_of: Version) {
    let mut cluster = DOORS.open(Version::Today, &Written::read(folder, DOORS.name));
    let proxies = Proxies::start(proxies_of, &cluster);
    for round in [EARLY, LATE] {
        proxies.demand_user(round.name);
        proxies.add_once(&round);
    }
    proxies.demand_tally(&LATE);
    cluster.nodes[0].stop();
    verify(&cluster, Version::Today);
}

/// Restores the stream into a new node of today.
pub(crate) fn demand_backup(folder: &Path) {
    let today = Version::Today;
    let mut cluster = Cluster::existing(&[], 1);
    let node = cluster.add_node(today);
    cluster.succeeds(today, &["bootstrap", "--name", "new", "--nodes", &node]);
    let restore = ["restore", "--from", "-", "--above", "0"];
    for words in [&["backup", "verify", "-"][..], &restore] {
        let mut command = today.margay(words);
        command.args(["-e", &node, "--timeout", "30s"]);
        command.stdin(File::open(folder.join("doors.tar")).unwrap());
        demand_done(&words.join(" "), &command.output().unwrap());
    }
    let proxies = Proxies::start(today, &cluster);
    proxies.demand_user(EARLY.name);
    proxies.demand_tally(&EARLY);
}

#[test]
fn the_users_options_and_idempotency_keys_of_a_release_hold() {
    for format in &formats()[4..] {
        demand_directory(format, Version::Today);
    }
}

#[test]
fn the_streamed_backup_of_a_release_restores_users_and_options() {
    for format in &formats()[4..] {
        demand_backup(format);
    }
}

/// The store applies nothing between the upgrade and the grant, so its queries still report the old version.
#[test]
fn the_first_lease_after_an_upgrade_has_a_grace() {
    let today = Version::Today;
    let cluster = DOORS.open(today, &Written::read(&formats()[4], DOORS.name));
    let proxies = Proxies::start(today, &cluster);
    let login = proxies.log_in("root");
    let grant = || (proxies.door).post("/v3/lease/grant", &login, r#"{"TTL": 600}"#, 200);
    grant();
    cluster.succeeds(today, &["upgrade", "finalize", "--yes"]);
    grant();
    let client = Client::connect(&cluster.endpoints().join(",")).unwrap();
    let store = client.session::<Kv>("store").unwrap();
    let answer = store.read(&Attendance, QueryLevel::Linearizable).unwrap();
    assert!(answer.value().unwrap().unwrap().due_ns.is_some());
}
