//! Controls one server node in a test. A `Node` keeps its data directory and settings, while its process can be
//! started, paused, stopped and killed repeatedly.

use super::port::Port;
use super::process::{self, POLL_INTERVAL, Process, WAIT_TIMEOUT};
use super::program::Program;
use core::net::SocketAddr;
use margay_client::operator::{self, Deadline};
use margay_node::config::CERTIFICATE_FILES;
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

/// How long `pause` waits for all threads of the process to stop. A thread that hangs in the kernel never stops.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of one request to a node.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of replicas to request in one status response.
const REPLICAS_PER_PAGE: u32 = 1_000;
/// The number of log lines that are printed for each node when a test fails.
const LINES_SHOWN: usize = 40;

/// A server node on this host, either standalone or part of a [`Cluster`](super::Cluster). Dropping it kills its
/// process. If the test is failing at that time, the end of the node's log is printed first.
///
/// A change of the binary, address, cores or settings takes effect at the node's next start. The methods panic if the
/// node does not do what they request, unless they return a `Result`.
#[derive(Debug)]
pub struct Node {
    program: Program,
    data: PathBuf,
    address: String,
    /// All ports that the node has been given. Earlier ports stay reserved, because other nodes may still connect to
    /// them, and the node may return to one of them.
    ports: Vec<Port>,
    /// The value of the option `--cores`.
    cores: String,
    settings: Vec<String>,
    /// The command that is put in front of the node's command line, if any.
    wrapper: Vec<String>,
    process: Option<Process>,
}

impl Node {
    /// Creates a node that runs `binary` with the data directory `data`. The node has one shard, a free loopback port,
    /// and the settings of `--profile laptop`. It logs to a file whose path is `data` with `.log` appended.
    ///
    /// The directory is not formatted and the process is not started yet. The caller is responsible for removing the
    /// directory and the log file.
    #[must_use]
    #[track_caller]
    pub fn new(binary: impl Into<PathBuf>, data: impl Into<PathBuf>) -> Self {
        Self::of(Program::Binary(binary.into()), data.into())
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

    /// Returns the node's data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the address on which the node listens.
    #[must_use]
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// Gives the node a new address, with another free loopback port.
    #[track_caller]
    pub fn change_port(&mut self) {
        let port = Port::draw(1).expect("a port is free").remove(0);
        self.address = format!("127.0.0.1:{}", port.number());
        self.ports.push(port);
    }

    /// Sets the node's address, for example to an address that it had before.
    pub fn set_address(&mut self, address: &str) {
        address.clone_into(&mut self.address);
    }

    /// Sets the binary that the node runs, for example to test an upgrade.
    pub fn set_binary(&mut self, binary: impl Into<PathBuf>) {
        self.program = Program::Binary(binary.into());
    }

    /// Sets the node's `--cores` option. For example, `anywhere:3` gives the node three shards.
    pub fn set_cores(&mut self, cores: &str) {
        cores.clone_into(&mut self.cores);
    }

    /// Adds a setting that is passed with `--set`, such as `log.segment_bytes=4MiB`.
    pub fn add_setting(&mut self, setting: &str) {
        self.settings.push(setting.to_owned());
    }

    /// Sets a wrapper command, such as `prlimit --nofile=600`, without starting the node. From the next start on, the
    /// wrapper is put in front of the node's command line. It replaces any earlier wrapper. The wrapper must `exec` the
    /// server, and must not fork.
    pub fn start_through(&mut self, wrapper: Vec<String>) {
        self.wrapper = wrapper;
    }

    /// Creates and formats the node's data directory.
    #[track_caller]
    pub fn format(&self) {
        let arguments = ["format", "--data"].map(OsStr::new);
        self.program
            .run(&[&arguments[..], &[self.data.as_os_str()]].concat());
    }

    /// Kills the node and gives it a new, blank data directory, as if its disk had been replaced. The node keeps its
    /// address and its log file.
    #[track_caller]
    pub fn wipe(&mut self) {
        self.kill();
        if let Err(error) = fs::remove_dir_all(&self.data) {
            let data = self.data.display();
            assert!(error.kind() == ErrorKind::NotFound, "{data}: {error}");
        }
        self.format();
    }

    /// Starts the node, and waits until it answers requests.
    #[track_caller]
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_it_answers();
    }

    /// Starts the node's process, without waiting until it answers.
    #[track_caller]
    pub fn spawn(&mut self) {
        assert!(!self.is_running(), "node {} runs already", self.name());
        let mut command = self.command();
        // A separate process group keeps Ctrl-C from reaching the node. Ctrl-C ends the test process, and the node ends
        // with that process.
        command.process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        self.process = Some(self.program.starter().start(command, &self.log_file()));
    }

    /// Returns the command that runs the node, for a test that spawns the process itself. That process ends when the
    /// thread that spawned it ends.
    #[must_use]
    pub fn command(&self) -> Command {
        let parent = getpid().as_raw_nonzero().to_string();
        let listen = format!("listen={}", self.address);
        let mut arguments = vec!["--parent", &parent, "run", "--profile", "laptop"];
        arguments.extend(["--cores", &self.cores, "--set", &listen]);
        if self.is_plain_beyond_loopback() {
            arguments.extend(["--set", "security.mode=off"]);
        }
        arguments.extend(self.settings.iter().flat_map(|it| ["--set", it]));
        let mut arguments: Vec<OsString> = arguments.into_iter().map(OsString::from).collect();
        arguments.extend(["--data".into(), self.data.clone().into()]);
        self.program.command(&self.wrapper, &arguments)
    }

    /// Returns whether the test has given the node an address beyond loopback, but no certificates. The node would then
    /// refuse to start with its default `security.mode`.
    fn is_plain_beyond_loopback(&self) -> bool {
        let settings = || self.settings.iter().filter_map(|it| it.split_once('='));
        let addresses = settings().filter(|(key, _)| key.trim().ends_with("listen"));
        let addresses = addresses.flat_map(|(_, list)| list.split(','));
        let mut addresses = addresses
            .chain([self.address.as_str()])
            .filter_map(|it| it.trim().parse::<SocketAddr>().ok());
        addresses.any(|it| !it.ip().to_canonical().is_loopback())
            && !settings().any(|(key, _)| key.trim().starts_with("security."))
            && !CERTIFICATE_FILES
                .iter()
                .any(|it| self.data.join(it).exists())
    }

    /// Waits until the node answers requests. Call this after [`spawn`](Self::spawn).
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

    /// Suspends the node with SIGSTOP, to simulate a host that hangs. Its connections stay open, but it answers
    /// nothing.
    #[track_caller]
    pub fn pause(&self) {
        self.process().send(Signal::STOP);
        // The kernel delivers the signal to one thread, and the other threads keep running until that thread is
        // scheduled. Wait until all threads have stopped.
        let deadline = Deadline::after(PAUSE_TIMEOUT);
        while self.process().has_running_thread() && deadline.pause(POLL_INTERVAL) {}
    }

    /// Lets the node continue after a [`pause`](Self::pause).
    #[track_caller]
    pub fn resume(&self) {
        self.process().send(Signal::CONT);
    }

    /// Kills the node with SIGKILL. Does nothing if the node is not running.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Stops the node gracefully with SIGTERM, even if it is paused. Waits until it has exited, and returns its exit
    /// status.
    #[track_caller]
    pub fn stop(&mut self) -> ExitStatus {
        self.process().send(Signal::TERM);
        self.resume();
        self.wait()
    }

    /// Waits until the node exits by itself, and returns its exit status.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let status = self.process().wait();
        self.process = None;
        status
    }

    /// Returns whether the node was started and has not exited. A paused node counts as running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.ended().is_none())
    }

    /// Returns the node's process. Panics if the node was not started, or has since been killed, stopped or waited for.
    #[must_use]
    #[track_caller]
    pub fn process(&self) -> &Process {
        let Some(process) = &self.process else {
            panic!("node {} does not run", self.name());
        };
        process
    }

    /// Requests the node's status, including all of its replicas.
    ///
    /// # Errors
    /// Returns the reason if the node does not answer.
    pub fn status(&self) -> Result<Status, String> {
        let page = |from_group| {
            let request = StatusRequest {
                from_group,
                groups_max: REPLICAS_PER_PAGE,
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

    /// Returns the node's number in its cluster, by which `margay` commands refer to it. The node must be running, and
    /// must be a member of a cluster.
    #[must_use]
    #[track_caller]
    pub fn number(&self) -> NodeId {
        match operator::node_info(&self.address, WAIT_TIMEOUT).map(|info| info.formation) {
            Ok(Formation::Member { node, .. }) => node,
            Ok(Formation::Blank) => panic!("node {} belongs to no cluster", self.name()),
            Err(error) => panic!("node {} does not answer: {error}", self.name()),
        }
    }

    /// Returns everything that the node has logged, across all of its restarts.
    #[must_use]
    pub fn log(&self) -> String {
        process::read(&self.log_file())
    }

    /// Returns whether the node was started, and has not been killed, stopped or waited for since. Its process may have
    /// exited by itself.
    pub(super) fn has_process(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the name of the data directory, which identifies the node in messages.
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
