//! Commands that are killed, or lose what they work on.

use super::*;

/// The keyspace `kv` is being restored: it serves nobody, and holds up no other command.
fn demand_closed(cluster: &Cluster) {
    eventually("its groups are left out of the sessions", || {
        let listed = cluster.operator(&["session", "list"]);
        let said = String::from_utf8_lossy(&listed.stderr).into_owned();
        (listed.status.success() && said.contains("M185")).ok_or(said)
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
            health.contains("M185").ok_or(health)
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
        health.contains("M185").ok_or(health)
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
fn a_node_is_replaced_beside_an_unfinished_restore_which_then_goes_on() {
    let mut cluster = formed(3);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "wide",
        "--machine",
        "map",
        "--groups",
        "40",
        "--spread",
    ]);
    let value = with_large_value(&cluster, "kv");
    for key in ["1", "2", "3", "4", "5", "6", "7", "8"] {
        cluster.succeeds(&[
            "kv",
            "put",
            "wide",
            key,
            "--file",
            text(&cluster.directory().join("value")),
        ]);
    }
    let to = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&to)]);
    let restore = [
        "restore",
        "--from",
        text(&to),
        "--keyspace",
        "wide",
        "--as",
        "copy",
    ];
    let slow = Verb::start(&cluster, &[&restore[..], &["--rate", "64KiB"]].concat());
    let is_unfinished = |cluster: &Cluster| {
        let said = String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
        said.contains("M185").ok_or(said)
    };
    eventually("the restore has begun", || is_unfinished(&cluster));
    slow.signal(Signal::KILL);
    slow.wait();
    cluster.nodes[2].kill();
    cluster.nodes[2].wipe();
    cluster.nodes[2].start();
    eventually("the loss is noticed", || {
        let output = cluster.operator(&["node", "replace", "3", &cluster.nodes[2].address()]);
        output.status.success().ok_or(output)
    });
    assert_eq!(is_unfinished(&cluster), Ok(()));
    cluster.succeeds(&restore);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[0].kill();
    assert_eq!(large_value(&cluster, "kv"), value);
    assert_eq!(cluster.operator(&["kv", "get", "copy", "8"]).stdout, value);
}
