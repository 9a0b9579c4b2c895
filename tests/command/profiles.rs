//! Profiles, `check host` and `check disk`. Expectations here hold on every host, or on none.

use super::settings::file;
use super::{Run, margay, margay_with, text};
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

/// Returns the line of `config show --sources` for `key`, with single spaces.
fn shown(run: &Run, key: &str) -> String {
    let line = run.succeeds().lines().find(|it| it.starts_with(key));
    Vec::from_iter(line.expect("it is listed").split_whitespace()).join(" ")
}

#[test]
fn profiles_are_combined_by_the_flag_the_variable_and_extends() {
    let (_folder, path) = file("extends = 'nvme,wan'");
    let show = ["config", "show", "--sources"];
    for (flag, variable, source) in [
        (&["--profile", "nvme,wan"][..], "unknown", "flag --profile"),
        (&["--profile", text(&path)], "", "flag --profile"),
        (&[], "nvme,wan", "env MARGAY_PROFILE"),
    ] {
        let run = margay_with(&[&show, flag].concat(), &[("MARGAY_PROFILE", variable)]);
        assert!(
            shown(&run, "log.spares").contains(" profile nvme:"),
            "{run:?}"
        );
        assert!(
            shown(&run, "election.least_ms").contains(" profile wan:"),
            "{run:?}"
        );
        assert!(shown(&run, "the profile").ends_with(source), "{run:?}");
    }
    let empty = margay_with(&show, &[("MARGAY_PROFILE", "")]);
    assert_eq!(empty.succeeds(), margay(&show).succeeds());
}

#[test]
fn a_wrong_profile_in_the_variable_is_blamed_on_the_variable() {
    for verb in [
        "run",
        "check host",
        "check disk",
        "config show",
        "generate systemd",
    ] {
        let words = Vec::from_iter(verb.split(' ').chain(["--data", "/nowhere"]));
        let run = margay_with(&words, &[("MARGAY_PROFILE", "nvme,wam")]);
        run.fails_with(3, &["M124", "env MARGAY_PROFILE", "did you mean `wan`?"]);
    }
}

#[test]
fn built_in_profiles_are_listed_and_printed() {
    let list = margay(&["config", "profile"]);
    assert!(
        list.succeeds().lines().any(|it| it == "low-latency"),
        "{list:?}"
    );
    let wan = margay(&["config", "profile", "wan"]);
    assert_eq!(
        wan.succeeds(),
        include_str!("../../tuning/profiles/wan.toml")
    );
    margay(&["config", "profile", "wam"]).fails_with(3, &["did you mean `wan`?"]);
    margay(&["config", "profile", "nvme,wan"]).fails_with(2, &["--flat"]);
    margay(&["config", "profile", "--flat"]).fails_with(2, &[]);
}

#[test]
fn a_flat_profile_works_without_the_files_that_it_was_made_from() {
    let (folder, path) = file("extends = 'site.toml'\nnode.log.spares = 5");
    fs::write(folder.path().join("site.toml"), "extends = 'nvme'").unwrap();
    let list = format!("{},wan", text(&path));
    let before = margay(&["config", "show", "--profile", &list]);
    let variables = [("MARGAY_PROFILE", "cloud"), ("MARGAY_LOG_SPARES", "9")];
    let flat = margay_with(&["config", "profile", &list, "--flat"], &variables);
    drop(folder);
    assert!(
        flat.succeeds()
            .starts_with("extends = \"base\"\n\n[node]\n"),
        "{flat:?}"
    );
    let (_folder, path) = file(&flat.stdout);
    let after = margay(&["config", "show", "--profile", text(&path)]);
    assert_eq!(after.succeeds(), before.succeeds());
    for wrong in ["node.log.spares = 1", "node.log.spare = 3"] {
        let (_folder, path) = file(wrong);
        margay(&["config", "profile", text(&path), "--flat"]).fails_with(3, &["margay.toml:1"]);
    }
}

#[test]
fn a_file_that_overrides_the_profile_with_another_value_is_named() {
    let (_folder, profile) = file("[node]\nlog.spares = 8\nlog.segment_bytes = '1GiB'");
    let check = |toml: &str, options: &[&str]| {
        let (_folder, path) = file(&format!("data = '/srv/a'\n{toml}"));
        let words = [
            "check",
            "config",
            "--profile",
            text(&profile),
            "-c",
            text(&path),
            "--set=listen=127.0.0.1:7400",
        ];
        let run = margay(&[&words, options].concat());
        run.succeeds();
        run.stderr
            .replace(text(&path), "FILE")
            .replace(text(&profile), "PROFILE")
    };
    let warning = check("log.spares = 3", &[]);
    let expected = "M280 `log.spares` = 8 of profile PROFILE:2 has no effect: file FILE:2 sets 3";
    assert!(warning.contains(expected), "{warning}");
    let warning = check("log.spares = 3", &["--set", "log.spares=8"]);
    assert!(
        warning.contains("M190") && !warning.contains("M280"),
        "{warning}"
    );
    for toml in [
        "log.spares = 8",
        "log.segment_bytes = '1024MiB'",
        "disk.iops = 100",
    ] {
        assert_eq!(check(toml, &[]), "", "{toml}");
    }
}
