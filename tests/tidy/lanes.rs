//! Tests the script `tests/run`, with stand-ins for Cargo and for test programs.

#![cfg(test)]

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/run");

fn write_program(path: &Path, text: &str) {
    // A shell writes the file. If this process did, a process that another test forks could keep it open and busy.
    let written = Command::new("sh")
        .args(["-c", "printf %s \"$0\" > \"$1\"", text])
        .arg(path)
        .status();
    assert!(written.unwrap().success());
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs the script. Each lane runs the given shell command. Returns whether the script has passed, what it has printed,
/// and the contents of the logs that it has kept.
fn run_lanes(options: &[&str], computing: &str, waiting: &str) -> (bool, String, String) {
    let folder = tempfile::tempdir().unwrap();
    let cargo = folder.path().join("cargo");
    let stand_in = format!(
        "#!/bin/sh\ncase \"$*\" in *\"'computing'\"*) {computing};; *\"'waiting'\"*) {waiting};; \
         *\"'remaining'\"*) echo three;; esac\n"
    );
    write_program(&cargo, &stand_in);
    let target = folder.path().join("target");
    let output = Command::new(SCRIPT)
        .args(options)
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
    let failing = "echo the reason; exit 101";
    let slow = "echo begun; sleep 300; echo not ended";
    for (computing, waiting) in [(failing, slow), (slow, failing)] {
        let (has_passed, printed, kept) = run_lanes(&[], computing, waiting);
        assert!(!has_passed);
        for text in [printed, kept] {
            assert_eq!(text.replace("begun\n", ""), "the reason\n");
        }
    }
}

#[test]
fn the_remaining_programs_run_only_after_the_waiting_ones_have_passed() {
    let expected = (true, "two\nthree\none\n".to_owned(), String::new());
    assert_eq!(run_lanes(&["--rest"], "echo one", "echo two"), expected);
    let (has_passed, printed, _) = run_lanes(&["--all"], "true", "echo two; exit 101");
    assert_eq!((has_passed, printed.as_str()), (false, "two\n"));
}

/// Runs the script as Cargo's runner, for a program that lists `listed` and otherwise prints its arguments.
fn run_program(name: &str, part: &str, listed: &str) -> (bool, String) {
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join(format!("{name}-0123456789abcdef"));
    let text =
        format!("#!/bin/sh\n[ \"$1\" = --list ] && echo '{listed}' || printf '<%s>' \"$@\"\n");
    write_program(&program, &text);
    let output = Command::new(SCRIPT)
        .args(["--lane", "waiting", part])
        .arg(program)
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[test]
fn the_rest_skips_exactly_what_the_first_tests_select() {
    for name in ["cluster", "command"] {
        let (has_passed, first) = run_program(name, "--first", "a: test");
        assert!(has_passed);
        let rest = run_program(name, "--rest", "a: test");
        assert_eq!(rest, (true, first.replace('<', "<--skip><")));
    }
    assert!(
        run_program("cluster", "--first", "a: test")
            .1
            .contains("<formation::>")
    );
    assert_eq!(run_program("cluster", "--all", "").1, "<>");
    let unlisted = run_program("margay_client", "--rest", "");
    assert_eq!(unlisted.1, "runs among the remaining programs\n");
}

#[test]
fn a_name_of_the_first_tests_that_matches_nothing_fails() {
    let (has_passed, printed) = run_program("cluster", "--first", "0 tests");
    assert!(!has_passed && printed.contains("formation::"), "{printed}");
}

#[test]
fn a_run_that_passes_shows_both_lanes_and_keeps_no_log() {
    let expected = (true, "two\none\n".to_owned(), String::new());
    assert_eq!(run_lanes(&[], "echo one", "echo two"), expected);
}
