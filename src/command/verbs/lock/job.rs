//! The command that runs under a lock or a lease, with all that it starts.
//!
//! It stays in the process group of `margay lock`, so the terminal, the shell and the other programs of a pipeline
//! treat it as if nothing stood between. Its processes are found by their descent instead.
//!
//! ```text
//!   margay lock ──┬── guard ──── command ──── what it starts
//!                 └── witness
//! ```

use super::guard::{ALLOW, ENDED, EXPIRED, FAILED, READY, STARTED};
use super::process_tree::{self, Process, ProcessTree};
use super::signals::Signals;
use super::subprocess::{ReceiveResult, Role, Subprocess};
use super::witness::{Witness, is_witness};
use crate::terminal::Console;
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

/// The pause between two looks at the command, the signals and the lock.
pub(crate) const POLL_PAUSE: Duration = Duration::from_millis(10);

/// How long a process may take to die of SIGKILL. One that waits for a disk takes longer.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// What shells end with if a command is not found, or cannot be run.
const NOT_FOUND: i32 = 127;
const NOT_RUNNABLE: i32 = 126;

/// A command and its guard. Dropping it ends the guard, and leaves the command alone.
pub(crate) struct Job {
    guard: Subprocess,
    guard_state: GuardState,
    witness: Witness,
    this: Process,
    /// The descendants of the guard; `None` before it is ready.
    guarded: Option<ProcessTree>,
    /// Where they are if the guard is killed.
    adopted: ProcessTree,
    /// Takes the place of the standard input of this process.
    input: Option<OwnedFd>,
    until_ns: u64,
    stage: Stage,
}

/// How far the command has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    NotStarted,
    /// It cannot be started, by the error of this number.
    Failed(i32),
    Running,
    Ended {
        status: ExitStatus,
        /// Whether its deadline had not passed.
        is_in_time: bool,
    },
}

/// What has become of the guard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GuardState {
    /// It has seen the deadline pass, and kills.
    pub(crate) has_expired: bool,
    /// How it has ended. It ends well when no process of the command is left.
    pub(crate) end: Option<ExitStatus>,
    command: Option<u64>,
}

impl Job {
    /// Starts the guard, which starts the command after the first [`Self::allow`].
    pub(crate) fn prepare(words: &[OsString], variables: &[(&str, &str)]) -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let (this, witness) = (Process::this()?, Witness::start()?);
        let adopted = ProcessTree::below(this.id).without_present();
        Ok(Self {
            guard: Subprocess::start(Role::Guard, words, variables)?,
            guard_state: GuardState::default(),
            witness,
            this,
            guarded: None,
            adopted,
            input: None,
            until_ns: 0,
            stage: Stage::NotStarted,
        })
    }

    /// The command gets this file as its standard input.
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

    /// Whether the command may have been started.
    pub(crate) const fn was_allowed(&self) -> bool {
        self.until_ns > 0
    }

    /// The command may run until this time. Does nothing before the guard is ready.
    pub(crate) fn allow(&mut self, until_ns: u64) {
        if self.guarded.is_some() && until_ns > self.until_ns.max(now_ns()) {
            let own = io::stdin();
            let input = self.input.as_ref().map_or(own.as_fd(), AsFd::as_fd);
            let input = (!self.was_allowed()).then_some(input);
            self.guard.channel.send(ALLOW, until_ns, input);
            self.until_ns = until_ns;
        }
    }

    /// Waits a moment for the guard, and takes in all that it has said.
    pub(crate) fn poll_guard(&mut self) {
        if self.guard_state.end.is_some() {
            return std::thread::sleep(POLL_PAUSE);
        }
        let mut timeout = POLL_PAUSE;
        loop {
            match self.guard.channel.receive(std::mem::take(&mut timeout)) {
                ReceiveResult::Message { kind, number, .. } => self.on_report(kind, number),
                ReceiveResult::Nothing => return self.wake_guard(),
                ReceiveResult::Closed => {
                    self.guard_state.end = self.guard.process.wait().ok();
                    return;
                }
            }
        }
    }

    /// Passes on signals that this process has got, to those that have not got them. Returns who is out of reach.
    pub(crate) fn pass_on(&mut self, signals: &[Signal], caught: &Signals) -> Vec<u64> {
        let (seen, mut attached) = (self.witness.take_seen(caught), self.attached());
        // A nested `margay lock` asks its witness as soon as it has a signal.
        attached.sort_by_cached_key(|it| !is_witness(it));
        let mut refusing = Vec::new();
        for &signal in signals {
            let mut lacking = attached.clone();
            lacking.retain(|it| !seen.has(signal) || it.group != self.this.group);
            refusing = wake_with(signal, &lacking);
        }
        refusing
    }

    /// The same for the command alone. What it has started gets only what a terminal sends to all.
    pub(crate) fn pass_on_to_command(&mut self, signals: &[Signal], caught: &Signals) {
        let (seen, mut command) = (self.witness.take_seen(caught), self.members());
        command.retain(|it| Some(it.id) == self.guard_state.command);
        for &signal in signals.iter().filter(|it| !seen.has(**it)) {
            wake_with(signal, &command);
        }
    }

    /// Asks all its processes to end. Returns who is out of reach.
    pub(crate) fn terminate(&self) -> Vec<u64> {
        wake_with(Signal::TERM, &self.members())
    }

    /// Its processes, except daemons: those that it has put into sessions of their own.
    pub(crate) fn attached(&self) -> Vec<Process> {
        let sessions = [Some(self.this.session), self.guard_state.command];
        let mut members = self.members();
        members.retain(|it| sessions.contains(&Some(it.session)));
        members
    }

    /// Kills all its processes, and waits until they are gone.
    ///
    /// # Errors
    /// Why some are left.
    pub(crate) fn kill(&mut self) -> Result<(), String> {
        let deadline = Deadline::after(KILL_TIMEOUT);
        loop {
            let (end, members) = (self.guard_state.end, self.members());
            // The guard knows for certain, also of processes that `/proc` hides.
            if end.is_some_and(|it| it.success() || members.is_empty()) {
                return Ok(());
            }
            let refusing = process_tree::send(Signal::KILL, &members);
            if refusing.len() == members.len() && !refusing.is_empty() {
                return Err(process_tree::out_of_reach(&refusing));
            }
            if deadline.left().is_none() {
                return Err("SIGKILL has not ended it".to_owned());
            }
            self.poll_guard();
        }
    }

    /// All its processes.
    pub(crate) fn members(&self) -> Vec<Process> {
        match (self.guard_state.end, &self.guarded) {
            (None, Some(guarded)) => guarded.members(),
            (Some(end), _) if !end.success() => self.adopted.members(),
            (None | Some(_), _) => Vec::new(),
        }
    }

    fn on_report(&mut self, kind: u8, number: u64) {
        let small = i32::try_from(number).unwrap_or_default();
        match kind {
            READY => self.guarded = Some(ProcessTree::below(number)),
            STARTED => (self.stage, self.guard_state.command) = (Stage::Running, Some(number)),
            FAILED => self.stage = Stage::Failed(small),
            EXPIRED => self.guard_state.has_expired = true,
            ENDED => {
                self.stage = Stage::Ended {
                    status: ExitStatus::from_raw(small),
                    is_in_time: !self.guard_state.has_expired,
                };
            }
            _ => {}
        }
    }

    /// A guard that is stopped guards nothing.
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
pub(crate) fn not_started(console: &Console, words: &[OsString], error: &io::Error) -> i32 {
    let failure = Failure::new(Code::NotStarted).with("command", words[0].display());
    console.print_failure(&failure.with("reason", error));
    match error.kind() == io::ErrorKind::NotFound {
        true => NOT_FOUND,
        false => NOT_RUNNABLE,
    }
}

/// Sends a signal, and wakes those that are stopped. Returns who is out of reach.
fn wake_with(signal: Signal, processes: &[Process]) -> Vec<u64> {
    let refusing = process_tree::send(signal, processes);
    process_tree::send(Signal::CONT, processes);
    refusing
}
