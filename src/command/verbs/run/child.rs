//! The process of a door or a gateway that a node runs. It is started again whenever it ends, and ends with the node.

use super::wait_logger::{WaitLogger, in_one_line};
use crate::local::heartbeat::HeartbeatReceiver;
use crate::local::parent::own_program;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::service_state::{ChildReport, report_child};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{self, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// A child hangs after five seconds without a beat. Counting looks leaves out a pause of the whole host.
const SILENT_POLLS_MAX: u32 = 50;
/// The command line of a child is checked once in this many looks, which is once a second.
const OUTDATED_CHECK_POLLS: u64 = 10;
/// The pause before a start doubles up to the longest, and begins anew after a life of that length.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// A door gives its calls three seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Out of memory, the kernel should take the child first. The unit of a node has -900.
const OOM_SCORE_ABOVE: i32 = 900;
const OOM_SCORE_MAX: i32 = 1_000;
const STARTING: &str = "is starting";

pub(super) struct Child {
    verb: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    process: Option<process::Child>,
    is_stopped: bool,
}

impl Child {
    /// From now on, the node is healthy only while this child serves.
    pub(super) fn new(verb: &str) -> Self {
        report_outage(verb, STARTING);
        let (verb, state) = (verb.to_owned(), Mutex::default());
        Self { verb, state }
    }

    /// Runs for ever, because the process ends with this thread. `words` gives its command line when it can start. The
    /// process is restarted when `is_outdated` says so of that command line.
    pub(super) fn supervise(
        &self,
        mut words: impl FnMut() -> Result<Option<Vec<String>>, Failure>,
        is_outdated: impl Fn(&[String]) -> bool,
    ) {
        let verb = &self.verb;
        let mut waiting = WaitLogger::new(Code::DoorDown, format!("`margay {verb}` waits"));
        let (mut pause, mut outage) = (PAUSE_MIN, STARTING.to_owned());
        while !self.state().is_stopped {
            let words = words().inspect_err(|failure| {
                waiting.log(failure);
                report_outage(verb, &format!("waits: {}", in_one_line(failure)));
            });
            let Ok(Some(words)) = words else {
                thread::sleep(PAUSE_MIN);
                continue;
            };
            report_outage(verb, &outage);
            let early_exit_deadline = Deadline::after(PAUSE_MAX);
            let Some(end) = self
                .run(&words, || is_outdated(&words))
                .unwrap_or_else(|it| Some(it.to_string()))
            else {
                break;
            };
            outage = format!("has ended ({end}), and starts again: see the log of its node");
            report_outage(verb, &outage);
            pause = early_exit_deadline
                .left()
                .map_or(PAUSE_MIN, |_| (2 * pause).min(PAUSE_MAX));
            let (code, after) = (Code::DoorDown, humantime::format_duration(pause));
            tracing::error!(%code, "`margay {verb}` has ended ({end}), and starts again in {after}");
            thread::sleep(pause);
        }
        loop {
            thread::park();
        }
    }

    /// Returns how the process has ended, or `None` if it is being stopped.
    fn run(&self, words: &[String], is_outdated: impl Fn() -> bool) -> io::Result<Option<String>> {
        let mut command = own_program(&Vec::from_iter(words.iter().map(String::as_str)))?;
        let heartbeat = HeartbeatReceiver::of(command.stdout(Stdio::null()))?;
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
            let id = process.id();
            drop(state);
            polls += 1;
            if polls.is_multiple_of(OUTDATED_CHECK_POLLS) && is_outdated() {
                self.end_outdated();
            }
            silent_polls = self.poll_heartbeat(&heartbeat, id, silent_polls);
            thread::sleep(POLL_PAUSE);
            state = self.state();
        }
        Ok(None)
    }

    fn end_outdated(&self) {
        if let Some(process) = &self.state().process {
            tracing::info!(
                "`margay {}` is restarted, because this node has a new address",
                self.verb
            );
            // It may have ended by itself.
            let _ = kill_process(Pid::from_child(process), Signal::TERM);
        }
    }

    /// Takes and returns the looks since the last beat, which are `None` while the child starts or hangs.
    fn poll_heartbeat(
        &self,
        heartbeat: &HeartbeatReceiver,
        id: u32,
        silent_polls: Option<u32>,
    ) -> Option<u32> {
        let verb = &self.verb;
        match (heartbeat.last(), silent_polls) {
            (Some(report), _) => {
                report_child(verb, report);
                Some(0)
            }
            (None, Some(SILENT_POLLS_MAX)) => {
                let outage = format!("hangs: kill process {id}, and the node starts another");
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

    /// Asks all to stop, and waits for them. None starts again.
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
            // It may have ended by itself.
            let _ = kill_process(Pid::from_child(process), Signal::TERM);
        }
        let deadline = Deadline::after(STOP_TIMEOUT);
        for mut process in processes {
            while matches!(process.try_wait(), Ok(None)) && deadline.pause(POLL_PAUSE / 10) {}
            let _ = process.kill();
        }
    }
}

fn report_outage(verb: &str, outage: &str) {
    let mut report = ChildReport::default();
    report.outage = Some(outage.to_owned());
    report_child(verb, report);
}

/// Any process may raise a score. If the kernel refuses it, the child keeps that of the node.
fn raise_oom_score(process: u32) {
    let path = format!("/proc/{process}/oom_score_adj");
    if let Ok(Ok(score)) = fs::read_to_string(&path).map(|it| it.trim().parse::<i32>()) {
        let _ = fs::write(
            path,
            (score + OOM_SCORE_ABOVE).min(OOM_SCORE_MAX).to_string(),
        );
    }
}
