//! Starts, watches and stops the node processes of `margay dev`.
//!
//! No node process is left behind, however `dev` ends:
//!
//! * Normally the nodes get SIGTERM, and are killed if they do not stop in time.
//! * If a node cannot be spawned, dropping `DevNodes` kills those that were already started.
//! * If `dev` itself is killed, the kernel kills the nodes.

use super::folder::{DevNodeSpec, listen_address};
use crate::local::data_directory::io_failure;
use crate::local::parent;
use crate::terminal::Globals;
use crate::terminal::shell_word::quoted;
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::Signals;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

/// How long a node may take to exit after SIGTERM. It needs this time to hand over the groups that it leads, and to
/// write its data.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How many lines from the end of a node's log are shown when the node has exited.
const LINES_SHOWN: usize = 8;

/// The options that every node of `dev` gets, because the nodes share one host.
const SHARED_HOST_OPTIONS: [&str; 4] = ["--cores", "anywhere:1", "--profile", "laptop"];

/// Lets a restarted cluster of one node serve at once. Nobody puts back old copies of a disk under `dev`.
const SKIP_LISTENING: &str = "--skip-listening";

/// A node and its process.
#[derive(Debug)]
pub(super) struct DevNode {
    pub(super) spec: DevNodeSpec,
    /// `None` after the process has ended and was reaped.
    child: Option<Child>,
}

/// The nodes of the cluster.
#[derive(Debug)]
pub(super) struct DevNodes(Vec<DevNode>);

/// The report about a node that exited without being asked to stop.
#[derive(Debug)]
pub(super) struct NodeExit {
    /// A failure that contains the node's name, its exit status and its last log lines.
    failure: Failure,
    spec: DevNodeSpec,
}

impl NodeExit {
    /// Returns the failure to report if `dev` stops because of this node.
    pub(super) fn failure(self) -> Failure {
        self.failure
    }

    /// Returns the failure to report if the other nodes keep running. It includes the command that restarts this node.
    pub(super) fn failure_with_restart_hint(self) -> Failure {
        let words = run_arguments(&self.spec);
        let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
        let run_line = words.join(" ");
        self.failure
            .with("log", self.spec.log.display())
            .remedy(format!("margay {run_line}   starts it again"))
    }
}

impl DevNodes {
    /// Starts a node process for each element of `specs`.
    ///
    /// # Errors
    /// Fails if a log file or a process cannot be created. The processes that were already started are then killed.
    pub(super) fn start(specs: Vec<DevNodeSpec>, globals: &Globals) -> Result<Self, Failure> {
        let mut nodes = Self(Vec::new());
        for spec in specs {
            let child = spawn(&spec, globals)?;
            nodes.0.push(DevNode {
                spec,
                child: Some(child),
            });
        }
        Ok(nodes)
    }

    /// Returns the nodes, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &DevNode> {
        self.0.iter()
    }

    /// Returns whether at least one node process has not been reaped yet.
    pub(super) fn is_any_running(&self) -> bool {
        self.0.iter().any(|node| node.child.is_some())
    }

    /// Reaps and returns the nodes that have exited since the last call.
    pub(super) fn take_ended(&mut self) -> Vec<NodeExit> {
        let ended = |node: &mut DevNode| {
            let status = node.take_ended()?;
            Some(NodeExit {
                failure: node.exit_failure(status),
                spec: node.spec.clone(),
            })
        };
        self.0.iter_mut().filter_map(ended).collect()
    }

    /// Sends SIGTERM to all nodes, and waits for them to exit. Kills the remaining nodes if `dev` receives another
    /// signal, or after `STOP_TIMEOUT`.
    ///
    /// # Errors
    /// Returns the failure of the first node that exited with an error or had to be killed.
    pub(super) fn stop(&mut self, signals: &Signals) -> Result<(), Failure> {
        // Signal all nodes before waiting for any, so that they stop in parallel.
        for node in &self.0 {
            node.send_signal(Signal::TERM);
        }
        let deadline = Deadline::after(STOP_TIMEOUT);
        let mut outcome = Ok(());
        while self.is_any_running() {
            for node in &mut self.0 {
                if let Some(status) = node.take_ended().filter(|status| !is_clean_exit(*status)) {
                    outcome = outcome.and(Err(node.exit_failure(status)));
                }
            }
            if !self.is_any_running() {
                break;
            }
            if signals.wait_timeout(PAUSE).unwrap_or(true) {
                return outcome.and(self.kill("a second signal arrived while it was stopping"));
            }
            if deadline.left().is_none() {
                return outcome.and(self.kill("it did not stop in time"));
            }
        }
        outcome
    }

    /// Kills the nodes that are still running. Returns `Ok` only if there were none. Otherwise, the error names the
    /// first killed node, with `why` as the reason.
    fn kill(&mut self, why: &str) -> Result<(), Failure> {
        let mut outcome = Ok(());
        for node in &mut self.0 {
            let Some(child) = &mut node.child else {
                continue;
            };
            // If the process has already ended, this only reaps it.
            let _ = child.kill();
            let _ = child.wait();
            node.child = None;
            let failure = Failure::new(Code::NodeKilled)
                .with("node", &node.spec.name)
                .with("reason", why);
            outcome = outcome.and(Err(failure));
        }
        outcome
    }
}

impl Drop for DevNodes {
    fn drop(&mut self) {
        // There is no caller that could receive the error.
        let _ = self.kill("dev gave up");
    }
}

impl DevNode {
    /// Returns the process id, or `None` once the process has been reaped.
    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Reaps the process if it has exited, and returns its exit status. Later calls return `None`.
    fn take_ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(status)
    }

    fn send_signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            // An ended process keeps its id until it is reaped, so the signal cannot reach another process.
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    /// Builds the failure that reports this node's exit, with the last lines of its log.
    fn exit_failure(&self, status: ExitStatus) -> Failure {
        let spec = &self.spec;
        let log = fs::read(&spec.log).unwrap_or_default();
        Failure::new(Code::NodeEnded)
            .with("node", format!("{} {}", spec.name, spec.address))
            .with("ended", status)
            .with("it said", last_lines(&String::from_utf8_lossy(&log)))
    }
}

/// Returns whether a node exited as expected after SIGTERM. A node that has not set up its signal handling yet is
/// terminated by the signal itself, which also counts as expected.
fn is_clean_exit(status: ExitStatus) -> bool {
    status.success() || status.signal() == Some(Signal::TERM.as_raw())
}

/// Returns the arguments of the `margay run` command that starts this node.
fn run_arguments(spec: &DevNodeSpec) -> Vec<String> {
    let mut arguments = vec![
        "run".to_owned(),
        "--data".to_owned(),
        spec.data.display().to_string(),
        "--set".to_owned(),
        format!("listen={}", listen_address(spec.address, spec.listen)),
    ];
    if let Some(http) = spec.http.map(|it| listen_address(it, spec.listen)) {
        arguments.extend(["--set".to_owned(), format!("http.listen={http}")]);
    }
    // With `--listen`, the user has agreed to open the nodes. The settings of `--tls` come later, and override this.
    if spec.listen.is_some() {
        arguments.extend(["--set", "security.mode=off"].map(str::to_owned));
    }
    for setting in &spec.settings {
        arguments.extend(["--set".to_owned(), setting.clone()]);
    }
    arguments.extend(SHARED_HOST_OPTIONS.map(str::to_owned));
    arguments
}

fn spawn(spec: &DevNodeSpec, globals: &Globals) -> Result<Child, Failure> {
    let log = open_log(&spec.log).map_err(|error| io_failure(&spec.log, &error))?;
    let start = || -> io::Result<Child> {
        let mut command = parent::child_command(&[])?;
        command.args(run_arguments(spec)).arg(SKIP_LISTENING);
        if let Some(config) = &globals.config {
            command.arg("--config").arg(config);
        }
        if globals.verbose {
            command.arg("--verbose");
        }
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
    };
    start().map_err(|error| {
        Failure::new(Code::KernelRefused)
            .with("call", format!("start node {}", spec.name))
            .with("reason", error)
    })
}

/// Opens a node's log for appending, so that a restarted node continues the same file.
fn open_log(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(LINES_SHOWN);
    lines.get(from..).unwrap_or_default().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::process::Command;

    fn nodes(folder: &Path, script: &str) -> DevNodes {
        let spec = DevNodeSpec {
            name: "n1".to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], 7400)),
            http: None,
            listen: None,
            settings: Vec::new(),
            data: folder.join("n1"),
            log: folder.join("n1.log"),
        };
        let log = open_log(&spec.log).expect("the folder is ours");
        let child = Command::new("sh")
            .args(["-c", script])
            .stdout(log)
            .spawn()
            .expect("a shell can be started");
        DevNodes(vec![DevNode {
            spec,
            child: Some(child),
        }])
    }

    #[test]
    fn an_exit_is_reported_once_with_log_tail_and_restart_command() {
        let folder = tempfile::tempdir().expect("there is room");
        let mut nodes = nodes(
            folder.path(),
            "for i in 1 2 3 4 5 6 7 8 9; do echo line $i; done; exit 3",
        );
        let child = nodes.0[0].child.as_mut().expect("it was started");
        child.wait().expect("it is our child");
        let ended = nodes.take_ended().pop().expect("it has ended");
        let text = ended.failure_with_restart_hint().to_string();
        for words in [
            "M160",
            "n1 127.0.0.1:7400",
            "exit status: 3",
            "line 9",
            "margay run --data",
        ] {
            assert!(text.contains(words), "{words:?} is missing: {text}");
        }
        assert!(!text.contains("line 1\n"), "only the last lines: {text}");
        assert!(nodes.take_ended().is_empty() && !nodes.is_any_running());
    }

    #[test]
    fn nothing_runs_any_more_when_the_nodes_are_dropped() {
        let folder = tempfile::tempdir().expect("there is room");
        let nodes = nodes(folder.path(), "exec cat /dev/zero > /dev/null");
        let process = nodes.0[0].pid().expect("it runs");
        assert!(Path::new(&format!("/proc/{process}")).exists());
        drop(nodes);
        assert!(!Path::new(&format!("/proc/{process}")).exists());
    }
}
