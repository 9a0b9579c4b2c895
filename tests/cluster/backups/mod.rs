//! `backup` and `restore` with real processes: under load, with killed nodes and commands, and with bad input.

mod interrupted;
mod parallel;
mod routine;
mod stopped_nodes;

use crate::harness::{
    Cluster, Load, Shape, Verb, after, bytes_below, eventually, margay, name_spaces, replica, text,
};
use margay_client::operator::{self, Deadline, Line};
use margay_engine::limits::BACKUP_PINS_MAX;
use margay_types::{GroupId, Random};
use margay_wire::admin::backup::{BackupAction, BackupStep};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

/// A backup in the first format: see `tests/released/README.md`.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/backup-1");

fn formed(nodes: usize) -> Cluster {
    let cluster = Cluster::blank(nodes);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "new",
        "--nodes",
        &cluster.endpoints().join(","),
    ]);
    cluster
}

fn json(cluster: &Cluster, words: &[&str]) -> Value {
    serde_json::from_str(&cluster.succeeds(&[words, &["-o", "json"]].concat())).expect("it is JSON")
}

#[track_caller]
fn demand(output: &Output, exit: i32, words: &[&str]) {
    let printed =
        String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(exit), "{printed}");
    assert!(
        words.iter().all(|it| printed.contains(it)),
        "{words:?} in {printed}"
    );
}

fn run(words: &[&str]) -> Output {
    margay(words).output().expect("it was built")
}

/// Creates a keyspace with a key `large`, whose value cannot be compressed, and returns that.
fn with_large_value(cluster: &Cluster, keyspace: &str) -> Vec<u8> {
    let (mut random, file) = (Random::new(1), cluster.directory().join("value"));
    let value: Vec<u8> = (0..7_500)
        .flat_map(|_| random.next_number().to_le_bytes())
        .collect();
    fs::write(&file, &value).expect("it is ours");
    cluster.succeeds(&["keyspace", "create", keyspace, "--machine", "map"]);
    for key in ["large", "1", "2", "3", "4", "5", "6", "7", "8", "9"] {
        cluster.succeeds(&["kv", "put", keyspace, key, "--file", text(&file)]);
    }
    value
}

fn large_value(cluster: &Cluster, keyspace: &str) -> Vec<u8> {
    cluster.operator(&["kv", "get", keyspace, "large"]).stdout
}

fn await_file(path: &Path) {
    eventually("a file", || path.metadata());
}

fn copy_of_released(cluster: &Cluster, name: &str) -> PathBuf {
    let copy = cluster.directory().join(name);
    fs::create_dir(&copy).expect("it is ours");
    for file in fs::read_dir(RELEASED)
        .expect("it is kept")
        .map(|it| it.expect("it is kept"))
    {
        fs::copy(file.path(), copy.join(file.file_name())).expect("it is ours");
    }
    copy
}

fn change(file: &Path, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).expect("it is there");
    edit(&mut bytes);
    fs::write(file, bytes).expect("it is ours");
}

/// Changes a manifest as a program would that knows the format.
fn rewrite_manifest(backup: &Path, edit: impl FnOnce(&mut Value)) {
    change(&backup.join("manifest.json"), |bytes| {
        let mut manifest = serde_json::from_slice(bytes).expect("it is JSON");
        edit(&mut manifest);
        *bytes = manifest.to_string().into_bytes();
        let line = format!("{:032x}  manifest.json\n", xxh3_128(bytes));
        fs::write(backup.join("manifest.xxh128"), line).expect("it is ours");
    });
}

#[test]
fn a_backup_under_load_with_a_killed_leader_restores_to_a_state_that_the_log_had() {
    let mut cluster = Cluster::with_groups(1);
    // Its name comes first, so the load has another leader or another quorum when its own turn comes.
    let value = with_large_value(&cluster, "a");
    let (bench, slow) = (GroupId::new(1), GroupId::new(2));
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(margay_wire::admin::CHAIN_SAMPLE_STEP);
    let before = replica(&cluster.nodes[cluster.leader(bench)], bench)
        .expect("it answers")
        .commit;
    let to = cluster.directory().join("backup");
    let mut backup = Verb::start(
        &cluster,
        &["backup", "create", "--to", text(&to), "--rate", "256KiB"],
    );
    await_file(&to.with_extension("partial").join("group-2.state.zst"));
    let killed = cluster.leader(slow);
    cluster.nodes[killed].kill();
    let chain = |cluster: &Cluster, group| {
        let address = cluster.nodes[cluster.leader(group)].address();
        operator::chain(&address, group, Duration::from_secs(10))
            .expect("it answers")
            .samples
    };
    // A replica keeps only its newest samples, and on a fast host the load replaces them all within two seconds.
    let mut had = Vec::new();
    eventually("the end of the backup", || {
        let ended = backup.ended();
        had.extend(chain(&cluster, bench));
        ended.ok_or("it runs")
    });
    backup.demand_exit(0);
    load.advance(10);
    load.finish();

    let saved = json(&cluster, &["backup", "verify", text(&to)]);
    let index = saved["keyspaces"][1]["groups"][0]["index"]
        .as_u64()
        .expect("a number");
    assert!(index > before.number(), "{saved}");
    cluster.nodes[killed].start();
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "bench",
        "--as",
        "bench-2",
    ]);
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "a",
        "--as",
        "a-2",
    ]);
    assert_eq!(large_value(&cluster, "a-2"), value);
    // The effect chain is a hash over all that was applied.
    let restored = chain(&cluster, GroupId::new(3));
    let last = restored
        .iter()
        .rfind(|it| it.index.number() <= index)
        .expect("it has samples");
    assert!(had.contains(last), "{last:?} in {had:?}");
    cluster.demand_agreement(GroupId::new(3));
}

#[test]
fn the_released_backup_is_restored_with_its_locks_free_and_its_items_back() {
    let cluster = formed(1);
    demand(
        &run(&["backup", "verify", RELEASED]),
        0,
        &["is verified", "3 keyspaces"],
    );
    cluster.succeeds(&[
        "restore",
        "--from",
        RELEASED,
        "--above",
        "0",
        "--any-moment",
    ]);
    for (key, value) in [("a", "one"), ("b", "two"), ("c", "three"), ("d", "four")] {
        assert_eq!(cluster.succeeds(&["kv", "get", "kv", key]), value);
    }
    let version = |key| {
        json(&cluster, &["kv", "get", "kv", key])["version"]
            .as_u64()
            .expect("a number")
    };
    cluster.succeeds(&["kv", "put", "kv", "e", "five"]);
    assert!(version("a") < 100 && margay_machine::era_of(version("e")) > 16);
    // Its holder had a session of ten minutes, and the first item was leased for as long.
    let mut lock = Verb::start(
        &cluster,
        &[
            "lock",
            "nightly",
            "--",
            "sh",
            "-c",
            "echo fence $MARGAY_FENCE",
        ],
    );
    assert!(margay_machine::era_of(lock.says("fence ").parse().expect("a number")) > 16);
    lock.demand_exit(0);
    let taken = cluster.succeeds(&["queue", "take", "jobs", "--count", "3", "--wait", "30s"]);
    let mut items: Vec<&str> = taken.lines().collect();
    items.sort_unstable();
    assert_eq!(items, ["first", "second", "third"]);
    demand(
        &cluster.operator(&["restore", "--from", RELEASED]),
        5,
        &["restored from this backup already"],
    );
}

#[test]
fn a_bad_backup_is_named_and_nothing_is_created() {
    let cluster = formed(1);
    let refuse = |backup: &Path, exit, words: &[&str]| {
        demand(&run(&["backup", "verify", text(backup)]), exit, words);
        demand(
            &cluster.operator(&["restore", "--from", text(backup)]),
            exit,
            words,
        );
    };
    for file in [
        "manifest.json",
        "manifest.xxh128",
        "group-2.state.zst",
        "group-4.kept.zst",
    ] {
        let copy = copy_of_released(&cluster, file);
        change(&copy.join(file), |bytes| bytes[20] ^= 1);
        refuse(&copy, 10, &["M181", file]);
        change(&copy.join(file), |bytes| bytes.truncate(20));
        refuse(&copy, 10, &["M181", file]);
        fs::remove_file(copy.join(file)).expect("it is ours");
        refuse(&copy, 10, &["M181", file]);
    }
    let newer = copy_of_released(&cluster, "newer");
    rewrite_manifest(&newer, |manifest| manifest["format"] = 2.into());
    refuse(&newer, 5, &["M182", "format 2"]);

    let foreign = copy_of_released(&cluster, "foreign");
    rewrite_manifest(&foreign, |manifest| {
        let file = &mut manifest["keyspaces"][1]["groups"][0]["state"];
        change(
            &foreign.join(file["name"].as_str().expect("a name")),
            |bytes| {
                let mut state = zstd::decode_all(&bytes[..]).expect("it is whole");
                let name = state
                    .windows(4)
                    .position(|it| it == b"lock")
                    .expect("it names its machine");
                state[name] = b'r';
                *bytes = zstd::encode_all(&state[..], 0).expect("it is in memory");
                (file["bytes"], file["hash"]) = (
                    bytes.len().into(),
                    format!("{:032x}", xxh3_128(bytes)).into(),
                );
            },
        );
    });
    demand(
        &cluster.operator(&["restore", "--from", text(&foreign)]),
        5,
        &["M182", "machine `rock`"],
    );
    demand(
        &cluster.operator(&["restore", "--from", RELEASED, "--keyspace", "x"]),
        5,
        &["M182", "kv"],
    );
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "map"]);
    demand(
        &cluster.operator(&["restore", "--from", RELEASED]),
        5,
        &["queues", "exists", "--as"],
    );
    assert_eq!(
        json(&cluster, &["keyspace", "list"])["keyspaces"]
            .as_array()
            .map(Vec::len),
        Some(1)
    );
}

/// The file agrees with the manifest, as it does when the state was damaged before the command wrote it.
#[test]
fn a_state_that_the_node_did_not_have_is_neither_verified_nor_restored() {
    let cluster = formed(1);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "kv", "ada", "balance=1000"]);
    let to = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&to)]);
    rewrite_manifest(&to, |manifest| {
        let file = &mut manifest["keyspaces"][0]["groups"][0]["state"];
        change(&to.join("group-1.state.zst"), |bytes| {
            let mut state = zstd::decode_all(&bytes[..]).expect("it is whole");
            let at = state.windows(5).position(|it| it == b"=1000");
            state[at.expect("it has the value") + 1] = b'9';
            *bytes = zstd::encode_all(&state[..], 0).expect("it is in memory");
            (file["bytes"], file["hash"]) = (
                bytes.len().into(),
                format!("{:032x}", xxh3_128(bytes)).into(),
            );
        });
    });
    let words = ["M181", "not the state that the node had"];
    demand(&run(&["backup", "verify", text(&to)]), 10, &words);
    let restore = [
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "kv",
        "--as",
        "copy",
    ];
    demand(&cluster.operator(&restore), 10, &words);
}

/// Takes all pins of the node but one.
fn take_pins(cluster: &Cluster) {
    // Pins end by themselves. One after the other, the first would be gone on a busy host before the last is made.
    let address = cluster.nodes[0].address();
    let pin_some = &|first| {
        let mut line = Line::to(address.clone());
        for run in (first..BACKUP_PINS_MAX as u64).step_by(16) {
            let pin = BackupStep::new(GroupId::new(1), run, BackupAction::Pin);
            let answer = line.ask(&pin, Deadline::after(Duration::from_secs(30)));
            assert!(
                answer
                    .as_ref()
                    .err()
                    .is_none_or(|it| it.refusal().is_some()),
                "{answer:?}"
            );
        }
    };
    std::thread::scope(|scope| {
        for first in 1..=16 {
            scope.spawn(move || pin_some(first));
        }
    });
}

#[test]
fn groups_that_are_saved_one_by_one_are_kept_but_are_no_success() {
    let cluster = formed(1);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "kv",
        "--machine",
        "map",
        "--groups",
        "2",
    ]);
    let folder = cluster.directory().join("backups");
    fs::create_dir(&folder).expect("it is ours");
    let [first, second] = ["20200101T000000Z", "20200102T000000Z"].map(|it| folder.join(it));
    let demanded =
        |to: &Path| cluster.operator(&["backup", "create", "--one-moment", "--to", text(to)]);
    demand(&demanded(&first), 0, &["all groups are of one moment"]);
    for file in fs::read_dir(&first).expect("it was made") {
        let metadata = file.and_then(|it| it.metadata()).expect("it is ours");
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    }

    take_pins(&cluster);
    demand(&demanded(&second), 4, &["M187", "can pin 1"]);
    assert!(!second.exists());
    take_pins(&cluster);
    let accepted = ["backup", "create", "--any-moment", "--to", text(&second)];
    let saved = json(&cluster, &accepted);
    assert_eq!(saved["one_moment"], false);
    assert!(
        saved["keyspaces"][0]["groups"][1]["state_hash"].is_string(),
        "{saved}"
    );
    demand(
        &run(&["backup", "verify", text(&second)]),
        0,
        &["saved one by one", "can pin 1"],
    );
    demand_restore_needs_any_moment(&cluster, &second);
    take_pins(&cluster);
    let pruning = cluster.operator(&["backup", "create", "--to", text(&folder), "--keep", "1"]);
    demand(
        &pruning,
        10,
        &["M188", "is verified", "newest of one moment"],
    );
    assert!(first.exists() && !second.exists());
    assert_eq!(fs::read_dir(&folder).expect("it is ours").count(), 2);
}

fn demand_restore_needs_any_moment(cluster: &Cluster, backup: &Path) {
    let restore = [
        "restore",
        "--from",
        text(backup),
        "--keyspace",
        "kv",
        "--as",
        "copy",
    ];
    demand(&cluster.operator(&restore), 5, &["M182", "--any-moment"]);
    cluster.succeeds(&[&restore[..], &["--any-moment"]].concat());
}

#[test]
fn another_clusters_backup_is_restored_only_above_a_number_or_after_the_hour() {
    let restore = ["restore", "--from", RELEASED, "--keyspace", "queues"];
    let fence_after_restore = |cluster: &Cluster, above: &str| {
        let restore = ["restore", "--from", RELEASED, "--keyspace", "locks"];
        cluster.succeeds(&[&restore[..], &["--above", above]].concat());
        let again = cluster.operator(&restore);
        demand(&again, 5, &["restored from this backup already"]);
        let job = ["lock", "job", "--", "sh", "-c", "echo fence $MARGAY_FENCE"];
        let fence = Verb::start(cluster, &job).says("fence ");
        fence.parse::<u64>().expect("a number")
    };
    let (second, third) = (formed(1), formed(1));
    let words = ["M186", "--above 0", "--above N", "--above now"];
    demand(&second.operator(&restore), 5, &words);
    let first_fence = fence_after_restore(&second, "0");
    let next_fence = fence_after_restore(&third, &first_fence.to_string());
    assert!(first_fence < next_fence && next_fence < 1 << 53);

    // The command must still be waiting when it is interrupted.
    eventually("an hour that lasts", || {
        let second_of_hour = margay_tls::unix_seconds() % 3_600;
        (second_of_hour < 3_585).ok_or(second_of_hour)
    });
    let mut by_clock = Verb::start(&third, &[&restore[..], &["--above", "now"]].concat());
    let offered = by_clock.says("in this hour, --above ");
    by_clock.signal(Signal::INT);
    by_clock.demand_exit(5);
    assert!(!third.has_keyspace("queues"));
    let offered = offered.split(' ').next().expect("a number");
    assert!(offered.parse::<u64>().expect("a number") > 1 << 53);
    third.succeeds(&[&restore[..], &["--above", offered]].concat());
}

/// The two nodes that were given up still have a quorum, and come first among the endpoints.
#[test]
fn a_backup_and_a_restore_go_to_the_recovered_history() {
    let mut cluster = Cluster::with_groups(1);
    cluster.demand_agreement(GroupId::SYSTEM);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes[2].start();
    cluster.succeeds(&["recover", "apply", "--all", "--lost", "1,2", "--yes"]);
    cluster.nodes[2].kill();
    cluster.nodes[2].change_port();
    cluster.nodes.iter_mut().for_each(|node| node.start());
    let to = cluster.directory().join("backup");
    let saved = json(&cluster, &["backup", "create", "--to", text(&to)]);
    let history = &saved["keyspaces"][0]["groups"][0]["history"];
    assert_eq!(history.as_array().map(Vec::len), Some(1), "{saved}");
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "bench",
        "--as",
        "copy",
    ]);
    let list = run(&[
        "keyspace",
        "list",
        "-e",
        &cluster.nodes[2].address(),
        "--timeout",
        "30s",
    ]);
    demand(&list, 0, &["copy"]);
}
