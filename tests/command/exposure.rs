//! A node without certificates stays away from the network, and `certs install` gives it certificates.

use super::{Run, margay, text};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Runs a verb that takes the settings of a node. The node can never listen, because the host has no such core.
fn with_settings(verb: &str, data: &Path, settings: &[&str]) -> Run {
    let mut words = Vec::from_iter(verb.split(' '));
    words.extend(["--data", text(data), "--cores", "4000"]);
    words.extend(settings.iter().flat_map(|it| ["--set", it]));
    margay(&words)
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let mut names =
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

#[test]
fn a_node_without_certificates_refuses_each_address_beyond_loopback() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    margay(&["format", "--data", text(data)]).succeeds();
    fs::remove_file(data.join("lock")).unwrap();
    let before = names(data);
    let local = "listen=127.0.0.1:7400";
    for (settings, address) in [
        (&[][..], "[::]:7400"),
        (&["listen=0.0.0.0:7400"], "0.0.0.0:7400"),
        (&[local, "http.listen=[::]:7480"], "[::]:7480"),
        (
            &[
                local,
                "etcd.listen=[::1]:2379,[::]:2380",
                "etcd.options=--insecure",
            ],
            "[::]:2380",
        ),
        (&[local, "gateway.listen=[::]:7580"], "[::]:7580"),
    ] {
        let words = ["M281", address, "certs install", "security.mode=off"];
        with_settings("run", data, settings).fails_with(3, &words);
        let checked = with_settings("check config", data, settings);
        assert!(
            checked.exit == 10 && checked.stdout.contains("M281"),
            "{checked:?}"
        );
    }
    assert_eq!(names(data), before);
    for setting in [local, "listen=[::ffff:127.0.0.1]:7400", "security.mode=off"] {
        with_settings("run", data, &[setting]).fails_with(3, &["may not use core 4000"]);
    }
}

#[test]
fn a_founder_without_certificates_formats_nothing_and_other_verbs_warn() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("n1");
    let soon = Command::new("date")
        .args(["-u", "-d", "1 hour", "+%FT%TZ"])
        .output();
    let until = format!(
        "cluster.found_until={}",
        String::from_utf8_lossy(&soon.unwrap().stdout)
    );
    let founding = ["cluster.name=prod", "cluster.nodes=127.0.0.1", &until];
    with_settings("run", &data, &founding).fails_with(3, &["M281"]);
    assert!(!data.exists());
    // The certificates may be on a disk that is not mounted, or on another host.
    with_settings("run", &data, &[]).fails_with(3, &["M111"]);
    for verb in ["check config", "generate systemd"] {
        with_settings(verb, &data, &[]).fails_with(0, &["M281"]);
    }
}

#[test]
fn only_whole_certificates_of_a_node_are_installed_and_losing_one_opens_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (certs, data) = (folder.path(), &folder.path().join("data"));
    let init = |nodes| {
        margay(&[
            "certs",
            "init",
            text(certs),
            "--cluster",
            "prod",
            "--nodes",
            nodes,
        ])
    };
    init("n1,root").fails_with(2, &["certs node"]);
    init("n1,::1").succeeds();
    let install = |files: &str| {
        let script = format!("cat {files} | \"$0\" certs install --data data");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_margay")]);
        shell.current_dir(certs).output().unwrap()
    };
    for (files, words) in [
        ("/dev/null", "then one key"),
        ("n1.*", "then one key"),
        ("n1.key n1.crt ca.crt", "then one key"),
        ("n1.* ca.*", "then one key"),
        ("n1.crt ::1.key ca.crt", "does not match"),
        ("root.* ca.crt", "not that of a node"),
    ] {
        let output = install(files);
        let is_refused = output.status.code() == Some(3) && format!("{output:?}").contains(words);
        assert!(is_refused && !data.exists(), "{files}: {output:?}");
    }
    assert!(install("n1.* ca.crt").status.success());
    let key = data.join("node.key");
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    margay(&["format", "--data", text(data)]).succeeds();
    with_settings("run", data, &[]).fails_with(3, &["may not use core 4000"]);
    fs::remove_file(key).unwrap();
    with_settings("run", data, &["listen=127.0.0.1:7400"]).fails_with(3, &["M270", "node.key"]);
}
