//! Nodes of the binary that Cargo built, and its command line. `margay::testing` starts, watches and ends them.

pub(crate) use margay::testing::Node;
use std::path::Path;
use std::process::Command;

/// A node on this directory. Nothing is formatted or started yet.
pub(crate) fn node_on(data: &Path) -> Node {
    Node::new(env!("CARGO_BIN_EXE_margay"), data)
}

/// A node on a new directory below `parent`. It does not run yet.
///
/// One of `n1` to `n3` has epoll, and in every other test also buffered files. The name of the test decides.
pub(crate) fn formatted(parent: &Path, name: &str) -> Node {
    let mut node = node_on(&parent.join(name));
    let test = crc32c::crc32c(std::thread::current().name().unwrap_or_default().as_bytes());
    if name.bytes().map(u32::from).sum::<u32>() % 3 == test % 3 {
        node.add_setting("io.driver=epoll");
        if test.is_multiple_of(2) {
            node.add_setting("io.direct=off");
        }
    }
    node.format();
    node
}

/// The setting for a time from now, such as `1 hour` or `-1 minute`.
pub(crate) fn found_until(time: &str) -> String {
    let date = Command::new("date")
        .args(["-u", "-d", time, "+%FT%TZ"])
        .output();
    let date = String::from_utf8(date.expect("it is installed").stdout);
    format!("cluster.found_until={}", date.expect("it is text").trim())
}

/// Waits until the log of a node has these words.
#[track_caller]
pub(crate) fn demand_logged(node: &Node, words: &str) {
    super::eventually(words, || {
        let log = node.log();
        log.contains(words).ok_or(log)
    });
}

/// Lists the running test as skipped if not.
pub(crate) fn has_io_uring() -> bool {
    let tried = margay::runtime::try_io_uring(1);
    tried
        .inspect_err(|it| super::skip("io_uring", &it.to_string()))
        .is_ok()
}

/// Any run of the binary, without variables that would change what it does.
pub(crate) fn margay(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_margay"));
    command.args(arguments);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("MARGAY_") {
            command.env_remove(name);
        }
    }
    command
}

/// A path as an argument.
pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("temporary paths are text")
}
