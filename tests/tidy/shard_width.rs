//! `Shard` stays narrow: a subject gets what it uses as parameters, so that it can be read without `Shard` beside it.
//!
//! This rule counts the methods of `Shard`, the functions that take one, and the files that have either. Lower the
//! limits when the counts fall.

use crate::source::{Source, rust_files};

const FUNCTIONS_MAX: usize = 159;
const FILES_MAX: usize = 21;

const REMEDY: &str = "give the function to the struct of its subject, and lend it what it uses";

/// Does this text name the type `Shard`?
fn names_shard(text: &str) -> bool {
    let mut words = text.split(|letter: char| !(letter.is_alphanumeric() || letter == '_'));
    words.any(|word| word == "Shard")
}

/// The methods of `Shard` in a file, and its other functions whose signatures name one. Its tests do not count.
fn functions_of_shard(source: &Source) -> usize {
    let code = source
        .code
        .split("\nmod tests {")
        .next()
        .unwrap_or_default();
    let (mut count, mut at, mut is_in_shard) = (0, 0, false);
    for line in code.split_inclusive('\n') {
        let head = || code[at..].split(['{', ';']).next().unwrap_or_default();
        if line.starts_with("impl") {
            is_in_shard = names_shard(head());
        } else if line.starts_with('}') {
            is_in_shard = false;
        } else if line.split_whitespace().any(|word| word == "fn") {
            count += usize::from(is_in_shard || names_shard(head()));
        }
        at += line.len();
    }
    count
}

#[test]
fn few_functions_in_few_files_see_the_whole_shard() {
    let sources = rust_files().iter();
    let sources = sources.filter(|it| it.is_in(&["src/engine/shard/"]) && !it.is_test());
    let counts = sources.map(|source| (&source.path, functions_of_shard(source)));
    let counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
    let (files, functions) = (counts.len(), counts.iter().map(|it| it.1).sum::<usize>());
    assert!(files > 0, "`Shard` is not where this rule looks for it");
    assert!(
        functions <= FUNCTIONS_MAX,
        "{functions} functions see `Shard`; {REMEDY}: {counts:?}"
    );
    assert!(
        files <= FILES_MAX,
        "{files} files see `Shard`; {REMEDY}: {counts:?}"
    );
}

#[test]
fn a_method_of_the_shard_and_a_function_that_takes_one_are_counted() {
    let count = |text| functions_of_shard(&Source::new("src/engine/shard/space.rs", text));
    let methods = "impl<S: Seams> Shard<S> {\n    fn a() {}\n    pub fn b() {\n    }\n}\nfn c() {}";
    assert_eq!(count(methods), 2);
    assert_eq!(count("fn a<S>(\n    shard: &mut Shard<S>,\n) {}"), 1);
    assert_eq!(
        count("impl<S> ShardContext<S> {\n    fn a(id: ShardId) {}\n}"),
        0
    );
}
