//! A cluster that has grown to four nodes, with a queue, a `kv` with leases, kept entries and grants; and its backup.
//!
//! ```text
//!   three nodes ──> filled ──> the fourth joins, and gets replicas ──> backup ──> one more write each ──> killed
//! ```
//!
//! The backup makes checkpoints. So most of the state is in those and in kept entries, and the last writes are in logs.

use crate::directories::{GROWN, Written, formats, verify};
use crate::harness::{Cluster, Version, text};
use crate::notes::{self, Erase, Notes, Read, Write};
use crate::packed;
use crate::programs::{KEYSPACES_OF_WORKERS, create_keyspaces, demand_workers};
use crate::recorded::Recorded;
use margay_client::QueryLevel::Linearizable;
use margay_client::sync::Client;
use margay_resources::kv::{self, At, Keys, Kv, Range, Step, Txn};
use margay_resources::queue::Queues;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Log time stands still while a cluster is down, so nothing of this length ends in a test.
const HOUR: Duration = Duration::from_secs(3_600);
const LEASE_ID: i64 = 77;
const BACKUP: &str = "backup";
const GRANTS: [[&str; 3]; 2] = [["billing", "write", "store"], ["ops", "admin", "*"]];

/// What the cluster has left.
pub(crate) struct Grown {
    directories: Written,
    /// Packed.
    backup: Vec<u8>,
}

fn client_of(cluster: &Cluster) -> Client {
    let client = Client::connect(&cluster.endpoints().join(",")).unwrap();
    client.within(Duration::from_secs(60))
}

fn note(number: u64, text: &str) -> Write {
    let text = text.to_owned();
    Write { number, text }
}

fn fill(client: &Client) {
    let store = client.session::<Kv>("store").unwrap();
    let mut grant = kv::Grant::new(HOUR.as_secs());
    grant.id = LEASE_ID;
    store.call(&grant).unwrap().unwrap();
    let mut leased = kv::Put::new(b"leased", b"alive");
    leased.lease = Some(LEASE_ID);
    let puts = [Txn::put(b"plain", b"old"), Txn::put(b"plain", b"new")];
    for txn in puts.into_iter().chain([Step::Put(leased).into()]) {
        store.call(&txn).unwrap().unwrap();
    }

    let jobs = client.keyspace::<Queues>("work").unwrap().queue("jobs");
    let items = ["done", "put off", "waiting"].map(str::as_bytes);
    jobs.push_all(items, Duration::ZERO).unwrap();
    let mut taker = jobs.taker();
    let taken = taker.take(2, HOUR, Duration::ZERO).unwrap().unwrap();
    let receipts: Vec<_> = taken.receipts().collect();
    jobs.acknowledge([receipts[0]]).unwrap();
    jobs.give_back([receipts[1]], HOUR).unwrap();

    let notes = client.session::<Notes>("notes").unwrap();
    for (number, text) in [(1, "replaced"), (1, "kept"), (2, "erased")] {
        notes.call(&note(number, text)).unwrap();
    }
    assert!(notes.call(&Erase(2)).unwrap());
}

fn write_after_the_backup(client: &Client) {
    let store = client.session::<Kv>("store").unwrap();
    store.call(&Txn::put(b"late", b"late")).unwrap().unwrap();
    let jobs = client.keyspace::<Queues>("work").unwrap().queue("jobs");
    jobs.push(b"late").unwrap();
    let notes = client.session::<Notes>("notes").unwrap();
    notes.call(&note(3, "late")).unwrap();
}

/// `late` is the value of the writes after the backup, if they must be there.
fn demand_state(client: &Client, late: Option<&str>) {
    let store = client.session::<Kv>("store").unwrap();
    let find = |key: &str, at| {
        let mut range = Range::new(Keys::One(key.as_bytes()));
        range.at = at;
        let answer = store.ask(&range, Linearizable).unwrap();
        let page = answer.value().unwrap().unwrap();
        let pair = page.pairs.first()?;
        let value = String::from_utf8(pair.value.to_vec()).unwrap();
        Some((value, pair.created, pair.lease))
    };
    let (value, created, _) = find("plain", At::Now).unwrap();
    assert_eq!(value, "new");
    // A restore compacts the history.
    if late.is_some() {
        assert_eq!(find("plain", At::Revision(created)).unwrap().0, "old");
    }
    assert_eq!(find("late", At::Now).map(|it| it.0).as_deref(), late);
    assert_eq!(find("leased", At::Now).unwrap().2, LEASE_ID);
    store.call(&kv::Revoke(LEASE_ID)).unwrap().unwrap();
    assert_eq!(find("leased", At::Now), None);

    let jobs = client.keyspace::<Queues>("work").unwrap().queue("jobs");
    assert_eq!(jobs.summary().unwrap().unwrap().delayed, 1);
    let mut taker = jobs.taker();
    let taken = taker.take(9, HOUR, Duration::ZERO).unwrap().unwrap();
    let items: Vec<&[u8]> = taken.items.iter().map(|it| &it.bytes[..]).collect();
    let expected = ["waiting"].into_iter().chain(late).map(str::as_bytes);
    assert_eq!(items, expected.collect::<Vec<_>>());

    let notes = client.session::<Notes>("notes").unwrap();
    for (number, text) in [(1, Some("kept")), (2, None), (3, late)] {
        let answer = notes.ask(&Read(number), Linearizable).unwrap();
        assert_eq!(answer.value().unwrap().as_deref(), text);
    }
    let written = notes.ask(&notes::Written, Linearizable).unwrap();
    assert_eq!(written.value().unwrap(), 3 + u64::from(late.is_some()));
}

impl Grown {
    /// Lets servers and the command line of this version write everything.
    pub(crate) fn make(version: Version) -> Self {
        let mut cluster = GROWN.cluster();
        let mut fourth = cluster.nodes.pop().unwrap();
        for node in cluster.nodes.iter_mut().chain([&mut fourth]) {
            node.format(version);
            node.start(version);
        }
        let nodes = cluster.endpoints().join(",");
        cluster.succeeds(version, &["bootstrap", "--name", "old", "--nodes", &nodes]);
        create_keyspaces(version, &cluster, &KEYSPACES_OF_WORKERS);
        for grant in GRANTS {
            cluster.succeeds(version, &[&["access", "grant"][..], &grant].concat());
        }
        let client = client_of(&cluster);
        fill(&client);
        cluster.succeeds(version, &["node", "join", &fourth.address()]);
        cluster.nodes.push(fourth);
        for (keyspace, ..) in &KEYSPACES_OF_WORKERS[..3] {
            let group = cluster.groups_of(keyspace)[0].number().to_string();
            cluster.succeeds(
                version,
                &["group", "move", &group, "--from", "1", "--to", "4"],
            );
        }
        cluster.demand_health(version);
        let to = cluster.directory().join(BACKUP);
        cluster.succeeds(version, &["backup", "create", "--to", text(&to)]);
        write_after_the_backup(&client);
        client.close().unwrap();
        cluster.demand_agreement();
        Self {
            backup: packed::pack(cluster.directory(), &[BACKUP]),
            directories: Written::left_by(cluster, &Recorded::default()),
        }
    }

    fn read(folder: &Path) -> Self {
        Self {
            directories: Written::read(folder, GROWN.name),
            backup: fs::read(folder.join("grown.backup")).unwrap(),
        }
    }

    pub(crate) fn keep(&self, folder: &Path) {
        self.directories.keep(folder, GROWN.name);
        fs::write(folder.join("grown.backup"), &self.backup).unwrap();
    }

    /// Opens the directories with servers of this version.
    pub(crate) fn demand_directories(&self, version: Version) {
        let mut cluster = GROWN.open(version, &self.directories);
        let listed = cluster.succeeds(version, &["access", "list"]);
        for grant in GRANTS {
            let is_it = |line: &str| line.split_whitespace().take(3).eq(grant);
            assert!(listed.lines().any(is_it), "{listed}");
        }
        // Without the second node, each quorum of the moved groups needs the one that joined.
        cluster.nodes[1].stop();
        demand_state(&client_of(&cluster), Some("late"));
        cluster.nodes[1].start(version);
        cluster.demand_health(version);
        demand_workers(version, &cluster);
        cluster.demand_agreement();
        cluster.nodes.iter_mut().for_each(|node| node.stop());
        verify(&cluster, version);
    }

    /// Restores the backup into a new node of this version.
    pub(crate) fn demand_backup(&self, version: Version) {
        let mut cluster = Cluster::existing(&[], 1);
        let node = cluster.add_node(version);
        cluster.succeeds(version, &["bootstrap", "--name", "new", "--nodes", &node]);
        packed::unpack(&self.backup, cluster.directory());
        let from = cluster.directory().join(BACKUP);
        cluster.succeeds(version, &["backup", "verify", text(&from)]);
        let mut restore = vec!["restore", "--from", text(&from), "--above", "0"];
        // The backups of 0.1.0 are not of one moment.
        let manifest = std::fs::read_to_string(from.join("manifest.json")).unwrap();
        if !manifest.contains(r#""one_moment": true"#) {
            restore.push("--any-moment");
        }
        cluster.succeeds(version, &restore);
        cluster.demand_health(version);
        demand_state(&client_of(&cluster), None);
    }
}

#[test]
fn a_cluster_that_grew_under_a_release_opens_whole() {
    for format in &formats()[3..] {
        Grown::read(format).demand_directories(Version::Today);
    }
}

#[test]
fn the_backup_of_a_release_restores_whole() {
    for format in &formats()[3..] {
        Grown::read(format).demand_backup(Version::Today);
    }
}
