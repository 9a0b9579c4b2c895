//! Links to headings lead somewhere, and the manual has a section for each topic of the programming model.
//!
//! A renamed heading silently breaks the links to it, because a browser then shows the top of the page.

use crate::source::{Finding, Source, demand_nothing, documents};
use std::path::{Component, Path, PathBuf};

/// The topics of the programming model, in the order in which the manual's index lists them.
const OUTLINE: [&str; 37] = [
    "Raft servers",
    "The server lifecycle",
    "State machines",
    "Creating a state machine",
    "Defining state machine operations",
    "Writing commands (writes)",
    "Command consistency levels",
    "Writing queries (reads)",
    "Cleaning the commit log",
    "Accessing client sessions",
    "Publishing session events",
    "Working with time and scheduling",
    "Raft clients",
    "The client lifecycle",
    "Client sessions",
    "Submitting operations",
    "Raft internals",
    "Client architecture",
    "Managing client sessions",
    "Sequencing concurrent operations",
    "Server architecture",
    "State machines",
    "Leader elections",
    "Handling commands",
    "Preserving program order",
    "Ensuring linearizable semantics",
    "Handling queries",
    "Ensuring state progresses monotonically",
    "Providing causal consistency",
    "Providing sequential consistency",
    "Providing linearizable reads",
    "Session management",
    "Session event protocol",
    "Dynamic membership changes",
    "Log cleaning",
    "Detecting duplicates in the log",
    "Efficient tracking of tombstones",
];

/// Returns the anchor that GitHub derives from a heading.
fn anchor_of(heading: &str) -> String {
    let is_kept = |letter: &char| letter.is_alphanumeric() || [' ', '-', '_'].contains(letter);
    let kept: String = heading.trim().chars().filter(is_kept).collect();
    kept.to_lowercase().replace(' ', "-")
}

/// Returns the lines of a document that are outside of code blocks, with their numbers.
fn prose(document: &Source) -> impl Iterator<Item = (usize, &str)> {
    let mut is_in_block = false;
    document.lines().filter(move |(_, text)| {
        is_in_block ^= text.trim_start().starts_with("```");
        !is_in_block
    })
}

fn has_anchor(document: &Source, anchor: &str) -> bool {
    let mut headings = prose(document).filter(|(_, text)| text.starts_with('#'));
    headings.any(|(_, text)| anchor_of(text.trim_start_matches('#')) == anchor)
}

/// Returns the path from the top of the repository of the page that `document` links to as `page`.
fn resolve(document: &Source, page: &str) -> PathBuf {
    let mut path = PathBuf::from(&document.path);
    if !page.is_empty() {
        path.pop();
    }
    for component in Path::new(page).components() {
        match component == Component::ParentDir {
            true => drop(path.pop()),
            false => path.push(component),
        }
    }
    path
}

fn dead_anchors(documents: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for document in documents {
        for (line, text) in prose(document) {
            let links = text.split("](").skip(1);
            let targets = links.filter_map(|it| it.split(')').next()?.split_once('#'));
            for (page, anchor) in targets.filter(|(page, _)| !page.contains("://")) {
                let path = resolve(document, page);
                let target = documents.iter().find(|it| Path::new(&it.path) == path);
                if !target.is_some_and(|it| has_anchor(it, anchor)) {
                    let rule = format!("{} has no heading #{anchor}", path.display());
                    findings.push(document.finding(line, rule, "link to a heading that is there"));
                }
            }
        }
    }
    findings
}

#[test]
fn links_to_headings_lead_somewhere() {
    demand_nothing(&dead_anchors(&documents()));
}

#[test]
fn a_link_to_a_missing_heading_is_found() {
    let first =
        "# A `page` (one)\n[a](#a-page-one) [b](../b.md#there)\n[c](../b.md#comment)\n[d](#there)";
    let second = "## There\n```sh\n# comment\n```";
    let pages = [Source::new("x/a.md", first), Source::new("b.md", second)];
    let lines: Vec<usize> = dead_anchors(&pages).iter().map(|it| it.line).collect();
    assert_eq!(lines, [3, 4]);
}

/// `links_to_headings_lead_somewhere` checks that the linked headings exist.
#[test]
fn the_index_links_each_topic_of_the_outline_to_a_heading_of_that_name() {
    let documents = documents();
    let index = documents
        .iter()
        .find(|it| it.path == "src/manual/README.md");
    let items = prose(index.unwrap()).filter_map(|(_, it)| it.trim_start().strip_prefix("* ["));
    let links: Vec<(&str, &str)> = items.filter_map(|it| it.split_once("](")).collect();
    let topics: Vec<&str> = links.iter().map(|(topic, _)| *topic).collect();
    assert_eq!(topics, OUTLINE);
    for (topic, target) in links {
        let anchor = format!("#{})", anchor_of(topic));
        assert!(target.ends_with(&anchor), "{topic} links to {target}");
    }
}
