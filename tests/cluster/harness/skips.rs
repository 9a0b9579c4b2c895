//! A test that cannot run on this host says so, where a person sees it and where `.ci/run` looks.

use std::fs::OpenOptions;
use std::io::{Write, stderr};

/// Names the file in which `.ci/run` collects what was skipped.
const LIST: &str = "MARGAY_SKIPPED";

/// Says that the running test shows nothing here. `need` is the word by which `.ci/skipped` knows what is lacking.
pub(crate) fn skip(need: &str, why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let what = format!("{} {test}", env!("CARGO_CRATE_NAME"));
    let why = why.trim().replace(['\t', '\n'], " ");
    // Of a test that passes, `eprintln!` shows nothing. Each line is one write, so those of two tests do not mix.
    let line = format!("SKIPPED {what}: {why}\n");
    stderr().write_all(line.as_bytes()).expect("it is open");
    if let Some(list) = std::env::var_os(LIST) {
        let list = OpenOptions::new().create(true).append(true).open(list);
        let line = format!("{need}\t{what}\t{why}\n");
        let written = list.and_then(|mut list| list.write_all(line.as_bytes()));
        written.expect("MARGAY_SKIPPED names a file that can be written");
    }
}
