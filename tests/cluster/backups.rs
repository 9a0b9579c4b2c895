//! `backup` and `restore` with real processes: under load, with killed nodes and commands, and with bad input.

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
    let mut had = chain(&cluster, bench);
    backup.demand_exit(0);
    had.extend(chain(&cluster, bench));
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
    cluster.succeeds(&["restore", "--from", RELEASED]);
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

#[test]
fn without_pins_for_all_groups_they_are_saved_one_by_one_unless_one_moment_is_demanded() {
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
    let [first, second] = ["first", "second"].map(|name| cluster.directory().join(name));
    let demanded =
        |to: &Path| cluster.operator(&["backup", "create", "--one-moment", "--to", text(to)]);
    demand(&demanded(&first), 0, &["all groups are of one moment"]);

    let mut line = Line::to(cluster.nodes[0].address());
    for run in 1..BACKUP_PINS_MAX as u64 {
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
    demand(&demanded(&second), 4, &["M187", "can pin 1"]);
    assert!(!second.exists());
    let saved = json(&cluster, &["backup", "create", "--to", text(&second)]);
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
}

#[test]
fn a_restore_into_another_cluster_warns_unless_the_clock_or_a_number_sets_it_apart() {
    let restored = |options: &[&str]| {
        let cluster = formed(1);
        let restore = [
            &["restore", "--from", RELEASED, "--keyspace", "kv"],
            options,
        ]
        .concat();
        let output = cluster.operator(&restore);
        demand(&output, 0, &[]);
        demand(
            &cluster.operator(&restore),
            5,
            &["restored from this backup already"],
        );
        let version = json(&cluster, &["kv", "put", "kv", "e", "five"])["version"].to_string();
        let version: u64 = version.trim_matches('"').parse().expect("a number");
        (
            String::from_utf8_lossy(&output.stderr).contains("--above now"),
            margay_machine::era_of(version),
        )
    };
    let (warns, plain) = restored(&[]);
    assert!(warns && plain < 900);
    let (warns, by_clock) = restored(&["--above", "now"]);
    assert!(!warns && by_clock > 900);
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

/// The keyspace `kv` is being restored: it serves nobody, and holds up no other command.
fn demand_closed(cluster: &Cluster) {
    eventually("its groups are left out of the sessions", || {
        let listed = cluster.operator(&["session", "list"]);
        let said = String::from_utf8_lossy(&listed.stderr).into_owned();
        (listed.status.success() && said.contains("M185"))
            .then_some(())
            .ok_or(said)
    });
    let other = cluster.directory().join("other");
    let all = ["backup", "create", "--to", text(&other)];
    demand(
        &cluster.operator(&[&all[..], &["--keyspace", "kv"]].concat()),
        4,
        &["M183", "being restored"],
    );
    demand(
        &cluster.operator(&all),
        0,
        &["left out: keyspace kv: it is being restored"],
    );
    demand(
        &cluster.operator_within(&["kv", "get", "kv", "large"], "1s"),
        4,
        &[],
    );
}

#[test]
fn an_interrupted_command_leaves_nothing_or_what_the_same_command_takes_up() {
    let mut cluster = formed(1);
    let value = with_large_value(&cluster, "kv");
    let to = cluster.directory().join("backup");
    let (create, partial) = (
        ["backup", "create", "--to", text(&to)],
        to.with_extension("partial"),
    );
    for signal in [Signal::INT, Signal::KILL] {
        let backup = Verb::start(&cluster, &[&create[..], &["--rate", "64KiB"]].concat());
        await_file(&partial.join("group-1.state.zst"));
        demand(&cluster.operator(&create), 3, &["M180", "another backup"]);
        backup.signal(signal);
        assert!(!backup.wait().success() && !to.exists());
        assert_eq!(partial.exists(), signal == Signal::KILL);
    }
    demand(
        &run(&["backup", "verify", text(&partial)]),
        10,
        &["not finished"],
    );
    cluster.succeeds(&create);
    assert!(!partial.exists());
    demand(&cluster.operator(&create), 3, &["M180", "exists"]);

    let put = json(&cluster, &["kv", "put", "kv", "late", "x", "--print-token"]);
    cluster.succeeds(&["keyspace", "delete", "kv", "--yes"]);
    let restore = ["restore", "--from", text(&to)];
    let mut slow = Verb::start(&cluster, &[&restore[..], &["--rate", "64KiB"]].concat());
    let await_reason = |cluster: &Cluster| {
        eventually("health says it", || {
            let health =
                String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
            health.contains("M185").then_some(()).ok_or(health)
        });
    };
    await_reason(&cluster);
    slow.signal(Signal::INT);
    slow.demand_exit(6);
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    await_reason(&cluster);
    demand_closed(&cluster);
    for other in [["--above", "9000000000000000"], ["--replicas", "2"]] {
        let refused = cluster.operator(&[&restore[..], &other].concat());
        demand(&refused, 5, &[other[0], "delete it first"]);
    }
    cluster.succeeds(&restore);
    assert_eq!(large_value(&cluster, "kv"), value);
    let token = put["token"].as_str().expect("it was asked for");
    let stale = cluster.operator(&["kv", "get", "kv", "large", "--at-least", token]);
    demand(&stale, 5, &["token", "was deleted"]);
    assert!(
        json(&cluster, &["kv", "put", "kv", "late", "y"])["version"].as_u64()
            > put["version"].as_u64()
    );
}

#[test]
fn a_restore_whose_keyspace_was_deleted_does_not_advise_to_delete_its_namesake() {
    let cluster = formed(1);
    with_large_value(&cluster, "kv");
    let to = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&to)]);
    let delete = ["keyspace", "delete", "kv", "--yes"];
    cluster.succeeds(&delete);
    let mut slow = Verb::start(
        &cluster,
        &["restore", "--from", text(&to), "--rate", "64KiB"],
    );
    eventually("the keyspace is created", || {
        let health = String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
        health.contains("M185").then_some(()).ok_or(health)
    });
    slow.signal(Signal::STOP);
    cluster.succeeds(&delete);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    // Otherwise it waits for its groups until the timeout.
    slow.signal(Signal::INT);
    slow.signal(Signal::CONT);
    slow.demand_exit(5);
    let said = slow.printed();
    assert!(
        said.contains("it was deleted") && !said.contains("keyspace delete"),
        "{said}"
    );
}

#[test]
fn only_what_a_killed_backup_has_left_is_taken_over() {
    let cluster = formed(1);
    let create = |name: &str| {
        cluster.operator(&[
            "backup",
            "create",
            "--to",
            text(&cluster.directory().join(name)),
        ])
    };
    demand(&create("new.partial"), 3, &["M180", "unfinished"]);
    let whole = copy_of_released(&cluster, "whole.partial");
    let before = bytes_below(&whole);
    demand(&create("whole"), 3, &["M180", "whole backup"]);
    symlink(&whole, cluster.directory().join("link.partial")).expect("it is ours");
    demand(&create("link"), 3, &["M180", "is a link"]);
    assert_eq!(bytes_below(&whole), before);

    let left = cluster.directory().join("left.partial");
    fs::create_dir(&left).expect("it is ours");
    fs::set_permissions(&left, fs::Permissions::from_mode(0o755)).expect("it is ours");
    let (foreign, own) = (
        left.join("group-mine.state.zst"),
        left.join("group-9.state.zst"),
    );
    fs::write(&foreign, "x").expect("it is ours");
    demand(&create("left"), 3, &["M180", "no backup wrote"]);
    fs::rename(foreign, own).expect("it has stayed");
    demand(&create("left"), 0, &[]);
    let named = left.with_extension("").metadata().expect("it was made");
    assert_eq!(named.permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_file_that_goes_meanwhile_fails_a_backup_and_a_deleted_keyspace_is_left_out() {
    let cluster = formed(1);
    cluster.succeeds(&["keyspace", "create", "a", "--machine", "map"]);
    with_large_value(&cluster, "b");
    cluster.succeeds(&["keyspace", "create", "c", "--machine", "map"]);
    let to = cluster.directory().join("backup");
    let partial = to.with_extension("partial");
    let held_at_b = || {
        let backup = Verb::start(
            &cluster,
            &["backup", "create", "--to", text(&to), "--rate", "128KiB"],
        );
        await_file(&partial.join("group-2.state.zst"));
        backup.signal(Signal::STOP);
        backup
    };
    let mut backup = held_at_b();
    fs::remove_file(partial.join("group-1.state.zst")).expect("it is ours");
    backup.signal(Signal::CONT);
    backup.demand_exit(3);
    assert!(!to.exists());

    let mut backup = held_at_b();
    cluster.succeeds(&["keyspace", "delete", "c", "--yes"]);
    backup.signal(Signal::CONT);
    backup.demand_exit(0);
    demand(
        &run(&["backup", "verify", text(&to)]),
        0,
        &["2 keyspaces", "left out: keyspace c: it was deleted"],
    );
}

#[test]
fn a_target_that_fills_up_is_named_and_emptied() {
    let Some(mut words) = name_spaces(&["--mount"]) else {
        return;
    };
    let cluster = formed(1);
    with_large_value(&cluster, "kv");
    let small = cluster.directory().join("small");
    fs::create_dir(&small).expect("it is ours");
    words.extend(after(
        "mount -t tmpfs -o size=16k none \"$0\"",
        text(&small),
    ));
    let script = "\"$0\" backup create --to \"$1/backup\" -e \"$2\" --timeout 30s; \
        exit=$?; echo \"left: [$(ls \"$1\")]\"; exit $exit";
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).args([
        "sh",
        "-c",
        script,
        env!("CARGO_BIN_EXE_margay"),
        text(&small),
        &cluster.endpoints()[0],
    ]);
    demand(
        &command.output().expect("it was tried"),
        3,
        &["M180", "No space left", "left: []"],
    );
}

#[test]
fn the_backups_of_stopped_nodes_add_up_and_have_the_end_of_their_logs() {
    let mut old = formed(2);
    old.succeeds(&[
        "keyspace",
        "create",
        "kv",
        "--machine",
        "map",
        "--groups",
        "2",
        "--spread",
        "--replicas",
        "1",
    ]);
    old.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    old.succeeds(&["queue", "push", "jobs", "below"]);
    // This takes a checkpoint.
    old.succeeds(&[
        "backup",
        "create",
        "--to",
        text(&old.directory().join("live")),
    ]);
    old.succeeds(&["queue", "push", "jobs", "above"]);
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        old.succeeds(&["kv", "put", "kv", key, key]);
    }
    let backups = ["one", "two"].map(|name| old.directory().join(name));
    for (node, to) in old.nodes.iter_mut().zip(&backups) {
        let data = node.data().to_owned();
        let create = ["backup", "create", "--data", text(&data), "--to", text(to)];
        demand(&run(&create), 20, &["M110"]);
        node.kill();
        let before = bytes_below(&data);
        demand(
            &run(&create),
            0,
            &["1 of 2", "stopped node", "may never have been committed"],
        );
        assert_eq!(bytes_below(&data), before);
    }
    let ([one, two], node) = (backups.each_ref().map(|it| text(it)), &mut old.nodes[0]);
    node.wipe();
    node.start();
    old.nodes.truncate(1);
    old.succeeds(&["bootstrap", "--name", "new", "--nodes", &old.endpoints()[0]]);
    demand(
        &old.operator(&["restore", "--from", one]),
        5,
        &["M182", "lacks some of its groups"],
    );
    old.succeeds(&["restore", "--from", one, "--from", two]);
    for key in keys {
        assert_eq!(old.succeeds(&["kv", "get", "kv", key]), key);
    }
    assert_eq!(
        old.succeeds(&["queue", "take", "jobs", "--count", "2"]),
        "below\nabove\n"
    );
    let half = ["restore", "--from", one, "--keyspace", "kv", "--as", "half"];
    let half = old.operator(&[&half[..], &["--empty-if-missing"]].concat());
    demand(&half, 0, &["warning: keyspace half", "began empty"]);
    let is_there = |key: &&&str| old.operator(&["kv", "get", "half", key]).status.success();
    assert!((1..keys.len()).contains(&keys.iter().filter(is_there).count()));
}

/// The first log has group 0, and so all that the node knew about its keyspaces.
#[test]
fn a_damaged_node_is_saved_as_far_as_it_can_be_read() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let form =
        |it: &Cluster| it.succeeds(&["bootstrap", "--name", "prod", "--nodes", &it.endpoints()[0]]);
    form(&cluster);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    for value in ["intact", "to be damaged", "behind it", "last"] {
        cluster.succeeds(&["kv", "put", "kv", "key", value]);
    }
    assert!(cluster.nodes[0].stop().success());
    let (data, to) = (
        cluster.nodes[0].data().to_owned(),
        cluster.directory().join("backup"),
    );
    for copy in ["manifest.a", "manifest.b"] {
        change(&data.join("log-0").join(copy), |bytes| bytes.fill(7));
    }
    for file in fs::read_dir(data.join("log-1")).expect("it is ours") {
        change(&file.expect("it is ours").path(), |bytes| {
            let head = &bytes[..bytes.len().min(1 << 20)];
            if let Some(at) = head.windows(13).position(|it| it == b"to be damaged") {
                bytes[at] ^= 1;
            }
        });
    }
    let saved = run(&["backup", "create", "--data", text(&data), "--to", text(&to)]);
    demand(
        &saved,
        0,
        &["log 0", "does not know it", "is damaged", "are not saved"],
    );
    cluster.nodes[0].wipe();
    cluster.nodes[0].start();
    form(&cluster);
    demand(
        &cluster.operator(&["restore", "--from", text(&to)]),
        5,
        &["M182", "--keys"],
    );
    cluster.succeeds(&["restore", "--from", text(&to), "--keys", "first-group"]);
    assert_eq!(cluster.succeeds(&["kv", "get", "kv", "key"]), "intact");
}
