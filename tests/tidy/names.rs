//! What a document or a comment names is there: a test that was renamed proves nothing to whoever looks for it.

use crate::source::{Finding, Source, demand_nothing, documents, rust_files, scripts};
use std::collections::BTreeSet;
use std::path::Path;

/// A name in backticks with so many words is one of ours: most are tests, whose names are sentences.
const WORDS_MIN: usize = 4;
/// Names with as many words that others gave: name, whose it is.
const FOREIGN: [(&str, &str); 3] = [
    (
        "apiserver_terminated_watchers_total",
        "a metric of Kubernetes",
    ),
    ("mi_option_purge_delay", "mimalloc"),
    ("io_ring_ctx_free", "the kernel"),
];
/// Where a path in backticks begins, seen from the top of the repository.
const FOLDERS: [&str; 6] = ["benches/", "loadgen/", "src/", "tests/", "tuning/", ".ci/"];

/// Everything between backticks in a document, or in the comments of a file, with its line.
fn quoted(source: &Source) -> impl Iterator<Item = (usize, &str)> {
    let is_code = source.path.ends_with(".rs");
    let texts = source
        .lines()
        .filter(move |(_, text)| !is_code || text.trim_start().starts_with("//"));
    texts.flat_map(|(line, text)| text.split('`').skip(1).step_by(2).map(move |it| (line, it)))
}

fn is_name(quoted: &str) -> bool {
    let is_snake = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let mut words = quoted.split('_');
    quoted.split('_').count() >= WORDS_MIN
        && words.all(|word| !word.is_empty() && word.chars().all(is_snake))
}

/// Names that neither the code has nor a script.
fn unknown_names(sources: &[Source], documents: &[Source], scripts: &[String]) -> Vec<Finding> {
    let mut known: BTreeSet<&str> = scripts.iter().map(String::as_str).collect();
    known.extend(FOREIGN.map(|(name, _)| name));
    for source in sources {
        let words = source
            .code
            .split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        known.extend(words.filter(|word| is_name(word)));
    }
    let mut findings = Vec::new();
    for source in documents.iter().chain(sources) {
        for (line, name) in quoted(source) {
            if is_name(name) && !known.contains(name) {
                let rule = format!("nothing is called `{name}`");
                findings.push(source.finding(line, rule, "name what is there now"));
            }
        }
    }
    findings
}

/// Paths that lead nowhere: in backticks from the top of the repository, in links from the document's own folder.
fn dead_paths(documents: &[Source], exists: impl Fn(&Path) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for document in documents {
        let folder = Path::new(&document.path).parent().unwrap_or(Path::new(""));
        let named = quoted(document)
            .filter(|(_, it)| FOLDERS.iter().any(|folder| it.starts_with(folder)))
            .filter(|(_, it)| !it.contains([' ', '*', '<']))
            .map(|(line, it)| (line, Path::new(it).to_owned()));
        let linked = document.lines().flat_map(|(line, text)| {
            let targets = text
                .split("](")
                .skip(1)
                .filter_map(|it| it.split([')', '#']).next());
            targets.map(move |it| (line, it))
        });
        let linked = linked
            .filter(|(_, it)| !it.is_empty() && !it.contains("://"))
            .map(|(line, it)| (line, folder.join(it)));
        for (line, path) in named.chain(linked) {
            if !exists(&path) {
                let rule = format!("there is no {}", path.display());
                findings.push(document.finding(line, rule, "name what is there now"));
            }
        }
    }
    findings
}

#[test]
fn what_documents_and_comments_name_is_there() {
    demand_nothing(&unknown_names(rust_files(), &documents(), &scripts()));
}

#[test]
fn paths_in_documents_lead_somewhere() {
    demand_nothing(&dead_paths(&documents(), Path::exists));
}

#[test]
fn a_name_that_is_gone_is_found() {
    let code = "/// Tests: `a_test_that_is_there`, `a_test_that_is_gone`, `two_words`.\n\
                fn a_test_that_is_there() { call(\"a_test_that_is_gone\"); }\n";
    let page =
        "See `a_script_that_is_there` and\n`a_page_names_what_is_gone`, `a --flag_of_four_words`.";
    let sources = [Source::new("src/a.rs", code)];
    let pages = [Source::new("a.md", page)];
    let findings = unknown_names(&sources, &pages, &["a_script_that_is_there".to_owned()]);
    let found: Vec<_> = findings
        .iter()
        .map(|it| (it.file.as_str(), it.line))
        .collect();
    assert_eq!(found, [("a.md", 2), ("src/a.rs", 1)], "{findings:?}");
}

#[test]
fn a_path_that_leads_nowhere_is_found() {
    let page = "`src/a.rs`, `src/gone.rs`, [here](b.md#part), [gone](gone.md), [web](https://a.b), `tests/*.rs`";
    let pages = [Source::new("src/manual/a.md", page)];
    let there = ["src/a.rs", "src/manual/b.md"];
    let findings = dead_paths(&pages, |path| there.iter().any(|it| path == Path::new(it)));
    assert_eq!(findings.len(), 2, "{findings:?}");
}
