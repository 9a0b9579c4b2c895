//! Supervises a child process of a node, which is either an etcd proxy (*door*) or a JSON gateway.
//!
//! The process is restarted whenever it exits, and is stopped together with the node. It sends heartbeats to the node,
//! so that the node can report a child that hangs.

use super::wait_logger::{WaitLogger, in_one_line};
use crate::local::heartbeat::HeartbeatReceiver;
use crate::local::parent::child_command;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::service_state::{ChildReport, report_child};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{self, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// The number of polls without a heartbeat (five seconds' worth) after which a child counts as hung. Polls are counted
/// instead of elapsed time, so that a pause of the whole host is not mistaken for a hang.
const SILENT_POLLS_MAX: u32 = 50;
/// The child's command line is checked for being outdated once in this many polls, which is once per second.
const OUTDATED_CHECK_POLLS: u64 = 10;
/// The shortest delay before a restart. It applies after a process has run for at least `RESTART_DELAY_MAX`. Each
/// shorter run, even the first, doubles the delay, up to `RESTART_DELAY_MAX`.
const RESTART_DELAY_MIN: Duration = Duration::from_millis(250);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(8);
/// How long a child may take to exit after SIGTERM. A door gives its in-flight calls three seconds to finish.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How much the child's `oom_score_adj` is raised, so that the kernel kills the child before the node when memory runs
/// out. The node's systemd unit sets -900.
const OOM_SCORE_INCREASE: i32 = 900;
const OOM_SCORE_MAX: i32 = 1_000;
/// The status that is reported for a child before its first heartbeat.
const STARTING: &str = "is starting";

/// The supervisor of one child process.
pub(super) struct Supervisor {
    /// The subcommand that the child runs: `etcd` or `gateway`.
    verb: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    process: Option<process::Child>,
    is_stopped: bool,
}

impl Supervisor {
    /// Creates the supervisor for the subcommand `verb`, without starting a process. From now on, the node reports
    /// itself as healthy only while this child is serving.
    pub(super) fn new(verb: &str) -> Self {
        report_outage(verb, STARTING);
        let (verb, state) = (verb.to_owned(), Mutex::default());
        Self { verb, state }
    }

    /// Starts the child process, and restarts it whenever it exits.
    ///
    /// `arguments` returns the command line, or else `None` or an error if the child cannot start yet. The child is
    /// also restarted when `is_outdated` returns true for its command line.
    ///
    /// Never returns, not even after `stop_all`. The kernel kills a child when the thread that spawned it ends, which
    /// would cut the child's shutdown short.
    pub(super) fn supervise(
        &self,
        mut arguments: impl FnMut() -> Result<Option<Vec<String>>, Failure>,
        is_outdated: impl Fn(&[String]) -> bool,
    ) {
        let verb = &self.verb;
        let mut wait_logger = WaitLogger::new(Code::DoorDown, format!("`margay {verb}` waits"));
        let (mut pause, mut outage) = (RESTART_DELAY_MIN, STARTING.to_owned());
        while !self.state().is_stopped {
            let arguments = arguments().inspect_err(|failure| {
                wait_logger.log(failure);
                report_outage(verb, &format!("waits: {}", in_one_line(failure)));
            });
            let Ok(Some(arguments)) = arguments else {
                thread::sleep(RESTART_DELAY_MIN);
                continue;
            };
            report_outage(verb, &outage);
            let early_exit_deadline = Deadline::after(RESTART_DELAY_MAX);
            let Some(exit_status) = self
                .run(&arguments, || is_outdated(&arguments))
                .unwrap_or_else(|it| Some(it.to_string()))
            else {
                break;
            };
            outage =
                format!("has ended ({exit_status}), and starts again: see the log of its node");
            report_outage(verb, &outage);
            pause = early_exit_deadline
                .left()
                .map_or(RESTART_DELAY_MIN, |_| (2 * pause).min(RESTART_DELAY_MAX));
            let (code, after) = (Code::DoorDown, humantime::format_duration(pause));
            tracing::error!(%code, "`margay {verb}` has ended ({exit_status}), and starts again in {after}");
            thread::sleep(pause);
        }
        loop {
            thread::park();
        }
    }

    /// Starts the process, and monitors it until it exits. Returns a description of its exit status, or `None` if
    /// `stop_all` was called.
    fn run(
        &self,
        arguments: &[String],
        is_outdated: impl Fn() -> bool,
    ) -> io::Result<Option<String>> {
        let mut command = child_command(&Vec::from_iter(arguments.iter().map(String::as_str)))?;
        let heartbeat = HeartbeatReceiver::attach_to(command.stdout(Stdio::null()))?;
        let mut silent_polls: Option<u32> = None;
        let mut polls: u64 = 0;
        let mut state = self.state();
        if !state.is_stopped {
            raise_oom_score(state.process.insert(command.spawn()?).id());
        }
        while !state.is_stopped
            && let Some(process) = &mut state.process
        {
            if let Some(status) = process.try_wait()? {
                state.process = None;
                return Ok(Some(status.to_string()));
            }
            let pid = process.id();
            drop(state);
            polls += 1;
            if polls.is_multiple_of(OUTDATED_CHECK_POLLS) && is_outdated() {
                self.terminate_outdated();
            }
            silent_polls = self.poll_heartbeat(&heartbeat, pid, silent_polls);
            thread::sleep(POLL_PAUSE);
            state = self.state();
        }
        Ok(None)
    }

    fn terminate_outdated(&self) {
        if let Some(process) = &self.state().process {
            tracing::info!(
                "`margay {}` is restarted, because this node has a new address",
                self.verb
            );
            // Ignore errors, because the process may already have exited.
            let _ = kill_process(Pid::from_child(process), Signal::TERM);
        }
    }

    /// Checks for a heartbeat, and reports the child's status or a hang. `pid` is the child's process id.
    ///
    /// `silent_polls` is the number of polls since the last heartbeat. The count is `None` before the first heartbeat,
    /// and after a hang has been reported. Returns the updated count.
    fn poll_heartbeat(
        &self,
        heartbeat: &HeartbeatReceiver,
        pid: u32,
        silent_polls: Option<u32>,
    ) -> Option<u32> {
        let verb = &self.verb;
        match (heartbeat.take_latest(), silent_polls) {
            (Some(report), _) => {
                report_child(verb, report);
                Some(0)
            }
            (None, Some(SILENT_POLLS_MAX)) => {
                let outage = format!("hangs: kill process {pid}, and the node starts another");
                tracing::error!(code = %Code::DoorDown, "`margay {verb}` {outage}");
                report_outage(verb, &outage);
                None
            }
            (None, polls) => polls.map(|it| it + 1),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends SIGTERM to all children, waits for them, and kills those that exceed `STOP_TIMEOUT`. No child is restarted
    /// afterwards.
    pub(super) fn stop_all(children: &[Self]) {
        let mut states = Vec::from_iter(children.iter().map(Self::state));
        for child in children {
            report_outage(&child.verb, "stops with its node");
        }
        let mut processes: Vec<process::Child> = Vec::new();
        for state in &mut states {
            state.is_stopped = true;
            processes.extend(state.process.take());
        }
        for process in &processes {
            // Ignore errors, because the process may already have exited.
            let _ = kill_process(Pid::from_child(process), Signal::TERM);
        }
        let deadline = Deadline::after(STOP_TIMEOUT);
        for mut process in processes {
            while matches!(process.try_wait(), Ok(None)) && deadline.pause(POLL_PAUSE / 10) {}
            let _ = process.kill();
        }
    }
}

/// Records in the node's status that the child is not serving. `outage` says why, and follows the child's name in
/// messages.
fn report_outage(verb: &str, outage: &str) {
    let mut report = ChildReport::default();
    report.outage = Some(outage.to_owned());
    report_child(verb, report);
}

/// Makes the kernel's out-of-memory killer prefer `process` to the node. Raising the score needs no privileges. If the
/// kernel refuses nevertheless, the child keeps the node's score.
fn raise_oom_score(process: u32) {
    let path = format!("/proc/{process}/oom_score_adj");
    if let Ok(Ok(score)) = fs::read_to_string(&path).map(|it| it.trim().parse::<i32>()) {
        let _ = fs::write(
            path,
            (score + OOM_SCORE_INCREASE).min(OOM_SCORE_MAX).to_string(),
        );
    }
}
