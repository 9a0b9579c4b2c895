//! Help, version and arguments that make no sense.

use super::{margay, margay_with};

/// Every verb and every noun behind one, as help lists them: the root, too, as an empty path.
fn verbs() -> Vec<Vec<String>> {
    let mut all = vec![Vec::new()];
    let mut next = 0;
    while let Some(path) = all.get(next).cloned() {
        let mut arguments: Vec<&str> = path.iter().map(String::as_str).collect();
        arguments.push("--help");
        let run = margay(&arguments);
        for (verb, _) in listed(run.succeeds()) {
            all.push([&path[..], &[verb.to_owned()]].concat());
        }
        next += 1;
    }
    all
}

/// The verbs that a help lists, each with its sentence.
fn listed(help: &str) -> impl Iterator<Item = (&str, &str)> {
    let headings = ["Commands:", "Data:", "Cluster:", "Node:", "Tools:"];
    let lists = help.split("\n\n");
    let lists = lists.filter(move |list| headings.iter().any(|it| list.starts_with(it)));
    lists
        .flat_map(|list| list.lines().skip(1))
        .map(|line| line.trim().split_once(' ').unwrap_or((line.trim(), "")))
}

#[test]
fn help_lists_every_verb_with_a_sentence_and_ends_well() {
    let all = verbs();
    for verb in ["format", "run", "bootstrap", "status", "check", "explain"] {
        assert!(all.contains(&vec![verb.to_owned()]), "{verb}");
    }
    assert!(all.len() > 10, "{all:?}");
    for path in all {
        let run = margay(&[&path[..], &["--help".to_owned()]].concat());
        for (verb, sentence) in listed(run.succeeds()) {
            assert!(sentence.trim().len() > 10, "{path:?} {verb}: {sentence}");
        }
    }
}

#[test]
fn the_first_page_has_headings_and_the_verbs_of_the_manual_page() {
    let (run, manual) = (margay(&["--help"]), margay(&["generate", "man"]));
    let help = run.succeeds();
    assert!(
        help.contains("Usage: margay [OPTIONS] <COMMAND>\n\nData:\n  kv "),
        "{help}"
    );
    let pages = manual.succeeds().lines();
    let mut pages: Vec<&str> = pages
        .filter_map(|it| it.strip_prefix(r"margay\-")?.strip_suffix("(1)"))
        .collect();
    let mut verbs: Vec<&str> = listed(help).map(|(verb, _)| verb).collect();
    pages.sort_unstable();
    verbs.sort_unstable();
    assert_eq!(verbs, pages);
    margay::<&str>(&[]).fails_with(2, &["Data:", "Cluster:", "Node:", "Tools:"]);
}

#[test]
fn every_verb_explains_itself() {
    for path in verbs() {
        let run = margay(&[&path[..], &["--help".to_owned()]].concat());
        assert!(run.succeeds().contains("Usage: margay"), "{run:?}");
    }
}

#[test]
fn help_fits_the_screen_and_is_the_same_long_and_short() {
    for path in verbs() {
        let help_by = |option: &str| margay(&[&path[..], &[option.to_owned()]].concat());
        let long = help_by("--help");
        let help = long.succeeds();
        assert_eq!(help, help_by("-h").succeeds(), "{path:?}");
        for line in help.lines() {
            assert!(line.chars().count() <= 100, "{line}");
        }
    }
}

#[test]
fn the_version_is_that_of_the_package() {
    let run = margay(&["-V"]);
    assert!(
        run.succeeds()
            .starts_with(concat!("margay ", env!("CARGO_PKG_VERSION")))
    );
}

#[test]
fn arguments_that_make_no_sense_are_usage() {
    for arguments in [
        &[][..],
        &["fly"],
        &["format", "--date", "x"],
        &["status", "-o", "xml"],
        &["status", "--timeout", "soon"],
        &["status", "-e", "::1"],
        &["bootstrap", "--name", "x"],
        &["keyspace", "create", "orders"],
        &["status", "-q", "-v"],
        &["status", "--timeout", "0s"],
        &["check"],
        &["config"],
        &["check", "config", "--profil", "x"],
        &["bootstrap", "--name", "a b", "--nodes", "n1"],
        &["bootstrap", "--name", "a", "--nodes", ""],
        &["keyspace", "create", "a b", "--machine", "kv"],
        &["dev", "-n", "0"],
        &["dev", "-n", "8"],
        &["dev", "-n"],
        &["dev", "3"],
        &["dev", "--port", "0"],
        &["dev", "--port", "65535"],
        &["health", "--wait", "5s"],
        &["node"],
        &["group", "show"],
        &["group", "show", "x"],
        &["group", "show", "-1"],
        &["group", "list", "--keyspace", "a b"],
        &[
            "keyspace",
            "create",
            "a",
            "--machine",
            "kv",
            "--groups",
            "0",
        ],
        &[
            "keyspace",
            "create",
            "a",
            "--machine",
            "kv",
            "--replicas",
            "0",
        ],
        &["kv"],
        &["kv", "get", "kv"],
        &["kv", "put", "kv", "a"],
        &["kv", "put", "kv", "a", "-x"],
        &["kv", "put", "kv", "a", "1", "--file", "x"],
        &["kv", "put", "kv", "a", "1", "--if-version", "x"],
        &["kv", "list", "kv", "--limit", "0"],
        &["inspect"],
        &["inspect", "logs"],
        &["inspect", "log", "--group", "one"],
        &["inspect", "log", "--from", "1"],
        &["inspect", "log", "--group", "1", "--from", "2", "--to", "1"],
    ] {
        margay(arguments).fails_with(2, &[]);
    }
}

#[test]
fn a_slip_of_the_finger_gets_a_proposal() {
    margay(&["fromat"]).fails_with(2, &["format"]);
}

#[test]
fn a_value_that_makes_no_sense_is_answered_with_one_that_does() {
    margay(&["status", "--timeout", "soon"]).fails_with(2, &["500ms, 5s or 1m"]);
    margay(&["status", "-e", "::1"]).fails_with(2, &["[::1]:7400"]);
    margay(&["status", "-e", "n1:"]).fails_with(2, &["1 to 65535"]);
    margay(&["bootstrap", "--name", "a b", "--nodes", "n1"]).fails_with(2, &["1 to 64 of a-z"]);
}

/// As left behind by a script whose own variable had no value.
#[test]
fn an_empty_variable_stops_nobody_and_a_wrong_one_only_those_who_need_it() {
    let empty = [("MARGAY_ENDPOINTS", "")];
    margay_with(&["explain", "M110"], &empty).succeeds();
    let asked = margay_with(&["status", "--timeout", "100ms"], &empty);
    assert!([0, 4, 5].contains(&asked.exit), "{asked:?}");
    let wrong = [("MARGAY_ENDPOINTS", "::1")];
    margay_with(&["explain", "M110"], &wrong).succeeds();
    let refused = margay_with(&["status"], &wrong);
    refused.fails_with(2, &["MARGAY_ENDPOINTS names `::1`", "brackets"]);
}

/// A script that goes by the exit code must not take half a result for all of it.
#[test]
fn a_result_that_cannot_be_printed_is_no_success() {
    let full = std::fs::File::create("/dev/full").expect("every Linux has it");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_margay"));
    let output = command
        .args(["config", "reference", "-o", "json"])
        .stdout(full)
        .output()
        .expect("the binary was built");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(said.contains("M128"), "{said}");
}

/// The variable makes clap write as it would to a terminal.
#[test]
fn a_usage_error_does_not_repeat_the_escape_sequences_of_an_argument() {
    let words = ["keyspace", "show", "a\x1b]0;title\x07"];
    let run = margay_with(&words, &[("CLICOLOR_FORCE", "1")]);
    run.fails_with(2, &["invalid value"]);
    assert!(!run.stderr.contains('\x1b'), "{run:?}");
}
