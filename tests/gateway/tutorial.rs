//! The tutorial of the manual: its listings are the files of `tests/tutorial`, and its commands print what it says.

use crate::harness::{Program, SERVER};
use crate::tools;
use margay::testing::Port;
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;

const CHAPTER: &str = include_str!("../../src/manual/tutorial.md");
const FOLDER: &str = env!("CARGO_MANIFEST_DIR");

fn blocks(language: &str) -> Vec<&'static str> {
    let blocks = CHAPTER.split("```").skip(1).step_by(2);
    let of_language = |block: &'static str| block.strip_prefix(language)?.strip_prefix('\n');
    let blocks = Vec::from_iter(blocks.filter_map(of_language));
    assert!(!blocks.is_empty(), "no block of {language}");
    blocks
}

/// In what the chapter shows, `…` stands for any text.
fn is_shown(printed: &str, shown: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else {
        return printed == shown;
    };
    let after = printed.strip_prefix(start);
    after.is_some_and(|it| {
        (0..=it.len())
            .filter_map(|at| it.get(at..))
            .any(|it| is_shown(it, rest))
    })
}

#[test]
fn its_listings_are_parts_of_its_files() {
    let files = std::fs::read_dir(FOLDER).unwrap();
    let all =
        String::from_iter(files.filter_map(|it| std::fs::read_to_string(it.ok()?.path()).ok()));
    let unindented = |text: &str| Vec::from_iter(text.lines().map(str::trim)).join("\n");
    for block in ["rust,ignore", "python", "js"].into_iter().flat_map(blocks) {
        assert!(
            unindented(&all).contains(&unindented(block)),
            "no file has:\n{block}"
        );
    }
}

#[test]
fn its_commands_print_what_it_shows() {
    let found = (
        tools::python_with_websockets(),
        tools::node(),
        tools::curl(),
    );
    let (Some(python), Some(_), Some(_)) = found else {
        return;
    };
    crate::turns::take_turn();
    let ports = Port::draw(7).unwrap();
    let port = |place: usize| ports[place].number().to_string();
    let programs = Path::new(SERVER).parent().unwrap().display();
    let path = format!(
        "{programs}:{}:{}",
        python.display(),
        std::env::var("PATH").unwrap()
    );
    let start = |line: &str| {
        let line = line.replace("7580", &port(6));
        let mut shell = Command::new("bash");
        shell
            .current_dir(FOLDER)
            .args(["-c", &line])
            .env("PATH", &path);
        shell.env("no_proxy", "*");
        shell.env("MARGAY_TIMEOUT", "60s");
        Program::start(shell.env("MARGAY_ENDPOINTS", format!("127.0.0.1:{}", port(0))))
    };
    let [servers] = blocks("sh")[..] else {
        panic!("one block starts the servers")
    };
    assert!(
        servers.contains("jobd dev ") && servers.contains("jobd gateway --listen 127.0.0.1:7580")
    );
    let mut dev = start(&format!(
        "exec jobd dev --port {} --http-port {}",
        port(0),
        port(3)
    ));
    dev.wait_for("jobd machine show jobs");
    let mut gateway = start("exec jobd gateway --listen 127.0.0.1:7580");
    gateway.wait_for("serving machines");

    let session = format!("\n{}", blocks("console").concat());
    for step in session.trim_end().split("\n$ ").skip(1) {
        let (line, shown) = step.split_once('\n').unwrap_or((step, ""));
        let printed = start(&format!("exec 2>&1\n{line}\ntrue")).succeeds();
        assert!(is_shown(printed.trim_end(), shown), "$ {line}\n{printed}");
    }
    let said = dev.said();
    let suggested = said
        .lines()
        .find(|it| it.contains("jobd call jobs"))
        .unwrap();
    assert_eq!(start(suggested).succeeds(), "\"Added\"\n");
    dev.signal(Signal::TERM);
    dev.succeeds();
}
