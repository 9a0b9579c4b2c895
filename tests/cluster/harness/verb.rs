//! A command of `margay` that runs for a while, such as `lock` or `kv watch`.

use super::cluster::Cluster;
use super::node::margay;
use super::waiting::eventually;
use rustix::process::{Pid, Signal, kill_process};
use std::process::{Child, Stdio};
use tempfile::NamedTempFile;

/// A process that is killed when this is dropped.
pub(crate) struct Verb {
    process: Child,
    printed: NamedTempFile,
}

impl Verb {
    pub(crate) fn start(cluster: &Cluster, words: &[&str]) -> Self {
        let printed = NamedTempFile::new_in(cluster.directory()).expect("it is ours");
        let output = || printed.as_file().try_clone().expect("a descriptor is free");
        let mut command = margay(&["-e", &cluster.endpoints().join(","), "--timeout", "30s"]);
        command
            .args(words)
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output());
        Self {
            process: command.spawn().expect("the binary was built"),
            printed,
        }
    }

    /// What it has printed so far, on both outputs.
    pub(crate) fn printed(&self) -> String {
        std::fs::read_to_string(self.printed.path()).expect("it is ours")
    }

    /// Waits until it prints these words, and returns the rest of their line.
    pub(crate) fn says(&self, words: &str) -> String {
        eventually(words, || {
            let printed = self.printed();
            let rest = printed
                .split_once(words)
                .and_then(|(_, rest)| rest.split_once('\n'));
            rest.map(|(rest, _)| rest.to_owned()).ok_or(printed)
        })
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it was not waited for yet");
    }

    pub(crate) fn demand_exit(&mut self, code: i32) {
        let ended = eventually("its end", || {
            self.process
                .try_wait()
                .expect("it is our child")
                .ok_or("it runs")
        });
        assert_eq!(ended.code(), Some(code), "{}", self.printed());
    }
}

impl Drop for Verb {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
