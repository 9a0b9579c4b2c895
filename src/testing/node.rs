//! One node: its directory as long as it lives, its process for now.

use super::port::Port;
use super::process::{self, POLL_INTERVAL, Process, WAIT_TIMEOUT};
use super::program::Program;
use margay_client::operator::{self, Deadline};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{Formation, Status, StatusRequest};
use rustix::process::{Signal, getpid};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

/// How long a pause waits for all threads to stop. One that hangs in the kernel never does.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// One question to a node.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Replicas in one answer.
const PAGE_GROUPS: u32 = 1_000;
/// Lines of a log that a failing test shows.
const LINES_SHOWN: usize = 40;

/// A node on this machine, of a [`Cluster`](super::Cluster) or by itself. Its process is killed when this is dropped;
/// if the test is failing, the end of its log is printed first.
///
/// A change of its binary, address, cores or settings takes effect at its next start. All functions panic when the node
/// does not do what the test asks for.
#[derive(Debug)]
pub struct Node {
    program: Program,
    data: PathBuf,
    address: String,
    /// Those that it had before stay claimed: other nodes may still dial them, and it may return to one.
    ports: Vec<Port>,
    cores: String,
    settings: Vec<String>,
    wrapper: Vec<String>,
    process: Option<Process>,
}

impl Node {
    /// A node that runs this binary on the directory `data`, with one shard, the profile `laptop` and a free port of
    /// loopback. Its log is the file beside the directory, with `.log` added. Nothing is formatted or started yet, and
    /// the caller removes both.
    #[must_use]
    #[track_caller]
    pub fn new(binary: impl Into<PathBuf>, data: impl Into<PathBuf>) -> Self {
        Self::of(Program::Built(binary.into()), data.into())
    }

    #[track_caller]
    pub(super) fn of(program: Program, data: PathBuf) -> Self {
        let mut node = Self {
            program,
            data,
            address: String::new(),
            ports: Vec::new(),
            cores: "anywhere:1".to_owned(),
            settings: Vec::new(),
            wrapper: Vec::new(),
            process: None,
        };
        node.change_port();
        node
    }

    /// Its data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// Gives it a new address: another free port of loopback.
    #[track_caller]
    pub fn change_port(&mut self) {
        let port = Port::draw(1).expect("a port is free").remove(0);
        self.address = format!("127.0.0.1:{}", port.number());
        self.ports.push(port);
    }

    /// Gives it this address, such as one that it had before.
    pub fn set_address(&mut self, address: &str) {
        address.clone_into(&mut self.address);
    }

    /// Lets it run another binary, as in an upgrade.
    pub fn set_binary(&mut self, binary: impl Into<PathBuf>) {
        self.program = Program::Built(binary.into());
    }

    /// Sets `--cores`: `anywhere:3` gives it three shards.
    pub fn set_cores(&mut self, cores: &str) {
        cores.clone_into(&mut self.cores);
    }

    /// Adds a `--set`, such as `log.segment_bytes=4MiB`.
    pub fn add_setting(&mut self, setting: &str) {
        self.settings.push(setting.to_owned());
    }

    /// Puts these words in front of its command line, in place of earlier ones. They name a program that becomes the
    /// server and does not fork, such as `prlimit --nofile=600`.
    pub fn start_through(&mut self, wrapper: Vec<String>) {
        self.wrapper = wrapper;
    }

    /// Makes its directory.
    #[track_caller]
    pub fn format(&self) {
        let words = ["format", "--data"].map(OsStr::new);
        self.program
            .run(&[&words[..], &[self.data.as_os_str()]].concat());
    }

    /// Kills it, and gives it a new, blank directory, as if its disk was replaced. It keeps its address and its log.
    #[track_caller]
    pub fn wipe(&mut self) {
        self.kill();
        if let Err(error) = fs::remove_dir_all(&self.data) {
            let data = self.data.display();
            assert!(error.kind() == ErrorKind::NotFound, "{data}: {error}");
        }
        self.format();
    }

    /// Starts it, and waits until it answers.
    #[track_caller]
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_it_answers();
    }

    /// Starts it, and waits for nothing.
    #[track_caller]
    pub fn spawn(&mut self) {
        assert!(!self.is_running(), "node {} runs already", self.name());
        let mut command = self.command();
        // Ctrl-C is for the tests, and their nodes end with them.
        command.process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        self.process = Some(self.program.starter().start(command, &self.log_file()));
    }

    /// The command line that runs it, for a test that starts the process itself. That process ends with the thread
    /// that starts it.
    #[must_use]
    pub fn command(&self) -> Command {
        let parent = getpid().as_raw_nonzero().to_string();
        let listen = format!("listen={}", self.address);
        let mut words = vec!["--parent", &parent, "run", "--profile", "laptop"];
        words.extend(["--cores", &self.cores, "--set", &listen]);
        words.extend(self.settings.iter().flat_map(|it| ["--set", it]));
        let mut words: Vec<OsString> = words.into_iter().map(OsString::from).collect();
        words.extend(["--data".into(), self.data.clone().into()]);
        self.program.command(&self.wrapper, &words)
    }

    /// Waits until it answers, after [`spawn`](Self::spawn).
    #[track_caller]
    pub fn wait_until_it_answers(&self) {
        let (deadline, name) = (Deadline::after(WAIT_TIMEOUT), self.name());
        while let Err(error) = operator::node_info(&self.address, REQUEST_TIMEOUT) {
            if let Some(status) = self.process().ended() {
                panic!("node {name} ended with {status}");
            }
            assert!(
                deadline.pause(POLL_INTERVAL),
                "node {name} does not answer: {error}"
            );
        }
    }

    /// Stops its time, as a machine that hangs: its connections stay open, and nothing is answered.
    #[track_caller]
    pub fn pause(&self) {
        self.process().send(Signal::STOP);
        // The signal reaches one thread, and the others go on until that one gets a processor.
        let deadline = Deadline::after(STOP_TIMEOUT);
        while self.process().has_running_thread() && deadline.pause(POLL_INTERVAL) {}
    }

    /// Lets it go on after a [`pause`](Self::pause).
    #[track_caller]
    pub fn resume(&self) {
        self.process().send(Signal::CONT);
    }

    /// Kills it with SIGKILL. Does nothing if it is not running.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Tells it to end in good order, also if it is paused, and gives what it ended with.
    #[track_caller]
    pub fn stop(&mut self) -> ExitStatus {
        self.process().send(Signal::TERM);
        self.resume();
        self.wait()
    }

    /// Waits until it has ended by itself.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let status = self.process().wait();
        self.process = None;
        status
    }

    /// Whether it was started and has not ended. A paused node counts as running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.ended().is_none())
    }

    /// Its process, from its start until it is killed, stopped or waited for.
    #[must_use]
    #[track_caller]
    pub fn process(&self) -> &Process {
        let Some(process) = &self.process else {
            panic!("node {} does not run", self.name());
        };
        process
    }

    /// What it says of itself, with all of its replicas.
    ///
    /// # Errors
    /// Why it does not answer.
    pub fn status(&self) -> Result<Status, String> {
        let page = |from_group| {
            let request = StatusRequest {
                from_group,
                groups_max: PAGE_GROUPS,
            };
            operator::status(&self.address, &request, REQUEST_TIMEOUT).map_err(|it| it.to_string())
        };
        let mut status = page(GroupId::SYSTEM)?;
        while let Some(from_group) = status.more_from {
            let next = page(from_group)?;
            status.groups.extend(next.groups);
            status.more_from = next.more_from.filter(|more| *more > from_group);
        }
        Ok(status)
    }

    /// Its number in its cluster, as the verbs of `margay` take it. It must run.
    #[must_use]
    #[track_caller]
    pub fn number(&self) -> NodeId {
        match operator::node_info(&self.address, WAIT_TIMEOUT).map(|info| info.formation) {
            Ok(Formation::Member { node, .. }) => node,
            Ok(Formation::Blank) => panic!("node {} belongs to no cluster", self.name()),
            Err(error) => panic!("node {} does not answer: {error}", self.name()),
        }
    }

    /// All that it has printed, in all of its lives.
    #[must_use]
    pub fn log(&self) -> String {
        process::read(&self.log_file())
    }

    /// Whether it was started, and neither killed, stopped nor waited for since. It may have ended by itself.
    pub(super) fn has_process(&self) -> bool {
        self.process.is_some()
    }

    fn name(&self) -> String {
        let name = self.data.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    fn log_file(&self) -> PathBuf {
        self.data.with_added_extension("log")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        let state = match self.process.as_ref().map(Process::ended) {
            Some(None) => "runs".to_owned(),
            Some(Some(status)) => format!("ended with {status}"),
            None => "was stopped or killed by the test".to_owned(),
        };
        eprintln!("--- node {} at {} {state}", self.name(), self.address);
        eprintln!("{}", process::last_lines(&self.log(), LINES_SHOWN));
    }
}
