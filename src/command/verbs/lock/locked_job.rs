//! Runs a job for as long as its lock is held.
//!
//! ```text
//!   held: the job runs ── it ends ──> its exit status
//!     └── in doubt: SIGTERM ── lost: SIGKILL
//! ```

use super::job::{Job, POLL_PAUSE, Stage};
use super::process_tree::{self, out_of_reach};
use super::signals::{ENDING, Signals};
use crate::terminal::Console;
use margay_client::operator::Deadline;
use margay_client::sync::LockGuard;
use margay_client::{LockLoss, LockState};
use rustix::process::Signal;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

/// How long the processes of a command that was told to end may outlive it. Then they are killed.
const GRACE: Duration = Duration::from_secs(10);

/// Why a lock counts as lost although nobody has said so.
const UNCONFIRMED: &str = "the cluster has not confirmed it within --ttl";

pub(super) const NOT_STARTED: &str = "was not started";

/// What has become of a command.
#[derive(Debug)]
pub(super) enum JobOutcome {
    /// It has ended under the lock.
    Ran(ExitStatus),
    /// This signal came before its start.
    Interrupted(Signal),
    NotRunnable(io::Error),
    /// Why its protection was lost, and what has become of it then.
    Lost {
        why: String,
        command: String,
    },
    /// The same, and it cannot be ended.
    Escaped {
        why: String,
        command: String,
    },
}

/// A job under its lock.
pub(super) struct LockedJob<'a> {
    console: &'a Console,
    lock: &'a LockGuard,
    job: Job,
    /// The last signal that has asked for the end of the command.
    interruption: Option<Signal>,
    is_terminated: bool,
    /// Counts from the end of the command.
    grace: Option<Deadline>,
    has_warned: bool,
}

impl<'a> LockedJob<'a> {
    pub(super) fn new(console: &'a Console, lock: &'a LockGuard, job: Job) -> Self {
        Self {
            console,
            lock,
            job,
            interruption: None,
            is_terminated: false,
            grace: None,
            has_warned: false,
        }
    }

    /// Returns the end of the command, and the signal that has asked for it.
    pub(super) fn run(mut self, signals: &Signals) -> (JobOutcome, Option<Signal>) {
        loop {
            self.job.poll_guard();
            let end = self.on_signals(signals);
            if let Some(end) = end.or_else(|| self.on_job()).or_else(|| self.on_lock()) {
                return (end, self.interruption);
            }
        }
    }

    fn on_signals(&mut self, signals: &Signals) -> Option<JobOutcome> {
        // Those that come while the command is being started wait for it.
        if self.job.was_allowed() && self.job.stage() == Stage::NotStarted {
            return None;
        }
        let first = signals.take()?;
        // `timeout` signals its child first, and then the whole group. That counts once.
        std::thread::sleep(POLL_PAUSE);
        let mut received = signals.take_all();
        received.retain(|it| *it != first);
        received.insert(0, first);
        let ending = received.iter().copied().find(|it| ENDING.contains(it));
        self.interruption = ending.or(self.interruption);
        let refusing = self.job.pass_on(&received, signals);
        self.warn("a signal was not passed on", &refusing);
        ending
            .filter(|_| !self.job.was_allowed())
            .map(JobOutcome::Interrupted)
    }

    fn on_job(&mut self) -> Option<JobOutcome> {
        let guard_state = self.job.guard_state();
        if matches!(self.job.stage(), Stage::Ended { .. }) {
            self.grace.get_or_insert_with(|| Deadline::after(GRACE));
        }
        match self.job.stage() {
            Stage::Failed(number) => {
                return Some(JobOutcome::NotRunnable(io::Error::from_raw_os_error(
                    number,
                )));
            }
            Stage::Ended { .. } if self.is_terminated => {
                if self.is_grace_over() || self.job.members().is_empty() {
                    return Some(self.lose(UNCONFIRMED.to_owned()));
                }
            }
            Stage::Ended { status, is_in_time } => {
                if is_in_time && (self.interruption.is_none() || self.clear_leftovers()) {
                    return Some(JobOutcome::Ran(status));
                }
            }
            Stage::NotStarted | Stage::Running => {}
        }
        if guard_state.has_expired {
            return Some(self.lose(UNCONFIRMED.to_owned()));
        }
        let why = format!("its guard has ended ({})", guard_state.end?);
        Some(match self.job.was_allowed() {
            true => self.lose(why),
            false => JobOutcome::NotRunnable(io::Error::other(why)),
        })
    }

    fn on_lock(&mut self) -> Option<JobOutcome> {
        let state = self.lock.state();
        if let LockState::Lost(loss) = state {
            return Some(self.lose(reason(loss)));
        }
        if state == LockState::Held || self.job.was_allowed() {
            self.job.allow(self.lock.expiry_ns());
        }
        let may_run = self.job.stage() != Stage::NotStarted;
        if state != LockState::Held && may_run && !self.is_terminated {
            self.is_terminated = true;
            let refusing = self.job.terminate();
            let text = "the lock is in doubt: ending the command";
            self.console.note_with_timeout(text.to_owned());
            self.warn("SIGTERM was not sent", &refusing);
        }
        None
    }

    /// Kills what an interrupted command has left, after the grace. Returns whether all is gone. A shell dies of a
    /// signal at once, while what it has started still cleans up. The lock is held for that, however long it takes.
    fn clear_leftovers(&mut self) -> bool {
        let left = self.job.attached();
        if self.is_grace_over() {
            let refusing = process_tree::send(Signal::KILL, &left);
            if !self.has_warned {
                self.warn("waiting for what the command has left", &refusing);
                self.has_warned = !refusing.is_empty();
            }
        }
        left.is_empty()
    }

    fn is_grace_over(&self) -> bool {
        self.grace.is_some_and(|it| it.left().is_none())
    }

    fn lose(&mut self, why: String) -> JobOutcome {
        if !self.job.was_allowed() {
            let command = NOT_STARTED.to_owned();
            return JobOutcome::Lost { why, command };
        }
        if let Err(obstacle) = self.job.kill() {
            let command = format!("could not be ended, and runs on without the lock: {obstacle}");
            return JobOutcome::Escaped { why, command };
        }
        let command = match self.job.stage() {
            Stage::Failed(_) => NOT_STARTED.to_owned(),
            Stage::NotStarted if self.job.guard_state().has_expired => NOT_STARTED.to_owned(),
            Stage::Ended { status, .. }
                if !self.is_terminated && status.signal() != Some(Signal::KILL.as_raw()) =>
            {
                format!(
                    "has ended ({status}), but may have done a part of its work without the lock"
                )
            }
            Stage::NotStarted | Stage::Running | Stage::Ended { .. } => {
                "was ended, and may have done a part of its work".to_owned()
            }
        };
        JobOutcome::Lost { why, command }
    }

    /// A reader of the messages that is stuck must not hold up the next signal.
    fn warn(&self, what: &str, refusing: &[u64]) {
        if !refusing.is_empty() {
            let text = format!("{what}: {}", out_of_reach(refusing));
            self.console.note_with_timeout(text);
        }
    }
}

/// Why a lock is lost, in the words of the command line.
pub(super) fn reason(loss: LockLoss) -> String {
    match loss == LockLoss::Unconfirmed {
        true => UNCONFIRMED.to_owned(),
        false => loss.to_string(),
    }
}
