//! Runs the commands of README.md and of the manual's index, and compares their output with the samples there.
//!
//! The commands are taken from the pages. Only hosts, ports, directories, sizes and timeouts are replaced, so that the
//! commands fit on one busy host.

use crate::harness::{Dev, take_turn, text};
use crate::open_loop::generator;
use margay::testing::{Port, Process};
use std::path::Path;
use std::process::{Command, Stdio};

const README: &str = include_str!("../../README.md");
const INDEX: &str = include_str!("../../src/manual/README.md");
const MARGAY: &str = env!("CARGO_BIN_EXE_margay");
/// The data directory that README uses.
const DATA: &str = "/var/lib/margay";

/// Returns the code blocks of a page that have this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2);
    let of_language = fenced.filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
    of_language.collect()
}

/// Returns the commands of a `console` block that follow this prompt.
fn commands<'a>(block: &'a str, prompt: &str) -> Vec<&'a str> {
    let lines = block.lines();
    lines.filter_map(|it| it.strip_prefix(prompt)).collect()
}

/// Returns a shell for `script`, in which `margay` and `loadgen` are the programs under test.
fn shell(script: &str, directory: &Path) -> Command {
    let programs = Path::new(MARGAY).parent().expect("it is in a folder");
    let patient = "margay() { command margay --timeout 60s \"$@\"; }";
    let mut command = Command::new("/bin/sh");
    command
        .args(["-e", "-c", &format!("{patient}\n{script}")])
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", text(programs)))
        .env("TMPDIR", directory)
        .env("MARGAY_LOG_SEGMENT_BYTES", "8388608")
        .current_dir(directory)
        .stdin(Stdio::null());
    command
}

/// Runs `script`, checks that it ends with one of `exits`, and returns its output.
#[track_caller]
fn run(script: &str, directory: &Path, exits: &[i32]) -> String {
    let output = shell(script, directory).output().expect("there is a shell");
    let is_expected = output.status.code().is_some_and(|it| exits.contains(&it));
    assert!(is_expected, "{script}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that for each line of the sample in `block`, a line of `printed` begins with the same word. The rest of a
/// line depends on the host.
#[track_caller]
fn assert_resembles(printed: &str, block: &str) {
    let sample: Vec<&str> = block.lines().filter(|it| !it.contains("$ ")).collect();
    assert!(!sample.is_empty(), "{block}");
    for word in sample.iter().map(|it| it.split_whitespace().next()) {
        let mut lines = printed.lines();
        let is_printed = lines.any(|it| it.split_whitespace().next() == word);
        assert!(is_printed, "{word:?} in {printed}");
    }
}

#[test]
fn the_first_commands_work_against_dev() {
    let [first, trial] = blocks(README, "sh")[..] else {
        panic!("README has two blocks for the shell");
    };
    // This test starts `dev` without Cargo, and is itself run by the second command.
    let uncommented = first.lines().filter_map(|it| it.split('#').next());
    let first: Vec<&str> = uncommented.map(str::trim).collect();
    assert_eq!(first, ["cargo run -- dev", "tests/run"]);
    let mut dev = Dev::place(3);
    let port: u16 = dev.port().parse().unwrap();
    dev.start(&["--port", &port.to_string()]);
    dev.ready();
    let endpoints = |first: u16| [0, 1, 2].map(|it| format!("127.0.0.1:{}", first + it));
    let run_block = |block: &str| {
        let usual = endpoints(7400).join(",");
        assert!(block.contains(&usual), "{block}");
        let script = block.replace(&usual, &endpoints(port).join(","));
        run(&script, dev.directory(), &[0])
    };
    let printed = run_block(trial);
    // `kv get` adds no line break unless it prints to a terminal.
    let (_, fence) = printed.trim().split_once("hello").expect(&printed);
    assert!(fence.parse::<u64>().is_ok(), "{printed}");
    let printed = run_block(blocks(INDEX, "sh")[0]);
    assert!(printed.contains("\none"), "{printed}");
}

#[test]
fn three_nodes_are_deployed_and_checked_as_readme_says() {
    take_turn();
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (here, ports) = (directory.path(), Port::draw(3).unwrap());
    let [deploy, _, _, tune] = blocks(README, "console")[..] else {
        panic!("README shows four uses");
    };
    let [format, start] = commands(deploy, "n1$ ")[..] else {
        panic!("each node needs two commands");
    };
    let addresses = ports.iter().map(|it| format!("127.0.0.1:{}", it.number()));
    let addresses: Vec<String> = addresses.collect();
    let mut nodes: Vec<Process> = Vec::new();
    for (name, address) in ["n1", "n2", "n3"].into_iter().zip(&addresses) {
        run(&format.replace(DATA, name), here, &[0]);
        let tied = format!("exec margay --parent {} ", std::process::id());
        let mut node = shell(&start.replace(DATA, name).replace("margay ", &tied), here);
        node.env("MARGAY_LISTEN", address)
            .env("MARGAY_SHARDS_CORES", "anywhere:1");
        nodes.push(Process::start(node, here.join(format!("{name}.log"))));
    }
    let script = commands(deploy, "$ ").join("\n");
    let script = script.replace("n1,n2,n3", &addresses.join(","));
    let printed = run(&script.replace("n1", &addresses[0]), here, &[0]);
    assert_eq!(printed.lines().last(), deploy.lines().last(), "{printed}");

    // The exit code is 10 unless this host has an NVMe disk.
    let script = commands(tune, "$ ").join("\n").replace(DATA, "n1");
    assert_resembles(&run(&script, here, &[0, 10]), tune);
}

#[test]
fn the_benchmark_runs_as_readme_says() {
    take_turn();
    assert_eq!(generator().parent(), Path::new(MARGAY).parent());
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let benchmark = blocks(README, "console")[1];
    let script = commands(benchmark, "$ ").join("\n").replace("10s", "1s");
    // The exit code is 11 if other tests have disturbed the measurement.
    let printed = run(&script, directory.path(), &[0, 11]);
    assert_resembles(&printed, benchmark);
    assert!(printed.contains("each applied exactly once"), "{printed}");
}

#[test]
fn scaling_is_measured_as_readme_says() {
    take_turn();
    assert_eq!(generator().parent(), Path::new(MARGAY).parent());
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let scale = blocks(README, "console")[2];
    let script = commands(scale, "$ ").join("\n").replace(DATA, ".");
    let script = format!("{script} --shards 1 --warmup 0s --duration 1s");
    assert_resembles(&run(&script, directory.path(), &[0]), scale);
}
