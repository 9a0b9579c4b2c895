//! Data directories that older versions have written open whole, and their sessions go on.
//!
//! ```text
//!   format-N/one.files      packed        ──> a temporary folder ──> today's server ──┐
//!   format-N/one.recorded   what was asked and answered ──────────── asked again ─────┴──> the same answers
//! ```
//!
//! Clients find nodes by the addresses that a cluster was formed with, so those clusters keep their addresses: some of
//! loopback that nobody else uses.

use crate::conversation::{Conversation, ask};
use crate::harness::{Cluster, KEYSPACES, Load, Shape, Version, eventually, text};
use crate::programs::{demand_clients, demand_short_client};
use crate::recorded::{Exchange, Recorded};
use crate::{packed, workload};
use margay::storage::manifest::FILE_NAMES;
use margay_types::{ClientId, GroupId, Index};
use std::fs;
use std::path::{Path, PathBuf};

/// Commands that must be answered after each change: the cluster goes on.
pub(crate) const COMMANDS: u64 = 200;

/// A cluster whose files are kept.
pub(crate) struct Kept {
    pub(crate) name: &'static str,
    addresses: &'static [&'static str],
    shards: usize,
}

/// One node with two shards. On one of them all groups have checkpoints.
pub(crate) const ONE: Kept = Kept {
    name: "one",
    addresses: &["127.64.1.1:17400"],
    shards: 2,
};

/// Three nodes that were killed. None of their groups has a checkpoint.
pub(crate) const THREE: Kept = Kept {
    name: "three",
    addresses: &["127.64.3.1:17400", "127.64.3.2:17400", "127.64.3.3:17400"],
    shards: 1,
};

/// As [`ONE`], with events that were not received and timers that have not fired: see `pending`.
pub(crate) const PENDING: Kept = Kept {
    name: "pending",
    addresses: &["127.64.1.2:17400"],
    shards: 2,
};

/// Four nodes that were killed, of which the last one joined: see `grown`.
pub(crate) const GROWN: Kept = Kept {
    name: "grown",
    addresses: &[
        "127.64.4.1:17400",
        "127.64.4.2:17400",
        "127.64.4.3:17400",
        "127.64.4.4:17400",
    ],
    shards: 1,
};

/// One node that an etcd door and a gateway have written to: see `doors`.
pub(crate) const DOORS: Kept = Kept {
    name: "doors",
    addresses: &["127.64.1.3:17400"],
    shards: 1,
};

/// One node whose leases have a grace: see `grace`.
pub(crate) const GRACE: Kept = Kept {
    name: "grace",
    addresses: &["127.64.1.4:17400"],
    shards: 1,
};

/// The groups with checkpoints are those of the second shard.
fn has_checkpoint(group: GroupId) -> bool {
    group.number() % 2 == 1
}

/// What a cluster left: its files, packed, and what it was asked.
pub(crate) struct Written {
    files: Vec<u8>,
    recorded: String,
}

impl Kept {
    /// Nodes of one shard each.
    pub(crate) const fn new(name: &'static str, addresses: &'static [&'static str]) -> Self {
        Self {
            name,
            addresses,
            shards: 1,
        }
    }

    /// A cluster that has the files, upgraded where they need that. It does not run.
    pub(crate) fn unpack(&self, written: &Written) -> Cluster {
        let cluster = self.unpack_unchanged(written);
        cluster
            .nodes
            .iter()
            .for_each(|it| drop(it.upgrade_directory()));
        cluster
    }

    pub(crate) fn unpack_unchanged(&self, written: &Written) -> Cluster {
        let cluster = self.cluster();
        packed::unpack(&written.files, cluster.directory());
        cluster
    }

    pub(crate) fn cluster(&self) -> Cluster {
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        Cluster::existing(&addresses, self.shards)
    }

    /// Fills a cluster that runs, and tells what it was asked.
    pub(crate) fn fill(&self, cluster: &Cluster) -> Recorded {
        let mut conversations = Vec::new();
        for keyspace in &KEYSPACES {
            for group in cluster.groups_of(keyspace.name) {
                for _ in 0..2 {
                    let number = u8::try_from(conversations.len() + 1).expect("few");
                    let client = ClientId::new([number; 16]);
                    let opened = Conversation::open(cluster, client, group);
                    conversations.push((keyspace.machine, opened));
                }
            }
        }
        let go_on = |conversations: &mut [(&str, Conversation)]| {
            for (machine, conversation) in conversations {
                let commands = workload::commands(machine);
                commands.into_iter().for_each(|it| conversation.run(it));
            }
        };
        go_on(&mut conversations);
        if self.shards > 1 {
            write_until_there_are_checkpoints(cluster);
            go_on(&mut conversations);
        }
        let mut recorded = Recorded::default();
        for (machine, conversation) in conversations {
            let session = conversation.session;
            let group = session.group;
            let is_first = recorded.sessions.last().is_none_or(|it| it.group != group);
            recorded.sessions.push(session);
            for operation in workload::queries(machine).into_iter().filter(|_| is_first) {
                let answer = ask(cluster, group, &operation);
                let (operation, payload) = operation;
                let exchange = Exchange {
                    operation,
                    payload,
                    answer,
                };
                recorded.queries.push((group, exchange));
            }
        }
        recorded
    }

    /// Makes the files: one version forms the cluster, and one writes.
    pub(crate) fn make(&self, founder: Version, writer: Version) -> Written {
        let cluster = self.form(founder, writer);
        let recorded = self.fill(&cluster);
        Written::left_by(cluster, &recorded)
    }

    /// A new cluster that one version has formed, and one runs.
    pub(crate) fn form(&self, founder: Version, writer: Version) -> Cluster {
        let mut cluster = self.cluster();
        cluster.start_new(founder);
        if writer != founder {
            cluster.nodes.iter_mut().for_each(|node| {
                node.stop();
                node.start(writer);
            });
            cluster.demand_health(writer);
        }
        cluster
    }

    /// A cluster of this version that runs on the files.
    pub(crate) fn open(&self, version: Version, written: &Written) -> Cluster {
        let mut cluster = self.unpack(written);
        verify(&cluster, version);
        cluster
            .nodes
            .iter_mut()
            .for_each(|node| node.start(version));
        cluster.demand_health(version);
        cluster
    }

    /// Opens the files with a server of this version, and demands everything that was recorded.
    pub(crate) fn demand(&self, version: Version, written: &Written) {
        let (recorded, mut cluster) = (written.recorded(), self.open(version, written));
        cluster.succeeds(version, &["status"]);
        demand_answers(&cluster, &recorded);
        demand_sessions(&cluster, &recorded);
        demand_answers(&cluster, &recorded);
        cluster.demand_agreement();
        demand_clients(version, &cluster);
        cluster.nodes.iter_mut().for_each(|node| node.stop());
        verify(&cluster, version);
    }
}

/// Demands that the directories are intact. The nodes must not run.
pub(crate) fn verify(cluster: &Cluster, version: Version) {
    for node in &cluster.nodes {
        cluster.succeeds(version, &["inspect", "verify", "--data", text(node.data())]);
    }
}

impl Written {
    /// Stops a single node in good order, or kills all of a larger cluster, and takes their files.
    pub(crate) fn left_by(mut cluster: Cluster, recorded: &Recorded) -> Self {
        let is_one = cluster.nodes.len() == 1;
        for node in &mut cluster.nodes {
            if is_one { node.stop() } else { node.kill() }
        }
        Self::of(&cluster, recorded)
    }

    /// Takes the files of nodes that do not run.
    pub(crate) fn of(cluster: &Cluster, recorded: &Recorded) -> Self {
        let folders = ["n1", "n2", "n3", "n4"];
        Self {
            files: packed::pack(cluster.directory(), &folders[..cluster.nodes.len()]),
            recorded: recorded.text(),
        }
    }

    /// What the cluster was asked.
    pub(crate) fn recorded(&self) -> Recorded {
        Recorded::parse(&self.recorded)
    }

    /// Reads both from a folder.
    pub(crate) fn read(folder: &Path, name: &str) -> Self {
        let path = |ending| folder.join(format!("{name}.{ending}"));
        Self {
            files: fs::read(path("files")).expect("it is there"),
            recorded: fs::read_to_string(path("recorded")).expect("it is there"),
        }
    }

    /// Writes both into a folder.
    pub(crate) fn keep(&self, folder: &Path, name: &str) {
        let path = |ending| folder.join(format!("{name}.{ending}"));
        fs::write(path("files"), &self.files).expect("it is writable");
        fs::write(path("recorded"), &self.recorded).expect("it is writable");
    }
}

/// The folders of the kept files, oldest first.
pub(crate) fn formats() -> [PathBuf; 7] {
    [
        "format-1",
        "format-2",
        "format-3",
        "format-8",
        "format-9",
        "format-10",
        "format-11",
    ]
    .map(|name| Path::new(env!("CARGO_MANIFEST_DIR")).join(name))
}

/// Writes to the first group until its shard has no room for old entries, so that all of its groups make checkpoints.
pub(crate) fn write_until_there_are_checkpoints(cluster: &Cluster) {
    let node = &cluster.nodes[0];
    let client = ClientId::new([u8::MAX; 16]);
    let mut conversation = Conversation::open(cluster, client, cluster.groups_of("map")[0]);
    eventually("checkpoints of all groups of a shard", || {
        conversation.run(workload::filler());
        let replicas = node.replicas()?;
        let mut missing = replicas
            .iter()
            .filter(|replica| has_checkpoint(replica.group) && replica.checkpoint == Index::ZERO);
        missing
            .next()
            .map_or(Ok(()), |replica| Err(replica.group.to_string()))
    });
    conversation.run(workload::without_filler());
}

/// The state of every machine is what it was.
pub(crate) fn demand_answers(cluster: &Cluster, recorded: &Recorded) {
    for (group, query) in &recorded.queries {
        let operation = (query.operation, query.payload.clone());
        let answer = ask(cluster, *group, &operation);
        assert_eq!(answer, query.answer, "{group} answers {query:?}");
    }
}

/// Every session goes on, and every command that is sent again gets its first output.
pub(crate) fn demand_sessions(cluster: &Cluster, recorded: &Recorded) {
    for session in &recorded.sessions {
        let mut conversation = Conversation::resume(cluster, session);
        let issued = session.commands.len() as u64;
        assert_eq!(conversation.next(), issued + 1, "{session:?}");
        for (number, command) in (1..).zip(&session.commands) {
            let output = conversation.send(number, command.operation, &command.payload);
            assert_eq!(output, command.answer, "{number} of {session:?}");
        }
    }
}

#[test]
fn a_node_of_each_format_opens_whole() {
    for format in formats() {
        ONE.demand(Version::Today, &Written::read(&format, ONE.name));
    }
}

#[test]
fn a_cluster_of_each_format_that_was_killed_opens_whole() {
    for format in formats() {
        THREE.demand(Version::Today, &Written::read(&format, THREE.name));
    }
}

/// Nodes of the version that wrote the files would stop at the command. It is refused whether the group comes from a
/// checkpoint or from its birth.
#[test]
fn a_command_that_came_later_waits_until_the_cluster_is_raised() {
    for (format, kept) in formats()[..2]
        .iter()
        .flat_map(|it| [(it, ONE), (it, THREE)])
    {
        let cluster = kept.open(Version::Today, &Written::read(format, kept.name));
        let succeeds = |words: &[&str]| cluster.succeeds(Version::Today, words);
        // Keyspaces can be created meanwhile, and begin with the version that all nodes have.
        succeeds(&["keyspace", "create", "new", "--machine", "map"]);
        let delete = ["map", "new"].map(|keyspace| {
            let put = succeeds(&["kv", "put", keyspace, "late", "value"]);
            let version = put.split(' ').nth(1).expect("`version N (new key)`");
            let delete = ["kv", "delete", keyspace, "late", "--if-version", version];
            let refused = cluster.demand_refusal(Version::Today, &delete);
            assert!(refused.contains(" upgrade status"), "{refused}");
            assert_eq!(succeeds(&["kv", "get", keyspace, "late"]), "value");
            delete.map(ToOwned::to_owned)
        });
        succeeds(&["upgrade", "finalize", "--yes"]);
        for words in delete {
            succeeds(&words.each_ref().map(String::as_str));
        }
        cluster.demand_agreement();
    }
}

/// The formats in all manifests of a cluster. A server refuses a directory by them.
pub(crate) fn manifest_formats(cluster: &Cluster) -> Vec<u16> {
    let folders = cluster.nodes.iter().map(|node| node.data());
    let folders = folders.flat_map(|data| [data.to_owned(), data.join("log-0")]);
    let copies = folders.flat_map(|folder| FILE_NAMES.map(|name| folder.join(name)));
    let format = |copy| {
        let bytes = fs::read(copy).expect("each folder has both copies");
        u16::from_le_bytes([bytes[12], bytes[13]])
    };
    copies.map(format).collect()
}

#[test]
fn an_old_directory_is_refused_unchanged_until_it_is_upgraded() {
    for format in formats() {
        let mut cluster = ONE.unpack_unchanged(&Written::read(&format, ONE.name));
        let is_old = manifest_formats(&cluster)[0] < 11;
        if is_old {
            let before = packed::pack(cluster.directory(), &["n1"]);
            cluster.nodes[0].demand_refusal(Version::Today);
            let said = cluster.nodes[0].log();
            assert!(
                said.contains("M149") && said.contains("upgrade directory --data"),
                "{said}"
            );
            assert!(before == packed::pack(cluster.directory(), &["n1"]));
        }
        assert_eq!(
            cluster.nodes[0].upgrade_directory().starts_with("upgraded"),
            is_old
        );
        assert!(
            cluster.nodes[0]
                .upgrade_directory()
                .contains("needs no upgrade")
        );
        assert_eq!(manifest_formats(&cluster)[..2], [11; 2]);
    }
}

/// The groups elect leaders and raise themselves within the first second or two.
#[test]
fn old_clusters_open_whole_if_nodes_are_killed_while_they_upgrade() {
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut random = margay_types::Random::new(seed);
    for format in &formats()[..4] {
        let written = Written::read(format, THREE.name);
        let mut cluster = THREE.unpack(&written);
        cluster.nodes.iter_mut().for_each(|it| it.spawn());
        for _ in 0..6 {
            std::thread::sleep(std::time::Duration::from_millis(random.below(700)));
            let is_killed = [0; 3].map(|_| random.chance(1, 2));
            for (node, _) in cluster.nodes.iter_mut().zip(is_killed).filter(|it| it.1) {
                node.kill();
                node.spawn();
            }
        }
        cluster.demand_health(Version::Today);
        let recorded = written.recorded();
        demand_answers(&cluster, &recorded);
        demand_sessions(&cluster, &recorded);
        cluster.demand_agreement();
    }
}

/// A node can go back to 0.1.3, which reads format 11, until the cluster is finalized.
#[test]
fn a_cluster_of_the_first_release_is_finalized_under_load() {
    let today = Version::Today;
    let cluster = THREE.open(today, &Written::read(&formats()[0], THREE.name));
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(COMMANDS);
    assert!(manifest_formats(&cluster).iter().all(|it| *it <= 11));
    let finalize = ["upgrade", "finalize", "--yes"];
    cluster.succeeds(today, &finalize);
    let again = cluster.succeeds(today, &finalize);
    assert!(again.contains("nothing to raise"), "{again}");
    load.advance(COMMANDS);
    load.finish();
    demand_clients(today, &cluster);
    demand_short_client(today, &cluster);
    cluster.demand_agreement();
    let formats = manifest_formats(&cluster);
    assert!(formats.chunks(4).all(|node| node[0] == 12), "{formats:?}");
}

#[test]
fn files_that_are_made_today_open_whole() {
    let written = ONE.make(Version::Today, Version::Today);
    ONE.demand(Version::Today, &written);
    // The folder of a new format is made in this way.
    if let Some(folder) = std::env::var_os("MARGAY_TODAY_KEPT_IN") {
        written.keep(Path::new(&folder), ONE.name);
        THREE
            .make(Version::Today, Version::Today)
            .keep(Path::new(&folder), THREE.name);
    }
}
