//! `check config`: everything that is wrong is found at once, and nothing is started. It also accepts the cores that
//! `check host` proposes.

use super::settings::file;
use super::{margay, margay_with, text};
use serde_json::Value;

/// Without certificates, a node starts only on such an address.
const LOOPBACK: &str = "--set=listen=127.0.0.1:1";

/// A file in which four things are wrong: lines 1, 4, 5 and 7.
const WRONG: &str = "\
listen = \"everywhere\"\n\
data = \"/data/n1\"\n\
[log]\n\
spare = 3\n\
in_flight_writes = 9\n\
segment_bytes = \"8MiB\"\n\
spares = [3]\n";

#[test]
fn a_good_configuration_ends_well_and_says_so() {
    let (_folder, path) = file("data = \"/data/n1\"\n[log]\nspares = 3\n");
    let run = margay(&["check", "config", "-c", text(&path)]);
    assert!(run.succeeds().starts_with("good"), "{run:?}");
    let run = margay(&["check", "config", "--data", "x", "--profile", "laptop"]);
    run.succeeds();
}

#[test]
fn all_problems_are_told_at_once_with_line_key_and_nearest_name() {
    let (_folder, path) = file(WRONG);
    let run = margay(&["check", "config", "-c", text(&path), "--set", "lisen=x"]);
    assert_eq!(run.exit, 10, "{run:?}");
    for words in [
        "margay.toml:1",
        "everywhere",
        "margay.toml:4",
        "did you mean `log.spares`?",
        "margay.toml:5",
        "log.in_flight_writes = 9",
        "between 1 and 4",
        "margay.toml:7",
        "flag --set",
        "did you mean `listen`?",
        "5 problems",
        "margay explain M121",
        "margay explain M122",
        "margay explain M123",
    ] {
        assert!(run.stdout.contains(words), "{words:?} is missing: {run:?}");
    }
    assert!(!run.stdout.contains("margay.toml:6"), "{run:?}");
    assert_eq!(run.stderr, "");
}

#[test]
fn problems_are_one_object_for_programs() {
    let (_folder, path) = file(WRONG);
    let run = margay(&["check", "config", "-c", text(&path), "-o", "json"]);
    assert_eq!(run.exit, 10, "{run:?}");
    let report: Value = serde_json::from_str(&run.stdout).expect("JSON");
    assert_eq!(report["schema"], 1);
    assert_eq!(report["good"], false);
    let problems = report["problems"].as_array().expect("a list");
    let lines: Vec<u64> = problems
        .iter()
        .map(|problem| problem["line"].as_u64().expect("it stands in the file"))
        .collect();
    assert_eq!(lines, [1, 4, 5, 7]);
    let unknown = &problems[1];
    assert_eq!(unknown["code"], 122);
    assert_eq!(unknown["file"], text(&path));
    assert_eq!(unknown["subject"], "setting");
    assert_eq!(unknown["name"], "log.spare");
    assert_eq!(unknown["nearest"], "log.spares");
    assert_eq!(problems[2]["value"], "9");

    let run = margay(&["check", "config", "--data", "x", "-o", "json"]);
    let report: Value = serde_json::from_str(run.succeeds()).expect("JSON");
    assert_eq!(report["good"], true);
    assert_eq!(report["problems"], Value::Array(Vec::new()));
}

#[test]
fn a_file_that_cannot_be_read_is_no_answer() {
    let run = margay(&[
        "check",
        "config",
        "-c",
        "/nowhere/m.toml",
        "--profile",
        "labtop",
    ]);
    assert_eq!(run.exit, 3, "{run:?}");
    for words in ["/nowhere/m.toml", "M120", "M124", "did you mean `laptop`?"] {
        assert!(run.stdout.contains(words), "{words:?} is missing: {run:?}");
    }
}

#[test]
fn what_is_missing_and_what_the_environment_says_are_looked_at_like_a_server_would() {
    let run = margay(&["check", "config"]);
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(run.stdout.contains("M125"), "{run:?}");
    let run = margay_with(
        &["check", "config", "--data", "x"],
        &[("MARGAY_LISTN", "0.0.0.0:1"), ("MARGAY_LOG_SPARES", "1")],
    );
    assert_eq!(run.exit, 10, "{run:?}");
    for words in ["env MARGAY_LISTN", "MARGAY_LISTEN", "env MARGAY_LOG_SPARES"] {
        assert!(run.stdout.contains(words), "{words:?} is missing: {run:?}");
    }
}

#[test]
fn a_wrong_line_is_found_although_another_value_stands_above_it() {
    let (_folder, path) = file("data = \"x\"\nlog.spares = 99\n");
    let arguments = [
        "check",
        "config",
        "-c",
        text(&path),
        "--set",
        "log.spares=2",
    ];
    let run = margay(&arguments);
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(run.stdout.contains("margay.toml:2"), "{run:?}");
}

#[test]
fn a_server_tells_the_first_problem_and_how_to_see_the_others() {
    let (_folder, path) = file(WRONG);
    let run = margay(&["run", "-c", text(&path)]);
    run.fails_with(3, &["margay.toml:1", "3 more", "margay check config"]);
}

/// Elsewhere it may be the file of a larger machine: there only the settings are looked at.
#[test]
fn cores_that_a_start_would_refuse_are_found_where_the_node_lives() {
    let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let data = parent.path().join("n1");
    let check = ["check", "config", "--data", text(&data), "--cores", "4000"];
    margay(&check).succeeds();
    margay(&["format", "--data", text(&data)]).succeeds();
    let run = margay(&check);
    assert_eq!(run.exit, 10, "{run:?}");
    for words in [
        "M123",
        "shards.cores = 4000",
        "may not use core 4000",
        "anywhere:",
    ] {
        assert!(run.stdout.contains(words), "{words:?} is missing: {run:?}");
    }
    let start = ["run", "--data", text(&data), "--cores", "4000", LOOPBACK];
    margay(&start).fails_with(3, &["M123", "may not use core 4000"]);
}

#[test]
fn limits_that_a_start_would_refuse_are_found_where_the_node_lives() {
    let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let data = parent.path().join("n1");
    margay(&["format", "--data", text(&data)]).succeeds();
    for (limit, exit, words) in [("-n 64", 10, "M104"), ("-l 64", 0, "good")] {
        let script = format!("ulimit {limit} && exec \"$0\" \"$@\"");
        let check = [
            "check",
            "config",
            "--data",
            text(&data),
            "--cores",
            "anywhere:1",
            LOOPBACK,
        ];
        let output = std::process::Command::new("sh")
            .args(["-c", &script, env!("CARGO_BIN_EXE_margay")])
            .args(check)
            .output()
            .expect("there is a shell");
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(exit), "{limit}: {output:?}");
        assert!(said.contains(words), "{limit}: {said}");
    }
}

/// The manifest of a later version, both copies of it.
#[test]
fn a_directory_that_a_start_would_refuse_is_found_where_the_node_lives() {
    let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let data = parent.path().join("n1");
    margay(&["format", "--data", text(&data)]).succeeds();
    let check = ["check", "config", "--data", text(&data), LOOPBACK];
    let start = ["run", "--data", text(&data), LOOPBACK];
    let found = |words: &[&str]| {
        let run = margay(&check);
        assert_eq!(run.exit, 10, "{run:?}");
        for words in words {
            assert!(run.stdout.contains(words), "{words:?} is missing: {run:?}");
        }
    };
    margay(&check).succeeds();
    for name in ["manifest.a", "manifest.b"] {
        std::fs::write(data.join(name), [7; 4096]).expect("it is writable");
    }
    found(&["M118", "manifest"]);
    margay(&start).fails_with(21, &["M118"]);
}

#[test]
fn a_file_in_utf_16_is_read_like_any_other() {
    let (_folder, path) = file("");
    let units = "\u{feff}data = 'x'\r\nlog.spares = 'many'\r\n".encode_utf16();
    std::fs::write(&path, Vec::from_iter(units.flat_map(u16::to_le_bytes))).unwrap();
    let run = margay(&["check", "config", "-c", text(&path)]);
    assert!(
        run.stdout.contains("log.spares") && run.stdout.contains("many"),
        "{run:?}"
    );
}

/// What it would say is missing may stand in the file.
#[test]
fn a_file_in_another_encoding_is_named_and_nothing_is_missed_beside_it() {
    let (_folder, path) = file("");
    std::fs::write(&path, b"data = \"caf\xe9\"\n").expect("it is writable");
    let run = margay(&["check", "config", "-c", text(&path)]);
    assert_eq!(run.exit, 3, "{run:?}");
    assert!(run.stdout.contains("save it as UTF-8"), "{run:?}");
    assert!(!run.stdout.contains("M125"), "{run:?}");
}

#[test]
fn the_cores_that_check_host_proposes_are_accepted_by_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let options = ["--profile", "laptop", "--data", text(folder.path())];
    margay(&["format", "--data", text(folder.path())]).succeeds();
    let check = |words: &[&str]| margay(&[&["check"], words, &options].concat());
    let report: Value = serde_json::from_str(&check(&["host", "-o", "json"]).stdout).unwrap();
    let cores = report["proposed_cores"]["value"].as_str().unwrap();
    let line = format!("\nproposed: --cores {cores}\n");
    assert!(check(&["host"]).stdout.contains(&line), "{report}");
    check(&["config", "--cores", cores, LOOPBACK]).succeeds();
}
