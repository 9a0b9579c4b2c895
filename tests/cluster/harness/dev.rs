//! One `margay dev`, and the nodes that it started.
//!
//! It is tied to the test as nodes are, and its nodes are tied to it.

use super::node::margay;
use super::turns::take_turn;
use super::waiting::eventually;
use margay::testing::{Port, Process};
use rustix::process::Signal;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use tempfile::TempDir;

/// A `dev` with its place.
#[derive(Debug)]
pub(crate) struct Dev {
    process: Option<Process>,
    ports: Vec<Port>,
    http_ports: Vec<Port>,
    directory: TempDir,
}

impl Dev {
    /// A place for so many nodes. Nothing runs yet.
    pub(crate) fn place(nodes: u16) -> Self {
        take_turn();
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"));
        Self {
            process: None,
            ports: Port::draw(nodes).expect("ports are free"),
            http_ports: Port::draw(nodes).expect("ports are free"),
            directory: directory.expect("the build folder is writable"),
        }
    }

    /// Where it, and its temporary folders, lie.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The port of its first node.
    pub(crate) fn port(&self) -> String {
        self.ports[0].number().to_string()
    }

    /// Starts it, with these arguments behind the verb.
    pub(crate) fn start(&mut self, arguments: &[&str]) {
        self.start_for_people(&[&["-o", "json"], arguments].concat());
    }

    /// The same, but it prints text.
    pub(crate) fn start_for_people(&mut self, arguments: &[&str]) {
        assert!(self.process.is_none(), "it runs already");
        let parent = std::process::id().to_string();
        let mut command = margay(&["--parent", &parent, "dev"]);
        let output = File::create(self.path("stdout")).expect("the directory is ours");
        command
            .args(arguments)
            .args(["--http-port", &self.http_ports[0].number().to_string()])
            .env("TMPDIR", self.directory())
            .stdin(Stdio::null())
            .stdout(output);
        self.process = Some(Process::start(command, self.path("stderr")));
    }

    /// What it prints once all is well.
    pub(crate) fn ready(&self) -> serde_json::Value {
        eventually("a cluster of dev", || {
            assert_eq!(self.process().ended(), None, "dev has ended");
            let line = fs::read_to_string(self.path("stdout")).unwrap_or_default();
            serde_json::from_str(&line)
        })
    }

    /// The line of that text which begins with these words.
    pub(crate) fn line(&self, words: &str) -> String {
        eventually(words, || {
            assert_eq!(self.process().ended(), None, "dev has ended");
            let text = fs::read_to_string(self.path("stdout")).unwrap_or_default();
            let mut lines = text.split_inclusive('\n').map(str::trim_start);
            let line = lines.find(|it| it.starts_with(words) && it.ends_with('\n'));
            line.map(str::to_owned).ok_or(text)
        })
    }

    /// What it has told so far.
    pub(crate) fn printed(&self) -> String {
        fs::read_to_string(self.path("stderr")).unwrap_or_default()
    }

    /// Sends it a signal.
    pub(crate) fn tell(&self, signal: Signal) {
        self.process().signal(signal.as_raw());
    }

    /// Waits for its end.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.process.take().expect("it runs").wait()
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("it runs")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.printed());
        }
    }
}
