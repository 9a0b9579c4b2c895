//! Porcupine, a checker of linearizability that we did not write. `porcupine/main.go` has its models.

use super::node::text;
use super::skips::skip;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The checker, and the file from which it reads a history.
pub(crate) struct Porcupine {
    program: PathBuf,
    history: PathBuf,
}

impl Porcupine {
    /// Builds it in this directory. Without Go, or without its module, says so.
    pub(crate) fn build(directory: &Path) -> Option<Self> {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/porcupine");
        let go = |words: &[&str]| Command::new("go").args(words).current_dir(source).output();
        if !go(&["mod", "download"]).is_ok_and(|it| it.status.success()) {
            let why = "Go is not installed, or cannot get Porcupine: linearizability is not judged";
            skip("go", why);
            return None;
        }
        let [program, history] = ["checker", "history.json"].map(|name| directory.join(name));
        let built = go(&["build", "-buildvcs=false", "-o", text(&program)]).expect("it ran before");
        assert!(built.status.success(), "{built:?}");
        Some(Self { program, history })
    }

    /// `Ok`, `Illegal`, or `Unknown` if its time ran out.
    pub(crate) fn verdict(&self, model: &str, operations: &[impl Serialize]) -> String {
        let json = serde_json::to_vec(operations).expect("they are plain data");
        std::fs::write(&self.history, json).expect("the directory is ours");
        let mut command = Command::new(&self.program);
        let judged = command.arg(model).arg(&self.history).output();
        let judged = judged.expect("it was built");
        assert!(judged.status.success(), "{judged:?}");
        String::from_utf8_lossy(&judged.stdout).trim().to_owned()
    }
}
