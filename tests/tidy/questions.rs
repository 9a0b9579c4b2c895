//! A question changes nothing: `is_`, `has_` and their like take `&self`, so that a reader may pass them over.

use crate::source::{Finding, Source, demand_nothing, rust_files};

/// How the name of a question begins.
const QUESTIONS: [&str; 7] = ["is_", "has_", "can_", "may_", "must_", "wants_", "owes_"];

/// Questions that change something: name, and why it stays.
const GRANTS: [(&str, &str); 2] = [
    (
        "is_at_end",
        "programs call it by this name; it only moves on to the next piece of a stream",
    ),
    (
        "is_running",
        "the kernel is asked for a child, and what it answers can be asked for only once",
    ),
];

/// The questions of a file that may change what they ask.
fn changing_questions(source: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, _) in source.code.match_indices("fn ") {
        let rest = &source.code[at + "fn ".len()..];
        let end = rest.find(|letter: char| !(letter.is_alphanumeric() || letter == '_'));
        let (name, rest) = rest.split_at(end.unwrap_or(rest.len()));
        let is_question = QUESTIONS.iter().any(|begin| name.starts_with(begin));
        let is_granted = GRANTS.iter().any(|(granted, _)| *granted == name);
        let parameters = rest.split_once('(').map_or("", |(_, behind)| behind);
        if is_question && !is_granted && parameters.trim_start().starts_with("&mut self") {
            let line = source.code[..at].matches('\n').count() + 1;
            let rule = format!("`{name}` asks, and may change something");
            let remedy = "let it take `&self`, or name what it does";
            findings.push(source.finding(line, rule, remedy));
        }
    }
    findings
}

#[test]
fn a_question_changes_nothing() {
    let sources = rust_files().iter().filter(|source| !source.is_test());
    let findings: Vec<Finding> = sources.flat_map(changing_questions).collect();
    demand_nothing(&findings);
    assert!(GRANTS.iter().all(|(_, reason)| !reason.is_empty()));
}

#[test]
fn a_question_that_changes_something_is_found() {
    let found = |text| changing_questions(&Source::new("src/engine/storage/log.rs", text)).len();
    assert_eq!(found("fn has_room(&mut self) -> bool { true }"), 1);
    assert_eq!(
        found("fn may_go<T>(\n    &mut self,\n) -> bool { true }"),
        1
    );
    assert_eq!(found("fn has_room(&self) -> bool { true }"), 0);
    assert_eq!(found("fn make_space(&mut self) -> bool { true }"), 0);
}
