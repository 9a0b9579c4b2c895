//! Backups that nobody watches: old ones go, the cluster knows the last one, and a stream may break.

use super::rewrite_manifest;
use crate::harness::{Cluster, Http, eventually, settle, text};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

fn cluster() -> (Cluster, Http) {
    let mut cluster = Cluster::blank(1);
    let http = Http::of(&mut cluster.nodes[0]);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "prod",
        "--nodes",
        &cluster.endpoints()[0],
    ]);
    for name in ["kv", "other"] {
        cluster.succeeds(&["keyspace", "create", name, "--machine", "map"]);
    }
    cluster.succeeds(&["kv", "put", "kv", "ada", "lovelace"]);
    (cluster, http)
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("it is there").flatten();
    let mut names: Vec<String> = entries
        .map(|it| it.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

/// Runs a line of the shell in the cluster's folder. Returns the first exit code that is not 0, and all that it says.
fn shell(cluster: &Cluster, line: &str) -> (i32, String) {
    let script = format!(
        "margay() {{ \"$0\" --timeout 30s \"$@\"; }}; {line}; \
         for code in ${{PIPESTATUS[@]}}; do [ $code = 0 ] || exit $code; done"
    );
    let mut command = Command::new("bash");
    command
        .args(["-c", &script, env!("CARGO_BIN_EXE_margay")])
        .current_dir(cluster.directory());
    command
        .env("MARGAY_ENDPOINTS", &cluster.endpoints()[0])
        .env("TMPDIR", cluster.directory().join("tmp"));
    let output = command.output().expect("it runs");
    (
        output.status.code().expect("it exits"),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn only_older_backups_of_the_same_series_go_and_only_after_a_good_one() {
    let (mut cluster, http) = cluster();
    let folder = cluster.directory().join("backups");
    let series = "margay_keyspace_backup_timestamp_seconds";
    fs::create_dir(&folder).unwrap();
    let at = |name: &str| text(&folder.join(name)).to_owned();
    http.measures(&format!("{series}{{keyspace=\"kv\"}}"), |it| it == 0.0);
    cluster.succeeds(&[
        "backup",
        "create",
        "--to",
        &at("20200101T000000Z"),
        "--keyspace",
        "kv",
    ]);
    http.measures(&format!("{series}{{keyspace=\"kv\"}}"), |it| {
        (it - margay_tls::unix_seconds() as f64).abs() < 600.0
    });
    http.measures(&format!("{series}{{keyspace=\"other\"}}"), |it| it == 0.0);
    // The last is of a run that began later and was faster, or of a wrong clock.
    for name in [
        "20200102T000000Z",
        "20200103T000000Z",
        "20200104T000000Z",
        "20200106T000000Z",
        "20200107T000000Z",
        "by-hand",
        "29990101T000000Z",
    ] {
        cluster.succeeds(&["backup", "create", "--to", &at(name)]);
    }
    fs::write(at("20200102T000000Z/notes"), "before the move").unwrap();
    fs::create_dir(at("20200105T000000Z.partial")).unwrap();
    fs::remove_file(at("20200107T000000Z/group-1.state.zst")).unwrap();
    fs::write(at("20200105T000000Z.partial/group-1.state.zst"), "").unwrap();
    let keep = |cluster: &Cluster, count| {
        cluster.operator_within(
            &["backup", "create", "--to", text(&folder), "--keep", count],
            "3s",
        )
    };
    let mut before = names(&folder);
    before.retain(|it| !it.ends_with(".partial"));
    cluster.nodes[0].kill();
    assert!(!keep(&cluster, "1").status.success());
    assert_eq!(names(&folder), before);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    let said = cluster.succeeds(&["backup", "create", "--to", text(&folder), "--keep", "3"]);
    assert!(
        said.ends_with(&format!("deleted {}\n", at("20200103T000000Z"))),
        "{said}"
    );
    assert_eq!(names(&folder).len(), 8);
    cluster.succeeds(&["backup", "create", "--to", text(&folder), "--keep", "1"]);
    let left = names(&folder);
    let stay = [
        "20200101T000000Z",
        "20200102T000000Z",
        "20200107T000000Z",
        &left[3],
        "29990101T000000Z",
        "by-hand",
    ];
    assert_eq!(left, stay);
    a_backup_from_the_future_is_not_the_newest(&cluster, &left[3]);
    cluster.succeeds(&["backup", "verify", &at(&left[3])]);
    a_keyspace_of_a_former_name_was_never_saved(&cluster);
}

fn a_backup_from_the_future_is_not_the_newest(cluster: &Cluster, newest: &str) {
    let (code, said) = shell(cluster, "margay backup verify backups");
    assert!(
        code == 5 && said.contains(&format!("the newest is backups/{newest}")),
        "{said}"
    );
    let (code, said) = shell(cluster, "margay backup verify backups/29990101T000000Z");
    assert!(code == 0 && said.contains("dated in the future"), "{said}");
}

fn a_keyspace_of_a_former_name_was_never_saved(cluster: &Cluster) {
    cluster.succeeds(&["keyspace", "delete", "other", "--yes"]);
    cluster.succeeds(&["keyspace", "create", "other", "--machine", "map"]);
    eventually("a new keyspace has no backup", || {
        let status = cluster.succeeds(&["status"]);
        status.contains("1 keyspace never saved").ok_or(status)
    });
}

#[test]
fn incomplete_backups_push_no_complete_one_out() {
    let (cluster, _) = cluster();
    let folder = cluster.directory().join("backups");
    fs::create_dir(&folder).unwrap();
    let at = |day: u32| folder.join(format!("2020010{day}T000000Z"));
    for day in 1..=8 {
        cluster.succeeds(&["backup", "create", "--to", text(&at(day))]);
    }
    rewrite_manifest(&at(4), |it| it["left_out"] = ["keyspace z"].into());
    rewrite_manifest(&at(5), |it| {
        it["keyspaces"][0]["groups"][0]["remarks"] = ["the replica is damaged"].into()
    });
    let changed = at(7).join("group-1.state.zst");
    let mut bytes = fs::read(&changed).unwrap();
    bytes[20] ^= 1;
    fs::write(changed, bytes).unwrap();
    let unnamed = at(8).with_extension("partial");
    fs::rename(at(8), &unnamed).unwrap();
    let later = folder.join("29990101T000000Z.partial");
    fs::rename(at(6), &later).unwrap();
    let protect = |mode| fs::set_permissions(at(1), fs::Permissions::from_mode(mode)).unwrap();
    protect(0o500);
    let keep = |count| {
        shell(
            &cluster,
            &format!("margay backup create --to backups --keep {count}"),
        )
    };
    let said = keep(2);
    protect(0o700);
    assert_eq!(
        [1, 2, 3, 4, 5, 7].map(|day| at(day).exists()),
        [true, false, true, true, true, true],
        "{said:?}"
    );
    let warning = "20200107T000000Z stays, and does not count: it is damaged";
    assert!(said.1.contains(warning), "{said:?}");
    assert!(later.exists() && unnamed.exists());

    let recreate = || {
        cluster.succeeds(&["keyspace", "delete", "kv", "--yes"]);
        cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
        keep(1).1
    };
    let said = recreate();
    assert!(said.contains("last backup of a deleted keyspace"), "{said}");
    assert!(!said.contains("goes now"), "{said}");
    assert_eq!(names(&folder).len(), 3);
    let said = recreate();
    assert!(said.contains("of the deleted keyspace kv goes"), "{said}");
    assert_eq!(names(&folder).len(), 3);
    for name in ["kv", "other"] {
        cluster.succeeds(&["keyspace", "delete", name, "--yes"]);
    }
    let (_, said) = keep(1);
    assert!(said.contains("this one has no keyspace"), "{said}");
    assert_eq!(names(&folder).len(), 4);
}

#[test]
fn the_last_backup_of_a_group_that_has_left_a_stopped_node_stays() {
    let (mut cluster, _) = cluster();
    cluster.nodes[0].kill();
    settle(&cluster.nodes[0]);
    let (folder, data) = (
        cluster.directory().join("backups"),
        text(cluster.nodes[0].data()),
    );
    fs::create_dir(&folder).unwrap();
    let at = |day: u32| folder.join(format!("2020010{day}T000000Z"));
    let create = |to: &str| {
        let (code, said) = shell(
            &cluster,
            &format!("margay backup create --data {data} --to {to}"),
        );
        assert_eq!(code, 0, "{said}");
        said
    };
    for day in 1..=3 {
        create(text(&at(day)));
    }
    for day in 1..=2 {
        rewrite_manifest(&at(day), |it| {
            it["keyspaces"][0]["groups"][0]["group"] = 9.into();
        });
    }
    let said = create("backups --keep 1");
    assert!(said.contains("a group that the newer ones lack"), "{said}");
    assert_eq!([1, 2, 3].map(|day| at(day).exists()), [false, true, false]);
}

#[test]
fn a_backup_goes_through_a_pipe_and_a_broken_one_is_told() {
    let (cluster, _) = cluster();
    let temporary = cluster.directory().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let says = |line: &str, code: i32, words: &str| {
        let (exit, said) = shell(&cluster, line);
        assert!(
            exit == code && said.contains(words),
            "{line}: {exit} {said}"
        );
        assert_eq!(names(&temporary), [""; 0], "{line}");
    };
    says(
        "margay backup create --to - | sleep 1",
        3,
        "its reader has gone away",
    );
    assert!(!cluster.succeeds(&["status"]).contains("backups:"));
    says(
        "margay backup create --to - | tee saved.tar | margay restore --from - --keyspace kv --as copy",
        0,
        "keyspace copy restored",
    );
    says("margay kv get copy ada", 0, "lovelace");
    says(
        "mkdir unpacked; tar -xf saved.tar -C unpacked; margay backup verify unpacked",
        0,
        "2 keyspaces",
    );
    says("tar cz unpacked | margay backup verify -", 0, "2 keyspaces");
    says("margay backup verify saved.tar", 0, "2 keyspaces");
    for (line, words) in [
        ("cp -r unpacked two; tar -c two unpacked", "several folders"),
        ("cat saved.tar saved.tar", "more follows the end"),
    ] {
        says(&format!("margay backup verify - < <({line})"), 5, words);
    }
    says(
        "margay backup create --to - > /dev/null",
        2,
        "keeps nothing",
    );
    let stalled = "mkfifo pipe; exec 3<>pipe; \"$0\" backup verify - <pipe & \
        until [ -d tmp/margay-* ]; do sleep .1; done";
    says(&format!("{stalled}; kill $!; wait $!"), 4, "interrupted");
    let size = fs::metadata(cluster.directory().join("saved.tar"))
        .unwrap()
        .len();
    for length in [0, 100, 520, 1_024, size / 2, size - 1_530] {
        says(
            &format!(
                "margay restore --from - --keyspace kv --as cut < <(head -c {length} saved.tar)"
            ),
            10,
            "cut short",
        );
    }
    says(
        "margay backup verify - < <(base64 < saved.tar)",
        10,
        "no tar archive",
    );
    says("margay backup create --to - --keep 2", 2, "stream");
    assert!(!cluster.has_keyspace("cut") && !cluster.directory().join("-").exists());
}

#[test]
fn other_files_in_an_archive_are_skipped() {
    let (cluster, _) = cluster();
    let notes = "sha256sum * >SHA256SUMS; touch .DS_Store ._manifest.json; mkdir notes; echo a >notes/manifest.json";
    let line = format!(
        "mkdir tmp; margay backup create --to b; (cd b; {notes}); \
         tar --format=v7 -cf b.tar b; margay backup verify b.tar"
    );
    let (exit, said) = shell(&cluster, &line);
    assert!(exit == 0 && said.contains("SHA256SUMS"), "{exit} {said}");
}
