//! Tests the script `tests/run`, with a stand-in for Cargo that fails or hangs in a lane.

#![cfg(test)]

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::{env, fs};

/// Runs the script. Each lane runs the given shell command. Returns whether the script has passed, what it has printed,
/// and the contents of the logs that it has kept.
fn run_lanes(computing: &str, waiting: &str) -> (bool, String, String) {
    let folder = tempfile::tempdir().unwrap();
    let cargo = folder.path().join("cargo");
    let stand_in = format!(
        "#!/bin/sh\ncase \"$*\" in *\"'computing'\"*) {computing};; *\"'waiting'\"*) {waiting};; esac\n"
    );
    // A shell writes the file. If this process did, a process that another test forks could keep it open and busy.
    let written = Command::new("sh")
        .args(["-c", "printf %s \"$0\" > \"$1\"", &stand_in])
        .arg(&cargo)
        .status();
    assert!(written.unwrap().success());
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
    let target = folder.path().join("target");
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/run"))
        .env(
            "PATH",
            format!("{}:{}", folder.path().display(), env::var("PATH").unwrap()),
        )
        .env("CARGO_TARGET_DIR", &target)
        .output()
        .unwrap();
    let logs = fs::read_dir(target)
        .unwrap()
        .flat_map(|it| fs::read_dir(it.unwrap().path()).unwrap());
    let kept = logs
        .map(|it| fs::read_to_string(it.unwrap().path()).unwrap())
        .collect();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
        kept,
    )
}

#[test]
fn a_failure_of_either_lane_ends_the_other_and_keeps_its_log() {
    let (failing, slow) = ("echo the reason; exit 101", "sleep 300; echo not ended");
    for (computing, waiting) in [(failing, slow), (slow, failing)] {
        let (has_passed, printed, kept) = run_lanes(computing, waiting);
        assert!(!has_passed);
        assert_eq!(
            (printed.as_str(), kept.as_str()),
            ("the reason\n", "the reason\n")
        );
    }
}

#[test]
fn a_run_that_passes_shows_both_lanes_and_keeps_no_log() {
    let expected = (true, "two\none\n".to_owned(), String::new());
    assert_eq!(run_lanes("echo one", "echo two"), expected);
}
