//! Nodes of the binary that Cargo built, and its command line. `margay::testing` starts, watches and ends them.

pub(crate) use margay::testing::Node;
use std::path::Path;
use std::process::Command;

/// A node on this directory. Nothing is formatted or started yet.
pub(crate) fn node_on(data: &Path) -> Node {
    Node::new(env!("CARGO_BIN_EXE_margay"), data)
}

/// A node on a new directory below `parent`. It does not run yet.
pub(crate) fn formatted(parent: &Path, name: &str) -> Node {
    let node = node_on(&parent.join(name));
    node.format();
    node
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
