//! A command of `margay` that runs for a while, such as `lock` or `kv watch`.

use super::cluster::Cluster;
use super::node::margay;
use super::waiting::eventually;
use margay::testing::Process;
use rustix::process::{Pid, Signal};
use std::process::{Command, ExitStatus, Stdio};

/// A process that is killed when this is dropped.
pub(crate) struct Verb(Process);

impl Verb {
    pub(crate) fn start(cluster: &Cluster, words: &[&str]) -> Self {
        let mut command = margay(&["-e", &cluster.endpoints().join(","), "--timeout", "30s"]);
        command.args(words).stdin(Stdio::null());
        Self::of(cluster, command)
    }

    /// Starts any program, such as a shell that runs `margay`.
    pub(crate) fn of(cluster: &Cluster, mut command: Command) -> Self {
        let printed = tempfile::Builder::new()
            .append(true)
            .tempfile_in(cluster.directory());
        let (output, log) = printed.expect("it is ours").keep().expect("it is ours");
        command.stdout(output);
        Self(Process::start(command, log))
    }

    /// What it has printed so far, on both outputs.
    pub(crate) fn printed(&self) -> String {
        self.0.log()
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

    pub(crate) fn id(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed()).expect("it is positive")
    }

    /// Returns the exit status, or `None` while the command runs.
    pub(crate) fn ended(&self) -> Option<ExitStatus> {
        self.0.ended()
    }

    pub(crate) fn wait(&self) -> ExitStatus {
        self.0.wait()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.0.signal(signal.as_raw());
    }

    pub(crate) fn demand_exit(&mut self, code: i32) {
        assert_eq!(self.0.wait().code(), Some(code), "{}", self.printed());
    }
}
