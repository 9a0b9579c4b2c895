//! Backups and restores that work on several groups at once, and are interrupted or lose a group meanwhile.

use super::*;
use margay_client::QueryLevel;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::sync::Client;
use margay_wire::admin::backup::{RestoreAction, RestoreStage, RestoreStep};
use std::process::Stdio;

const GROUPS: u32 = 8;
/// The nodes have two shards, and the command runs two transfers for each shard.
const WORKERS: usize = 4;
/// Enough keys for each group to have more chunks than one batch of requests.
const KEYS: u64 = 240;

/// Returns a value that differs for each key, and cannot be compressed.
fn value_of(key: u64) -> Vec<u8> {
    let mut random = Random::new(key);
    (0..7_500)
        .flat_map(|_| random.next_number().to_le_bytes())
        .collect()
}

fn connect(cluster: &Cluster) -> Client {
    let client = Client::connect(&cluster.endpoints().join(",")).expect("a node answers");
    client.within(Duration::from_secs(60))
}

/// Forms a cluster of nodes with two shards, and fills the keyspace `wide`.
fn cluster_with_wide_keyspace(nodes: usize) -> Cluster {
    let cluster = Cluster::blank_with_shards(&vec![2; nodes]);
    let (endpoints, groups) = (cluster.endpoints().join(","), GROUPS.to_string());
    cluster.succeeds(&["bootstrap", "--name", "new", "--nodes", &endpoints]);
    let create = ["keyspace", "create", "wide", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--spread", "--groups", &groups]].concat());
    let client = connect(&cluster);
    let keyspace = eventually("the keyspace", || client.keyspace::<Map>("wide"));
    for number in 0..KEYS {
        let (key, value) = (number.to_string(), value_of(number));
        let put = Put {
            key: key.as_bytes(),
            value: &value,
        };
        let answer = keyspace.of(&key).call(&put).expect("the group answers");
        answer.expect("the value is stored");
    }
    client.close().expect("the session ends");
    cluster
}

fn assert_all_values(cluster: &Cluster, keyspace: &str) {
    let client = connect(cluster);
    let keyspace = eventually("the keyspace", || client.keyspace::<Map>(keyspace));
    for number in 0..KEYS {
        let key = number.to_string();
        let get = Get {
            key: key.as_bytes(),
        };
        let answer = keyspace.of(&key).ask(&get, QueryLevel::Linearizable);
        let answer = answer.expect("the group answers");
        let found = answer.value().expect("the answer decodes");
        let found = found.expect("the key was restored");
        assert!(found.value == value_of(number), "key {key} differs");
    }
}

/// Returns the number of groups that a streamed backup has in its private folder below `temporary`.
fn staged_group_count(temporary: &Path) -> usize {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    entries(temporary)
        .flat_map(|it| entries(&it.path().join("backup.partial")))
        .filter(|it| text(&it.path()).ends_with("state.zst"))
        .count()
}

/// Starts a backup into a pipe that has no active reader, and waits until each worker has begun a group. No group fits
/// into the pipe, so the backup then stands still.
fn start_blocked_backup(cluster: &Cluster, temporary: &Path) -> std::process::Child {
    let mut command = margay(&["backup", "create", "--to", "-", "--timeout", "30s"]);
    command
        .args(["-e", &cluster.endpoints().join(",")])
        .env("TMPDIR", temporary);
    let backup = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let backup = backup.expect("it was built");
    eventually("several groups are staged", || {
        let count = staged_group_count(temporary);
        (count == WORKERS).ok_or(count)
    });
    backup
}

#[test]
fn a_piped_backup_of_many_groups_survives_an_interruption_and_restarted_nodes() {
    let mut cluster = cluster_with_wide_keyspace(3);
    let temporary = cluster.directory().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let interrupted = start_blocked_backup(&cluster, &temporary);
    let process = rustix::process::Pid::from_child(&interrupted);
    rustix::process::kill_process(process, Signal::INT).unwrap();
    let output = interrupted.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("interrupted"),
        "{said}"
    );
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
    let archive = cluster.directory().join("saved.tar");
    fs::write(&archive, output.stdout).unwrap();
    demand(&run(&["backup", "verify", text(&archive)]), 10, &["M181"]);

    // The pins of the later groups are lost while the first groups are on their way into the pipe.
    let backup = start_blocked_backup(&cluster, &temporary);
    for node in &mut cluster.nodes {
        node.kill();
        node.start();
    }
    cluster.succeeds(&["health", "--wait"]);
    let output = backup.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && said.contains("all groups begin again"),
        "{said}"
    );
    fs::write(&archive, output.stdout).unwrap();
    let verified = json(&cluster, &["backup", "verify", text(&archive)]);
    assert_eq!(verified["one_moment"], true);
    let restore = ["restore", "--from", text(&archive), "--keyspace", "wide"];
    cluster.succeeds(&[&restore[..], &["--as", "copy"]].concat());
    assert_all_values(&cluster, "copy");
}

/// Waits until the single node is receiving the states of several groups of the restore of `backup`.
fn await_concurrent_uploads(cluster: &Cluster, backup: &Path) {
    let manifest = fs::read(backup.join("manifest.json")).expect("the backup is complete");
    let manifest: Value = serde_json::from_slice(&manifest).expect("the manifest is JSON");
    let saved_groups = manifest["keyspaces"][0]["groups"].as_array();
    let saved_groups = saved_groups.expect("the manifest lists the groups");
    let mut line = Line::to(cluster.endpoints()[0].clone());
    let mut is_receiving = |(saved, group): &(&Value, u32)| {
        let hash = saved["state"]["hash"].as_str().expect("a state has a hash");
        let hash = u128::from_str_radix(hash, 16).expect("the hash is hexadecimal");
        let look = RestoreStep::new(GroupId::new(*group), hash, RestoreAction::Look);
        let stage = line.ask(&look, Deadline::after(Duration::from_secs(30)));
        matches!(stage, Ok(RestoreStage::WantsChunk(1..)))
    };
    eventually("several groups are being received", || {
        let new_groups = saved_groups.iter().zip(GROUPS + 1..);
        let count = new_groups.filter(&mut is_receiving).count();
        (count > 1).ok_or(count)
    });
}

#[test]
fn a_restore_of_many_groups_is_repeated_after_a_kill_and_after_an_error_in_one_group() {
    let mut cluster = cluster_with_wide_keyspace(1);
    let to = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&to)]);
    cluster.succeeds(&["keyspace", "delete", "wide", "--yes"]);
    // The cap keeps the uploads going for a while, and makes the node refuse chunks in the middle of a batch.
    cluster.nodes[0].add_setting("disk.background_bandwidth=2MiB");
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);

    let restore = ["restore", "--from", text(&to)];
    let mut failing = Verb::start(&cluster, &restore);
    await_concurrent_uploads(&cluster, &to);
    let name = format!("group-{}.state.zst", WORKERS + 1);
    let (file, moved) = (to.join(&name), cluster.directory().join("moved"));
    fs::rename(&file, &moved).unwrap();
    failing.demand_exit(6);
    assert!(failing.printed().contains(&name), "{}", failing.printed());
    fs::rename(&moved, &file).unwrap();

    let killed = Verb::start(&cluster, &restore);
    await_concurrent_uploads(&cluster, &to);
    killed.signal(Signal::KILL);
    assert!(!killed.wait().success());
    let closed = cluster.operator_within(&["kv", "get", "wide", "0"], "1s");
    demand(&closed, 4, &[]);

    cluster.succeeds(&restore);
    assert_all_values(&cluster, "wide");
}

#[test]
fn backup_and_restore_raise_a_low_limit_on_open_files() {
    let cluster = cluster_with_wide_keyspace(1);
    let to = cluster.directory().join("backup");
    let create = ["backup", "create", "--to", text(&to)];
    let restore = [
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "wide",
        "--as",
        "copy",
    ];
    for arguments in [&create[..], &restore[..]] {
        let plain = margay(arguments);
        let mut limited = Command::new("sh");
        limited.args(["-c", r#"ulimit -Sn 8 && exec "$0" "$@""#]);
        limited.arg(plain.get_program()).args(plain.get_args());
        limited.args(["-e", &cluster.endpoints()[0], "--timeout", "30s"]);
        for (name, _) in plain.get_envs() {
            limited.env_remove(name);
        }
        demand(&limited.output().unwrap(), 0, &[]);
    }
}
