//! The snapshots of real etcds go in, and come out again. `tests/etcd/snapshots/make` says what they hold.

use super::door::{Door, base64, changed_at, cluster, number, revision};
use super::grpc::{Grpc, Message};
use crate::harness::{Cluster, text};
use serde_json::{Value, json};
use std::path::PathBuf;

fn real(version: &str) -> String {
    format!(
        "{}/tests/etcd/snapshots/{version}.db",
        env!("CARGO_MANIFEST_DIR")
    )
}

fn door_of(cluster: &Cluster, keyspace: &str) -> Door {
    Door::start_with(
        cluster,
        &cluster.endpoints(),
        &["--timeout", "30s", "--no-create", "--keyspace", keyspace],
    )
}

/// The keys, the history and the leases, as `root` sees them.
fn contents(door: &Door) -> (Value, Vec<Value>, Value) {
    let root = door.log_in("root", "root-secret");
    let mut all = json!({"key": base64([0]), "range_end": base64([0])});
    let mut keys = door.call_as(&root, "kv/range", &all);
    (all["start_revision"], all["prev_kv"]) = (json!(204), json!(true));
    let mut watch = door.post("watch", &root, &json!({"create_request": all}).to_string());
    watch.result();
    let events = watch.events_through(revision(&keys));
    (
        keys["kvs"].take(),
        events,
        door.call_as(&root, "lease/leases", &json!({}))["leases"].take(),
    )
}

fn save(cluster: &Cluster, door: &Door) -> PathBuf {
    let (grpc, root) = (Grpc::connect(door), door.log_in("root", "root-secret"));
    save_with(cluster, &grpc, root["Authorization: ".len()..].trim())
}

fn save_with(cluster: &Cluster, grpc: &Grpc, token: &str) -> PathBuf {
    let mut stream = grpc.open_with("Maintenance/Snapshot", &[("token", token)]);
    stream.send_only(&Message::default());
    let (mut file, path) = (Vec::new(), cluster.directory().join("saved.db"));
    loop {
        match stream.receive() {
            Ok(response) => file.extend(response.field(3).0),
            Err(status) => break assert_eq!(status, (0, String::new())),
        }
    }
    std::fs::write(&path, file).expect("there is room");
    path
}

#[test]
fn an_etcd_moves_in_with_its_history_leases_and_users_and_comes_out_the_same() {
    let cluster = cluster(3);
    let said = cluster.succeeds(&["restore", "--from", &real("3.4"), "--keep-revision", "208"]);
    assert!(
        said.contains("revision 208, 103 keys, 1 lease, 3 users"),
        "{said}"
    );
    let door = door_of(&cluster, "etcd");
    let (keys, events, leases) = contents(&door);
    let pair = json!({
        "key": base64("app/a"), "value": base64("two"),
        "create_revision": "202", "mod_revision": "205", "version": "2",
    });
    assert_eq!((&keys[0], &keys[2]["lease"]), (&pair, &leases[0]["ID"]));
    let changed = events.iter().find(|it| changed_at(it) == 205).unwrap();
    assert_eq!(changed["prev_kv"]["value"], base64("one"));
    let app = door.log_in("app", "app-secret");
    let left = door.call_as(&app, "lease/timetolive", &leases[0]);
    assert!((500..=600).contains(&number(&left["TTL"])), "{left}");
    let put = json!({"key": base64("app/long"), "value": base64([7; 700_000])});
    assert_eq!(revision(&door.call_as(&app, "kv/put", &put)), 209);
    door.post("kv/put", &app, r#"{"key": "YQ=="}"#)
        .demand_refusal(403, 7, "etcdserver: permission denied");

    let saved = save(&cluster, &door);
    assert!(
        cluster
            .succeeds(&["backup", "verify", text(&saved)])
            .contains("revision 209, 104 keys")
    );
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&saved),
        "--keep-revision",
        "209",
        "--keyspace",
        "again",
    ]);
    assert!(contents(&door_of(&cluster, "again")) == contents(&door));
}

#[test]
fn the_revision_is_kept_only_when_it_is_named_and_only_once() {
    let cluster = cluster(1);
    let (file, backup) = (real("3.7"), cluster.directory().join("backup"));
    let (cut, text_file) = (
        cluster.directory().join("cut.db"),
        cluster.directory().join("notes.txt"),
    );
    std::fs::write(&cut, &std::fs::read(&file).unwrap()[..20_000]).unwrap();
    std::fs::write(&text_file, "no snapshot").unwrap();
    for (from, words) in [
        (&file[..], "it has revision 208"),
        (text(&cut), "cut short"),
        (text(&text_file), "no snapshot of etcd"),
    ] {
        let refused = cluster.operator(&["restore", "--from", from, "--keep-revision", "209"]);
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains(words),
            "{refused:?}"
        );
    }
    assert!(!cluster.has_keyspace("etcd"));
    cluster.succeeds(&["restore", "--from", &file, "--keep-revision", "208"]);
    // No client has touched the keyspace yet.
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&backup),
        "--keyspace",
        "etcd",
        "--as",
        "restored",
    ]);
    let bumped = ["restore", "--from", &file, "--keyspace", "bumped"];
    let refused = cluster.operator(&bumped);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("M186"),
        "{refused:?}"
    );
    cluster.succeeds(&[&bumped[..], &["--above", "0"]].concat());
    let revisions = ["etcd", "restored", "bumped"]
        .map(|it| revision(&door_of(&cluster, it).call("auth/status", &json!({}))));
    assert!(
        revisions[0] == 208 && revisions[1..].iter().all(|it| *it > 1 << 40),
        "{revisions:?}"
    );

    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    let again = ["restore", "--from", &file, "--keep-revision", "208"];
    for above in [&[][..], &["--above", "209"], &["--above", "now"]] {
        let refused = cluster.operator(&[&again[..], above].concat());
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("M186"),
            "{refused:?}"
        );
    }
    cluster.succeeds(&[&again[..], &["--above", "208"]].concat());
}

#[test]
fn a_door_never_serves_a_store_that_has_given_its_revisions_to_other_changes() {
    let (cluster, file) = (cluster(1), real("3.7"));
    let restore = ["restore", "--from", &file, "--keep-revision", "208"];
    cluster.succeeds(&restore);
    let door = door_of(&cluster, "etcd");
    let root = door.log_in("root", "root-secret");
    door.call_as(&root, "kv/put", &json!({"key": base64("a")}));
    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    // The operator is wrong: a client of the door has seen revision 209.
    cluster.succeeds(&[&restore[..], &["--above", "0"]].concat());
    door.process.says("its revision is below 209");
    for _ in 0..2 {
        cluster.succeeds(&["kv", "put", "etcd", "b", "other"]);
    }
    // The door looks at the store twice a second.
    std::thread::sleep(std::time::Duration::from_secs(2));
    door.http.says("/health", 503, "false");
}

/// Whether a script succeeds, and what it prints. `VERIFY` in it is `backup verify`, and `$1` a snapshot.
fn verify(folder: &std::path::Path, script: &str) -> (bool, String) {
    let script = script.replace("VERIFY", r#""$0" backup verify 2>&1"#);
    let mut shell = std::process::Command::new("bash");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_margay"), &real("3.7")]);
    let output = shell
        .current_dir(folder)
        .output()
        .expect("there is a shell");
    (
        output.status.success(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[test]
fn a_snapshot_is_read_compressed_or_piped_or_its_packing_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let packed = zstd::encode_all(std::fs::File::open(real("3.7")).unwrap(), 1).unwrap();
    std::fs::write(folder.path().join("zst"), packed).unwrap();
    for (script, is_read, words) in [
        (r#"gzip <"$1" >gz; VERIFY gz"#, true, "revision 208"),
        ("VERIFY zst", true, "revision 208"),
        ("cat gz | VERIFY -", true, "revision 208"),
        (r#"VERIFY <(cat "$1")"#, true, "revision 208"),
        ("head -c -4 gz | VERIFY -", false, "damaged"),
        (r"printf 'PK\3\4' >zip; VERIFY zip", false, "unzip -p"),
        (r#"cp "$1" a.db; tar cz a.db | VERIFY -"#, false, "tar -x"),
    ] {
        let told = verify(folder.path(), script);
        assert!(
            told.0 == is_read && told.1.contains(words),
            "{script}: {told:?}"
        );
    }
}

/// Encodes a record of etcd's write-ahead log. The kind 2 is an entry, and 3 has the commit index.
fn record(kind: u64, index: u64, request: &Message) -> Vec<u8> {
    let entry = Message::default().with_number(3, index).with(4, request);
    let mut bytes = Message::default().with_number(1, kind).with(3, entry).0;
    let (length, padding) = (bytes.len() as u64, 3);
    bytes.extend([0; 3]);
    [
        (length | (0x80 | padding) << 56).to_le_bytes().to_vec(),
        bytes,
    ]
    .concat()
}

#[test]
fn a_member_whose_log_is_ahead_of_its_file_is_refused() {
    let (nothing, put) = (
        Message::default(),
        Message::default().with(4, "").with(100, ""),
    );
    let (old, new, commit) = (
        record(2, 5, &put),
        record(2, 900, &put),
        record(3, 900, &nothing),
    );
    let (overwritten, v2) = (
        record(2, 900, &nothing),
        record(2, 901, &Message::default().with(3, "/1/key")),
    );
    for (records, stop, is_read, words) in [
        ([old.clone(), vec![0; 64]], "touch", true, "revision 208"),
        ([old.clone(), new.clone()], "touch", false, "1 write ahead"),
        ([old.clone(), new.clone()], "true", true, "revision 208"),
        ([new.clone(), commit], "true", false, "1 write ahead"),
        ([new, overwritten], "touch", true, "revision 208"),
        ([old, v2], "touch", true, "API version 2"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("0.wal"), records.concat()).unwrap();
        let lay_out = r#"m=default/member; mkdir -p $m/{snap,wal}; head -c -32 "$1" >$m/snap/db; mv 0.wal $m/wal"#;
        let told = verify(
            folder.path(),
            &format!("{lay_out}; {stop} $m/wal/0.tmp; VERIFY ."),
        );
        assert!(
            told.0 == is_read && told.1.contains(words),
            "{words}: {told:?}"
        );
    }
}

#[test]
fn an_import_that_may_lose_data_of_etcd_needs_a_flag() {
    let cluster = cluster(1);
    let put = Message::default().with(4, "").with(100, "");
    let v2 = Message::default().with(3, "/1/key");
    let committed_put = [record(2, 900, &put), record(3, 900, &Message::default())].concat();
    for (name, version, log, words) in [
        ("elsewhere", "3.7", None, "member/wal is not beside"),
        (
            "doubtful",
            "3.4",
            Some(committed_put.clone()),
            "if the member was killed",
        ),
        ("killed", "3.7", Some(committed_put), "as after a kill"),
        ("v2", "3.7", Some(record(2, 901, &v2)), "API version 2"),
    ] {
        let member = cluster.directory().join(name).join("member");
        for folder in ["snap", "wal"] {
            std::fs::create_dir_all(member.join(folder)).unwrap();
        }
        // A member's file is a snapshot without the hash at its end.
        let snapshot = std::fs::read(real(version)).unwrap();
        std::fs::write(member.join("snap/db"), &snapshot[..snapshot.len() - 32]).unwrap();
        if let Some(log) = log {
            std::fs::write(member.join("wal/0.wal"), log).unwrap();
        }
        let restore = |options: &[&str]| {
            let restore = ["restore", "--from", text(&member), "--keyspace", name];
            let output = cluster.operator(&[&restore[..], options].concat());
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(said.contains(words), "{name}: {said}");
            output.status.code()
        };
        assert_eq!(restore(&["--above", "0"]), Some(5), "{name}");
        if name == "killed" {
            assert_eq!(
                restore(&["--accept-loss", "--keep-revision", "208"]),
                Some(5)
            );
        }
        assert_eq!(
            restore(&["--accept-loss", "--above", "0"]),
            Some(0),
            "{name}"
        );
    }
}

#[test]
fn a_door_starts_without_a_quorum_and_gives_a_snapshot_only_if_told_to() {
    let mut cluster = cluster(3);
    let careful = Door::start(&cluster);
    let written = ["one".to_owned(), "long".repeat(99_000)].map(|it| careful.put("a", &it));
    careful.call("kv/compaction", &json!({"revision": written[0]}));
    careful.call("lease/grant", &json!({"TTL": 600}));
    cluster.demand_agreement(margay_types::GroupId::new(1));
    cluster.nodes[..2].iter_mut().for_each(|node| node.kill());
    let options = ["--allow-stale-snapshot", "--quota-backend-bytes", "1GiB"];
    let door = Door::spawn(&cluster, &cluster.endpoints(), &options);
    door.process.says("serving");
    for door in [&careful, &door] {
        door.http.says("/readyz", 503, "no leader");
    }
    let refusal = careful
        .post("maintenance/snapshot", "", "")
        .message()
        .to_string();
    assert!(refusal.contains("--allow-stale-snapshot"), "{refusal}");
    assert_eq!(
        revision(&door.post("maintenance/snapshot", "", "").result()),
        written[1]
    );
    let file = save_with(&cluster, &Grpc::connect(&door), "");

    cluster.nodes[..2].iter_mut().for_each(|node| node.start());
    door.http.says("/readyz", 200, "ok");
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&file),
        "--keyspace",
        "copy",
        "--keep-revision",
        "3",
    ]);
    let copy = door_of(&cluster, "copy");
    for revision in written {
        let range = json!({"key": base64("a"), "revision": revision});
        assert!(copy.call("kv/range", &range)["kvs"] == door.call("kv/range", &range)["kvs"]);
    }
    assert_eq!(door.put("a", "three"), 4);
}
