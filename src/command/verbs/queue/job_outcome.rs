//! Determines how the *job* of a queue item (the command and its descendants) has ended.
//!
//! The command's exit status alone does not say whether the item is done. The command may exit with 0 although a
//! signal has ended the child that did the work, as a shell script with a `trap` for its clean-up does. Such an item
//! must return to the queue.

use super::super::lock::job::{GRACE, Job};
use margay_client::operator::Deadline;
use std::io;
use std::process::ExitStatus;

/// How the job of one item has ended.
pub(super) enum JobOutcome {
    Completed(ExitStatus),
    NotRunnable(io::Error),
    /// The job had to be killed. Holds the message for the user.
    Killed(String),
    /// The command was not started, for example because a signal arrived or the lease ended first.
    NotStarted,
    /// The worker is stopping, and may have cut the job's work short.
    Interrupted,
    /// The item must run alone, but other workers are busy.
    Postponed,
}

/// The effect that signals to stop have had on a job.
#[derive(Default)]
pub(super) struct JobStop {
    is_signalled: bool,
    /// Whether the job was signalled in such a way that the command's exit status says nothing about the work.
    is_cut_short: bool,
    /// The end of the `GRACE` period, which begins once the command has ended and the job was asked to end.
    grace_deadline: Option<Deadline>,
}

impl JobStop {
    /// Records that a signal has asked the job to end. `is_up_to_command` says that only the running command got it,
    /// which then decides whether to finish its work.
    pub(super) fn on_signal(&mut self, is_up_to_command: bool) {
        self.is_cut_short |= !is_up_to_command && !self.is_signalled;
        self.is_signalled = true;
    }

    /// Returns the outcome of a job whose command has ended with `status`, or `None` while the worker must wait for
    /// the command's descendants. Kills them when the grace period is over.
    pub(super) fn check_leftovers(
        &mut self,
        job: &mut Job,
        status: ExitStatus,
    ) -> Option<JobOutcome> {
        if !job.has_leftovers(self.is_signalled) {
            return Some(match self.is_cut_short {
                true => JobOutcome::Interrupted,
                false => JobOutcome::Completed(status),
            });
        }
        if !self.is_signalled {
            return None;
        }
        let deadline = self
            .grace_deadline
            .get_or_insert_with(|| Deadline::after(GRACE));
        deadline.left().is_none().then(|| match job.kill() {
            Ok(()) => JobOutcome::Interrupted,
            Err(obstacle) => JobOutcome::Killed(format!(
                "the command runs on although the worker stops: {obstacle}"
            )),
        })
    }
}

/// Kills a job for the reason `why`, and returns that as its outcome.
pub(super) fn kill(mut job: Job, why: &str) -> JobOutcome {
    JobOutcome::Killed(match job.kill() {
        Ok(()) => format!("the command was killed, because {why}"),
        Err(obstacle) => format!("the command runs on although {why}: {obstacle}"),
    })
}
