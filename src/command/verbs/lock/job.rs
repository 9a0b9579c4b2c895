//! Controls a *job*: the user's command, together with all processes that it starts. A job runs under a lock
//! (`margay lock`) or under the lease of a queue item (`margay queue work`).
//!
//! A job lasts until its last process has ended. Otherwise the next holder would run beside a child that the command
//! has left working in the background. `--allow-daemons` is for commands whose descendants are meant to stay.
//!
//! The command stays in the process group of `margay lock`. So the terminal, the shell and the other programs of a
//! pipeline treat the command as if it had been started directly. Because the job has no process group of its own, its
//! processes are found by their ancestry.
//!
//! Two helper processes are involved. The *guard* starts the command, and kills the job when the deadline of the lock
//! or lease passes. The *witness* reports which signals were sent to the whole process group, and so have already
//! reached the command.
//!
//! ```text
//!   margay lock ──┬── guard ──── command ──── the command's descendants
//!                 └── witness
//! ```

use super::guard::{ALLOW, ENDED, EXPIRED, FAILED, READY, STARTED};
use super::process_tree::{self, Process, ProcessTree};
use super::signals::Signals;
use super::subprocess::{ReceiveResult, Role, Subprocess};
use super::witness::{Witness, is_witness};
use crate::terminal::Console;
use clap::Args;
use margay_client::clock::now_ns;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpid, kill_process, set_child_subreaper, waitid,
};
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

/// The interval at which the command, the signals and the lock are polled.
pub(crate) const POLL_PAUSE: Duration = Duration::from_millis(10);

/// How long to wait for a process to die of SIGKILL. A process that is blocked on a disk can take longer.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the descendants of a command may outlive it once a signal has asked the job to end. They are then killed.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

/// How long the descendants of a command may outlive it before the user is told what the job waits for.
const LEFTOVER_NOTE_DELAY: Duration = Duration::from_secs(2);

/// The exit code of a shell for a command that is not found.
const NOT_FOUND: i32 = 127;
/// The exit code of a shell for a command that cannot be executed.
const NOT_RUNNABLE: i32 = 126;

/// The option that decides whether a job ends with its command or with its last process.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct DaemonOption {
    /// Do not wait for the processes that the command leaves running
    #[arg(long)]
    allow_daemons: bool,
}

/// A handle to a job and its two helpers. Dropping it kills the guard and the witness, but not the command.
pub(crate) struct Job {
    guard: Subprocess,
    guard_state: GuardState,
    witness: Witness,
    /// The current process.
    own_process: Process,
    /// The descendants of the guard; `None` until the guard is ready.
    guard_tree: Option<ProcessTree>,
    /// The descendants of this process, except those that existed before the job. This process is a subreaper, so it
    /// adopts the job's processes if the guard is killed. They are then found in this tree.
    adopted_tree: ProcessTree,
    /// The command's standard input; `None` to pass on the standard input of this process.
    input: Option<OwnedFd>,
    /// The latest deadline that was sent to the guard, or 0 if none was.
    until_ns: u64,
    stage: Stage,
    allows_daemons: bool,
    /// When `take_leftover_note` returns its text. It is set when the command ends, and cleared by that call.
    leftover_note_due: Option<Deadline>,
}

/// The state of the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    NotStarted,
    /// The command could not be started. Holds the `errno`.
    Failed(i32),
    Running,
    Ended {
        status: ExitStatus,
        /// Whether the command ended before the guard reported that the deadline had passed.
        ended_in_time: bool,
    },
}

/// What is known about the guard process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GuardState {
    /// Whether the guard has reported that the deadline has passed. It then kills the job.
    pub(crate) has_expired: bool,
    /// The guard's exit status, once it has exited. Success means that no process of the job is left.
    pub(crate) exit_status: Option<ExitStatus>,
    /// The process id of the command, once it has started.
    command: Option<u64>,
}

impl Job {
    /// Starts the guard and the witness. The guard starts the command only after the first [`Self::allow`]. `argv` are
    /// the command and its arguments, and `variables` are added to its environment.
    pub(crate) fn prepare(
        argv: &[OsString],
        variables: &[(&str, &str)],
        daemons: DaemonOption,
    ) -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let (own_process, witness) = (Process::current()?, Witness::start()?);
        let adopted_tree = ProcessTree::descendants_of(own_process.id).excluding_existing();
        Ok(Self {
            guard: Subprocess::start(Role::Guard, argv, variables)?,
            guard_state: GuardState::default(),
            witness,
            own_process,
            guard_tree: None,
            adopted_tree,
            input: None,
            until_ns: 0,
            stage: Stage::NotStarted,
            allows_daemons: daemons.allow_daemons,
            leftover_note_due: None,
        })
    }

    /// Makes `input` the standard input of the command.
    pub(crate) fn with_input(mut self, input: OwnedFd) -> Self {
        self.input = Some(input);
        self
    }

    pub(crate) const fn stage(&self) -> Stage {
        self.stage
    }

    pub(crate) const fn guard_state(&self) -> GuardState {
        self.guard_state
    }

    /// Returns whether the guard has been given a deadline, so that the command may have been started.
    pub(crate) const fn was_allowed(&self) -> bool {
        self.until_ns > 0
    }

    /// Sends the guard a new deadline, which allows the command to run until `until_ns` on the clock of `now_ns`. Does
    /// nothing if the guard is not ready, if `until_ns` has passed, or if it would not extend the current deadline.
    pub(crate) fn allow(&mut self, until_ns: u64) {
        if self.guard_tree.is_some() && until_ns > self.until_ns.max(now_ns()) {
            let own_stdin = io::stdin();
            let input = self.input.as_ref().map_or(own_stdin.as_fd(), AsFd::as_fd);
            let input = (!self.was_allowed()).then_some(input);
            self.guard.channel.send(ALLOW, until_ns, input);
            self.until_ns = until_ns;
        }
    }

    /// Waits up to `POLL_PAUSE` for a message from the guard, and handles all messages that have arrived.
    pub(crate) fn poll_guard(&mut self) {
        if self.guard_state.exit_status.is_some() {
            return std::thread::sleep(POLL_PAUSE);
        }
        let mut timeout = POLL_PAUSE;
        loop {
            match self.guard.channel.receive(std::mem::take(&mut timeout)) {
                ReceiveResult::Message { kind, number, .. } => self.on_report(kind, number),
                ReceiveResult::Nothing => return self.wake_guard(),
                ReceiveResult::Closed => {
                    self.guard_state.exit_status = self.guard.process.wait().ok();
                    return;
                }
            }
        }
    }

    /// Forwards `signals`, which this process has received, to the processes that `attached` returns. Skips a process
    /// that already got the signal as a member of the process group. `caught` holds the signals that are still pending
    /// in this process.
    ///
    /// Returns the ids of the processes for which sending failed for lack of permission. With several signals, only the
    /// failures of the last signal are returned.
    pub(crate) fn forward_signals(&mut self, signals: &[Signal], caught: &Signals) -> Vec<u64> {
        let (seen, mut attached) = (self.witness.take_seen(caught), self.attached());
        // The job may contain a nested `margay lock`, which queries its own witness as soon as it receives a signal. So
        // signal such witnesses first.
        attached.sort_by_cached_key(|it| !is_witness(it));
        let mut denied_pids = Vec::new();
        for &signal in signals {
            let mut recipients = attached.clone();
            recipients.retain(|it| !seen.has(signal) || it.group != self.own_process.group);
            denied_pids = signal_and_wake(signal, &recipients);
        }
        denied_pids
    }

    /// Forwards `signals` to the command, but not to its descendants. Skips a signal that the witness has seen, because
    /// it went to the whole process group. `caught` holds the signals that are still pending in this process.
    pub(crate) fn forward_to_command(&mut self, signals: &[Signal], caught: &Signals) {
        let (seen, mut command) = (self.witness.take_seen(caught), self.members());
        command.retain(|it| Some(it.id) == self.guard_state.command);
        for &signal in signals.iter().filter(|it| !seen.has(**it)) {
            signal_and_wake(signal, &command);
        }
    }

    /// Sends SIGTERM to all processes of the job. Returns the ids of those that this user may not signal.
    pub(crate) fn terminate(&self) -> Vec<u64> {
        signal_and_wake(Signal::TERM, &self.members())
    }

    /// Returns whether the lock or lease must be kept for the descendants of a command that has ended. With
    /// `--allow-daemons`, that is so only after a signal has asked the job to end: a shell then dies at once, while
    /// its children are still cleaning up.
    pub(crate) fn has_leftovers(&self, is_signalled: bool) -> bool {
        if self.allows_daemons {
            return is_signalled && !self.attached().is_empty();
        }
        // Only the guard's exit proves that no process is left, because a scan of `/proc` can miss a new one.
        let GuardState {
            has_expired,
            exit_status,
            ..
        } = self.guard_state;
        has_expired || !exit_status.is_some_and(|it| it.success())
    }

    /// Returns a message that names the processes that have outlived the command. Returns it at most once, and only
    /// after `LEFTOVER_NOTE_DELAY`.
    pub(crate) fn take_leftover_note(&mut self) -> Option<String> {
        self.leftover_note_due.take_if(|it| it.left().is_none())?;
        let ids = Vec::from_iter(self.members().iter().map(|it| it.id.to_string()));
        (!self.allows_daemons && !ids.is_empty()).then(|| {
            let ids = ids.join(", ");
            format!("waiting for process {ids}, which the command has left running; --allow-daemons does not wait")
        })
    }

    /// Returns the processes of the job. With `--allow-daemons`, leaves out the *daemons*, which are in neither of
    /// these Unix sessions: the session of this process, and a session that the command leads.
    pub(crate) fn attached(&self) -> Vec<Process> {
        let sessions = [Some(self.own_process.session), self.guard_state.command];
        let mut members = self.members();
        members.retain(|it| !self.allows_daemons || sessions.contains(&Some(it.session)));
        members
    }

    /// Kills all processes of the job, and waits until they are gone.
    ///
    /// # Errors
    /// Returns the reason if some processes survive.
    pub(crate) fn kill(&mut self) -> Result<(), String> {
        let deadline = Deadline::after(KILL_TIMEOUT);
        loop {
            let (exit_status, members) = (self.guard_state.exit_status, self.members());
            // A successful exit of the guard proves that no process is left, including any that `/proc` hides.
            if exit_status.is_some_and(|it| it.success() || members.is_empty()) {
                return Ok(());
            }
            let denied_pids = process_tree::send(Signal::KILL, &members);
            if denied_pids.len() == members.len() && !denied_pids.is_empty() {
                return Err(process_tree::unsignalled_text(&denied_pids));
            }
            if deadline.left().is_none() {
                return Err("SIGKILL has not ended it".to_owned());
            }
            self.poll_guard();
        }
    }

    /// Returns the live processes of the job. A process that starts during the call may be missing.
    pub(crate) fn members(&self) -> Vec<Process> {
        match (self.guard_state.exit_status, &self.guard_tree) {
            (None, Some(guard_tree)) => guard_tree.members(),
            (Some(exit_status), _) if !exit_status.success() => self.adopted_tree.members(),
            (None | Some(_), _) => Vec::new(),
        }
    }

    /// Handles a message from the guard. The meaning of `number` depends on `kind`.
    fn on_report(&mut self, kind: u8, number: u64) {
        let number_i32 = i32::try_from(number).unwrap_or_default();
        match kind {
            READY => self.guard_tree = Some(ProcessTree::descendants_of(number)),
            STARTED => (self.stage, self.guard_state.command) = (Stage::Running, Some(number)),
            FAILED => self.stage = Stage::Failed(number_i32),
            EXPIRED => self.guard_state.has_expired = true,
            ENDED => {
                self.leftover_note_due = Some(Deadline::after(LEFTOVER_NOTE_DELAY));
                self.stage = Stage::Ended {
                    status: ExitStatus::from_raw(number_i32),
                    ended_in_time: !self.guard_state.has_expired,
                };
            }
            _ => {}
        }
    }

    /// Sends SIGCONT to the guard if it is stopped, because a stopped guard cannot enforce the deadline.
    fn wake_guard(&self) {
        let guard = Pid::from_child(&self.guard.process);
        let stopped = waitid(
            WaitId::Pid(guard),
            WaitIdOptions::STOPPED | WaitIdOptions::NOHANG,
        );
        if matches!(stopped, Ok(Some(_))) {
            let _ = kill_process(guard, Signal::CONT);
        }
    }
}

/// Prints why a command cannot be started, and returns the exit code for that.
pub(crate) fn report_not_started(console: &Console, argv: &[OsString], error: &io::Error) -> i32 {
    let failure = Failure::new(Code::NotStarted).with("command", argv[0].display());
    console.print_failure(&failure.with("reason", error));
    match error.kind() == io::ErrorKind::NotFound {
        true => NOT_FOUND,
        false => NOT_RUNNABLE,
    }
}

/// Sends a signal, followed by SIGCONT to wake stopped processes. Returns the ids of the processes that this user may
/// not signal.
fn signal_and_wake(signal: Signal, processes: &[Process]) -> Vec<u64> {
    let denied_pids = process_tree::send(signal, processes);
    process_tree::send(Signal::CONT, processes);
    denied_pids
}
