//! Profiles, `check host` and `check disk`. Expectations here hold on every host, or on none.

use super::settings::file;
use super::{Run, margay, text};
use serde_json::Value;
use std::fs;

/// Takes back the critical checks of the host, whose results differ between machines.
const LENIENT: &str = "[expects]
kernel.severity = 'off'
io_uring.severity = 'off'
locked_memory.severity = 'off'
clients_per_shard.severity = 'off'
";

fn check_host(toml: &str, options: &[&str]) -> Run {
    let (_folder, path) = file(toml);
    margay(&[&["check", "host", "--profile", text(&path)], options].concat())
}

fn row(run: &Run, check: &str) -> Value {
    let report: Value = serde_json::from_str(&run.stdout).expect("it is JSON");
    assert_eq!(run.exit, if report["good"] == true { 0 } else { 10 });
    let rows = report["checks"].as_array().expect("it is a list");
    rows.iter()
        .find(|row| row["check"] == check)
        .expect("it was checked")
        .clone()
}

#[test]
fn every_profile_of_the_binary_is_valid_and_checks_what_a_node_needs() {
    for name in [
        "laptop",
        "vm",
        "cloud",
        "throughput",
        "nvme",
        "nvme-consumer",
        "low-latency",
        "dense",
        "wan",
    ] {
        let run = margay(&["check", "host", "--profile", name, "-o", "json"]);
        let is_for_nvme = name.starts_with("nvme") || name == "low-latency";
        assert_eq!(row(&run, "io_uring")["severity"] == "critical", is_for_nvme);
        assert_eq!(row(&run, "clients_per_shard")["severity"], "critical");
    }
}

#[test]
fn only_a_critical_check_that_fails_or_is_unknown_ends_with_10() {
    for (fact, condition, severity, result, exit) in [
        ("memory", "at_least = 1", "critical", "passed", 0),
        ("memory", "at_most = 1", "critical", "failed", 10),
        ("memory", "at_most = 1", "warning", "failed", 0),
        ("nvme", "is = 'yes|no'", "critical", "unknown", 10),
    ] {
        let toml = format!("{LENIENT}{fact} = {{ {condition}, severity = '{severity}' }}");
        let run = check_host(&toml, &["-o", "json"]);
        assert_eq!(row(&run, fact)["result"], result);
        assert_eq!(run.exit, exit);
    }
}

#[test]
fn a_profile_extends_a_file_beside_it_and_values_keep_their_sources() {
    let (folder, path) = file("extends = 'site.toml'\nnode.log.spares = 5");
    fs::write(folder.path().join("site.toml"), "extends = 'nvme'").unwrap();
    let run = margay(&["config", "show", "--sources", "--profile", text(&path)]);
    for source in ["profile nvme:", "margay.toml:2"] {
        assert!(run.succeeds().contains(source), "{run:?}");
    }
}

#[test]
fn a_mistake_in_a_profile_is_named_with_its_line() {
    for (toml, words) in [
        ("extends = 'margay.toml'", "extends itself"),
        ("extends = 'nvm'", "did you mean `nvme`?"),
        ("extend = 'nvme'", "did you mean `extends`?"),
        ("expects.kernal.at_least = '6.1'", "did you mean `kernel`?"),
        ("expects.kernel.at_least = 'new'", "must be a version"),
        ("expects.swap.severity = 'fatal'", "critical, warning"),
        ("expects.swap.is = 'off'", "yes, no"),
        ("expects.swap = 'no'", "must be a table"),
        ("expects.memory.why = 'state'", "it needs `is`"),
        ("proof.rum = 'loadgen'", "did you mean `run`?"),
    ] {
        check_host(toml, &[]).fails_with(3, &["margay.toml:1", words]);
    }
}

#[test]
fn a_reason_of_several_lines_stays_a_comment_in_the_script() {
    let toml = format!("{LENIENT}memory = {{ at_most = 1, why = \"one\\ntwo\" }}");
    let run = check_host(&toml, &["--fix-script"]);
    assert!(run.succeeds().starts_with("#!/bin/sh\n"), "{run:?}");
    assert!(run.stdout.contains("\n# why: one two\n"), "{run:?}");
}

#[test]
fn a_check_of_the_disk_leaves_the_directory_as_it_was() {
    let folder = tempfile::tempdir().unwrap();
    let own = folder.path().join("probe");
    fs::write(&own, "mine").unwrap();
    let run = margay(&["check", "disk", "--data", text(folder.path()), "-o", "json"]);
    assert_eq!(row(&run, "direct_io")["severity"], "warning");
    let missing = folder.path().join("n1");
    margay(&["check", "disk", "--data", text(&missing)]).fails_with(3, &["does not exist"]);
    assert_eq!(fs::read_to_string(own).unwrap(), "mine");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}
