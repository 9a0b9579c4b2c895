//! Supervises a job (the user's command and its descendants) so that it runs only while its lock is held.
//!
//! The lock is *in doubt* when the cluster has not confirmed it for most of its TTL. The job then gets SIGTERM, so that
//! it can stop in time. When the lock is lost, the job gets SIGKILL.
//!
//! A helper process, the *guard*, starts the command and kills the job if the lock expires. `Job::allow` sends the
//! guard the lock's expiry time, and the first such call lets the command start.

use super::job::{GRACE, Job, POLL_PAUSE, Stage};
use super::process_tree::{self, unsignalled_text};
use super::signals::{Signals, TERMINATION_SIGNALS};
use crate::terminal::Console;
use margay_client::operator::Deadline;
use margay_client::sync::LockGuard;
use margay_client::{LockLoss, LockState};
use rustix::process::Signal;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// The reason that is shown when the lock counts as lost because the cluster has not confirmed it in time.
const UNCONFIRMED: &str = "the cluster has not confirmed it within --ttl";

/// The text that describes a command that was never started.
pub(super) const NOT_STARTED: &str = "was not started";

/// How a job has ended.
#[derive(Debug)]
pub(super) enum JobOutcome {
    /// The job ended while the lock was held, and was not terminated because of a doubt about the lock.
    Completed(ExitStatus),
    /// This signal arrived before the command was started, or it ended the descendants of a command that had
    /// already succeeded.
    Interrupted(Signal),
    NotRunnable(io::Error),
    /// The lock was lost, the job was terminated because the lock was in doubt, or the guard has died.
    Lost {
        /// The reason for the loss.
        why: String,
        /// A description of what happened to the command.
        command: String,
    },
    /// Like `Lost`, but the job could not be killed, and is still running.
    Unkillable {
        why: String,
        command: String,
    },
}

/// A job and the lock under which it runs.
pub(super) struct LockedJob<'a> {
    console: &'a Console,
    lock: &'a LockGuard,
    job: Job,
    /// The most recent signal that asked for the command to end.
    interruption: Option<Signal>,
    /// Whether the job was sent SIGTERM because the lock was in doubt.
    sent_sigterm: bool,
    /// Whether the command has ended, and the lock is kept for its descendants.
    awaits_leftovers: bool,
    /// The first signal that asked for the job to end, if only descendants of the command were left by then.
    late_interruption: Option<Signal>,
    /// The end of the `GRACE` period, which begins once the command has ended and the job was asked to end.
    grace_deadline: Option<Deadline>,
    /// Whether the warning about descendants that cannot be killed was printed.
    has_warned: bool,
}

impl<'a> LockedJob<'a> {
    pub(super) fn new(console: &'a Console, lock: &'a LockGuard, job: Job) -> Self {
        Self {
            console,
            lock,
            job,
            interruption: None,
            sent_sigterm: false,
            awaits_leftovers: false,
            late_interruption: None,
            grace_deadline: None,
            has_warned: false,
        }
    }

    /// Supervises the job until its outcome is known. Returns the outcome, and the signal that asked for the job to
    /// end, if any.
    pub(super) fn run(mut self, signals: &Signals) -> (JobOutcome, Option<Signal>) {
        loop {
            self.job.poll_guard();
            let outcome = self.on_signals(signals);
            if let Some(outcome) = outcome
                .or_else(|| self.check_job())
                .or_else(|| self.check_lock())
            {
                return (outcome, self.interruption);
            }
        }
    }

    /// Forwards the pending signals to the job. Returns an outcome if a signal has cancelled the job before its start.
    fn on_signals(&mut self, signals: &Signals) -> Option<JobOutcome> {
        // While the command is being started, signals stay pending, so that they can be forwarded to it.
        if self.job.was_allowed() && self.job.stage() == Stage::NotStarted {
            return None;
        }
        let first = signals.take()?;
        // `timeout(1)` sends the same signal twice: to its child, and then to the whole process group. Wait briefly, so
        // that both deliveries are handled as one.
        std::thread::sleep(POLL_PAUSE);
        let mut received = signals.take_all();
        received.retain(|it| *it != first);
        received.insert(0, first);
        let ending_signal = received
            .iter()
            .copied()
            .find(|it| TERMINATION_SIGNALS.contains(it));
        if self.awaits_leftovers && self.interruption.is_none() {
            self.late_interruption = ending_signal;
        }
        self.interruption = ending_signal.or(self.interruption);
        let denied_pids = self.job.forward_signals(&received, signals);
        self.warn("a signal was not passed on", &denied_pids);
        ending_signal
            .filter(|_| !self.job.was_allowed())
            .map(JobOutcome::Interrupted)
    }

    /// Checks the state of the command and the guard. Returns the outcome if the job is over.
    fn check_job(&mut self) -> Option<JobOutcome> {
        let guard_state = self.job.guard_state();
        let has_ended = matches!(self.job.stage(), Stage::Ended { .. });
        if has_ended && (self.sent_sigterm || self.interruption.is_some()) {
            self.grace_deadline
                .get_or_insert_with(|| Deadline::after(GRACE));
        }
        match self.job.stage() {
            Stage::Failed(number) => {
                return Some(JobOutcome::NotRunnable(io::Error::from_raw_os_error(
                    number,
                )));
            }
            Stage::Ended { .. } if self.sent_sigterm => {
                if self.is_grace_over() || self.job.members().is_empty() {
                    return Some(self.kill_after_loss(UNCONFIRMED.to_owned()));
                }
            }
            Stage::Ended {
                status,
                ended_in_time: true,
            } => {
                if !self.job.has_leftovers(self.interruption.is_some()) {
                    let signal = self.late_interruption.filter(|_| status.success());
                    return Some(
                        signal.map_or(JobOutcome::Completed(status), JobOutcome::Interrupted),
                    );
                }
                self.await_leftovers();
            }
            Stage::NotStarted | Stage::Running | Stage::Ended { .. } => {}
        }
        if guard_state.has_expired {
            return Some(self.kill_after_loss(UNCONFIRMED.to_owned()));
        }
        let why = format!("its guard has ended ({})", guard_state.exit_status?);
        Some(match self.job.was_allowed() {
            true => self.kill_after_loss(why),
            false => JobOutcome::NotRunnable(io::Error::other(why)),
        })
    }

    /// Passes the lock's expiry time to the guard, and sends the job SIGTERM if the lock is in doubt. If the lock is
    /// lost, kills the job and returns the outcome.
    fn check_lock(&mut self) -> Option<JobOutcome> {
        let state = self.lock.state();
        if let LockState::Lost(loss) = state {
            return Some(self.kill_after_loss(reason(loss)));
        }
        if state == LockState::Held || self.job.was_allowed() {
            self.job.allow(self.lock.expiry_ns());
        }
        let is_started = self.job.stage() != Stage::NotStarted;
        if state != LockState::Held && is_started && !self.sent_sigterm {
            self.sent_sigterm = true;
            let denied_pids = self.job.terminate();
            let text = "the lock is in doubt: ending the command";
            self.console.note_with_timeout(text.to_owned());
            self.warn("SIGTERM was not sent", &denied_pids);
        }
        None
    }

    /// Called while descendants outlive the command. Tells the user about them, and sends them SIGKILL if the grace
    /// period is over. The lock is not released until they are gone, even if they cannot be killed.
    fn await_leftovers(&mut self) {
        self.awaits_leftovers = true;
        if let Some(text) = self.job.take_leftover_note() {
            self.console.note_with_timeout(text);
        }
        if self.is_grace_over() {
            let denied_pids = process_tree::send(Signal::KILL, &self.job.attached());
            if !self.has_warned {
                self.warn("waiting for what the command has left", &denied_pids);
                self.has_warned = !denied_pids.is_empty();
            }
        }
    }

    fn is_grace_over(&self) -> bool {
        self.grace_deadline.is_some_and(|it| it.left().is_none())
    }

    /// Kills the job because its lock is lost or in doubt, or its guard has died. Describes how far the command got.
    fn kill_after_loss(&mut self, why: String) -> JobOutcome {
        if !self.job.was_allowed() {
            let command = NOT_STARTED.to_owned();
            return JobOutcome::Lost { why, command };
        }
        if let Err(obstacle) = self.job.kill() {
            let command = format!("could not be ended, and runs on without the lock: {obstacle}");
            return JobOutcome::Unkillable { why, command };
        }
        let command = match self.job.stage() {
            Stage::Failed(_) => NOT_STARTED.to_owned(),
            Stage::NotStarted if self.job.guard_state().has_expired => NOT_STARTED.to_owned(),
            Stage::Ended {
                status,
                ended_in_time: true,
            } if self.awaits_leftovers => {
                format!("has ended ({status}), but the processes that it left running were ended")
            }
            Stage::Ended { status, .. }
                if !self.sent_sigterm && status.signal() != Some(Signal::KILL.as_raw()) =>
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

    /// Prints a warning if `denied_pids`, the ids of the processes that could not be signalled, is not empty. The write
    /// has a timeout, so that a blocked terminal does not delay the forwarding of the next signal.
    fn warn(&self, what: &str, denied_pids: &[u64]) {
        if !denied_pids.is_empty() {
            let text = format!("{what}: {}", unsignalled_text(denied_pids));
            self.console.note_with_timeout(text);
        }
    }
}

/// Returns the message that tells the user why a lock was lost.
pub(super) fn reason(loss: LockLoss) -> String {
    match loss == LockLoss::Unconfirmed {
        true => UNCONFIRMED.to_owned(),
        false => loss.to_string(),
    }
}
