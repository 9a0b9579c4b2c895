//! `margay lock`: acquires a distributed lock, and runs a command while holding it.
//!
//! The lock belongs to a client session, so closing the session releases it. `locked_job` supervises the *job*, which
//! is the command together with its descendants.
//!
//! Two helper processes run this same subcommand with the hidden option `--helper`. The `guard` starts the command, and
//! kills it when the lock expires. The `witness` reports which signals were sent to the whole process group.
//!
//! ```text
//!   request the lock ──> wait for it ──> run the command ──> wait out --hold ──> close the session
//! ```

mod guard;
pub(super) mod job;
mod list;
mod locked_job;
mod process_tree;
pub(super) mod signals;
mod subprocess;
mod witness;

use crate::cluster::{call_failure, client_failure, keyspaces};
use crate::terminal::{Console, Globals, Outcome, argument_value, refused, wait_notes};
use clap::Args;
use job::{DaemonOption, Job, POLL_PAUSE, report_not_started};
use locked_job::{JobOutcome, LockedJob, NOT_STARTED};
use margay_client::operator::Deadline;
use margay_client::sync::{Client, Keyspace, LockGuard};
use margay_client::{ClientError, LockError, Options, Refusal};
use margay_engine::codes::{Code, Exit, Failure};
use margay_machine::{SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use margay_resources::lock::Locks;
use rustix::process::{Signal, getpid};
use signals::Signals;
use std::ffi::OsString;
use std::ops::ControlFlow::{self, Break, Continue};
use std::os::unix::process::ExitStatusExt;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use subprocess::Role;

/// How long to wait for the release of the lock. A lock that has not been released by then expires with its session.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for the session to close if the lock is not held. That is the case after `--list`, after a failed
/// wait, and after a loss of the lock. The timeout is short, so that the subcommand does not overrun `--wait` by much.
const QUICK_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Shells report a death by a signal as an exit code of this number plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Run a command while holding a lock, or list the holders
#[derive(Args, Debug)]
#[command(after_help = "\
The command gets MARGAY_LOCK, and MARGAY_FENCE: a number that grows with each grant of the lock.
The lock is held until the command and all processes that it has started have ended. Signals are
passed on to them. If the lock may be lost, they get SIGTERM, and soon after SIGKILL.

Exit codes: that of the command; 10 if the lock was not granted; 6 if it was lost; 126 or 127
if the command cannot be started.

This line in the crontab of several hosts runs a job on one of them:
  0 3 * * *  margay lock nightly --no-wait --hold 1m -- ./job.sh")]
pub(crate) struct Lock {
    /// The name of the lock
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(required_unless_present = "list")]
    name: Option<String>,

    /// The command and its arguments
    #[arg(last = true, required_unless_present = "list", value_name = "COMMAND")]
    command: Vec<OsString>,

    /// List holder, age and waiters of the locks that begin with NAME, or all
    #[arg(long, conflicts_with_all = ["command", "wait", "no_wait", "hold", "allow_daemons", "helper"])]
    list: bool,

    /// A keyspace with the machine `lock`
    #[arg(long, default_value = "locks")]
    keyspace: String,

    /// Give up after this time [default: never]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    wait: Option<Duration>,

    /// Give up at once if the lock is taken
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,

    /// Hold the lock at least this long, so that late starters find it taken
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    hold: Option<Duration>,

    /// The lock is lost after this time without contact
    #[arg(long = "ttl", value_name = "TIME", value_parser = ttl_ms, default_value = "10s")]
    ttl_ms: u32,

    #[command(flatten)]
    daemons: DaemonOption,

    /// Be a helper of another `margay lock`
    #[arg(long, hide = true, value_enum)]
    helper: Option<Role>,
}

fn ttl_ms(text: &str) -> Result<u32, String> {
    let ms = u32::try_from(argument_value::time(text)?.as_millis()).ok();
    let ms = ms.filter(|ms| (SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(ms));
    ms.ok_or_else(|| "it must be between 1s and 10m".to_owned())
}

/// The state of one invocation of `margay lock`.
struct LockRun<'a> {
    lock: &'a Lock,
    console: &'a Console,
    globals: &'a Globals,
    client: Client,
    signals: Signals,
}

impl Lock {
    /// Returns whether the subcommand contacts the cluster. A helper process does not, so invalid cluster settings in
    /// the environment must not keep it from starting.
    pub(crate) const fn asks_cluster(&self) -> bool {
        self.helper.is_none()
    }

    pub(crate) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Some(role) = self.helper {
            let _waits_for_command = wait_notes::suspend();
            return self.run_helper(role);
        }
        let deadline = globals.deadline();
        let (client, locks) = self.connect(console, globals, deadline)?;
        if self.list {
            let listed = list::print(console, &locks, self.name());
            let _ = client.within(QUICK_CLOSE_TIMEOUT).close();
            return listed.map(|()| Exit::Done).map_err(|error| {
                match error == ClientError::Refused(Refusal::BadOperation) {
                    true => {
                        refused::because("--list needs nodes of this version: upgrade them first")
                    }
                    false => client_failure(&globals.addresses(), error),
                }
            });
        }
        let run = LockRun {
            lock: self,
            console,
            globals,
            client,
            signals: Signals::catch(),
        };
        let waits_for_holder = wait_notes::only_in_outages(&run.client);
        let acquired = run.acquire(locks, deadline);
        drop(waits_for_holder);
        let _waits_for_command = wait_notes::suspend();
        if !matches!(acquired, Ok(Continue(_))) {
            run.close(QUICK_CLOSE_TIMEOUT);
        }
        let (outcome, interruption) = match acquired? {
            Continue(lock) => run.hold(lock),
            Break(Some(signal)) => (JobOutcome::Interrupted(signal), Some(signal)),
            Break(None) => {
                let name = self.name().escape_debug();
                console.note(&format!(
                    "the lock {name} is taken; the command was not started"
                ));
                return Ok(Exit::ConditionFalse);
            }
        };
        self.exit(console, outcome, interruption)
    }

    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    /// Runs this process as a helper of another `margay` process.
    fn run_helper(&self, role: Role) -> Outcome {
        let done = match role {
            Role::Guard => guard::run(&self.command),
            Role::Witness => witness::run(),
        };
        done.map(|()| Exit::Done).map_err(|error| {
            Failure::new(Code::KernelRefused)
                .with("call", "watch over a command")
                .with("reason", error)
        })
    }

    fn connect(
        &self,
        console: &Console,
        globals: &Globals,
        deadline: Deadline,
    ) -> Result<(Client, Keyspace<Locks>), Failure> {
        let options = Options {
            session_timeout_ms: self.ttl_ms,
            ..Options::default()
        };
        let found = keyspaces::connect(console, globals, &self.keyspace, "lock", options, deadline);
        let (client, _) = found.map_err(|failure| match failure.exit() == Exit::Refused {
            true => failure.remedy("to create one: margay keyspace create locks --machine lock"),
            false => failure,
        })?;
        let locks = client.keyspace(&self.keyspace);
        let locks = locks.map_err(|error| client_failure(&globals.addresses(), error))?;
        Ok((client, locks))
    }

    /// Exits this process with the exit code for the job's outcome. For `Lost` and `Unkillable`, returns a failure
    /// instead. `interruption` is the signal that asked for the job to end, if any.
    fn exit(
        &self,
        console: &Console,
        outcome: JobOutcome,
        interruption: Option<Signal>,
    ) -> Outcome {
        let (code, signal) = match outcome {
            JobOutcome::Completed(status) => (status.code(), status.signal()),
            JobOutcome::Interrupted(signal) => (None, Some(signal.as_raw())),
            JobOutcome::NotRunnable(error) => (
                Some(report_not_started(console, &self.command, &error)),
                None,
            ),
            JobOutcome::Lost { why, command } | JobOutcome::Unkillable { why, command } => {
                return Err(self.lost_failure(&why, &command));
            }
        };
        let code = code.unwrap_or(SIGNAL_EXIT_BASE + signal.unwrap_or_default());
        let interrupt = Signal::INT.as_raw();
        let was_interrupted = signal == Some(interrupt) || interruption == Some(Signal::INT);
        // On Ctrl-C, a shell aborts its script or loop only if its child has died of SIGINT. So this process kills
        // itself with SIGINT, unless it has PID 1, for which the kernel would ignore the signal.
        if code == SIGNAL_EXIT_BASE + interrupt && was_interrupted && !getpid().is_init() {
            let _ = signal_hook::low_level::emulate_default_handler(interrupt);
        }
        // Exit directly, because the code belongs to the command, and is not one of Margay's `Exit` codes.
        std::process::exit(code)
    }

    fn lost_failure(&self, why: &str, command: &str) -> Failure {
        Failure::new(Code::LockLost)
            .with("lock", self.name().escape_debug())
            .with("reason", why)
            .with("command", command)
    }
}

impl LockRun<'_> {
    /// Waits for the lock. Returns:
    ///
    /// * `Continue(lock)` if the lock was granted.
    /// * `Break(Some(signal))` if a signal has ended the wait.
    /// * `Break(None)` if the lock was not granted because another client holds it.
    ///
    /// `deadline` limits only the requests to the cluster. The time in the lock's queue is limited by `--wait`, which
    /// counts from the moment when `deadline` was created.
    fn acquire(
        &self,
        locks: Keyspace<Locks>,
        deadline: Deadline,
    ) -> Result<ControlFlow<Option<Signal>, LockGuard>, Failure> {
        let wait = self
            .lock
            .no_wait
            .then_some(Duration::ZERO)
            .or(self.lock.wait);
        let wait = wait.map(|wait| wait.saturating_sub(deadline.elapsed()));
        let (name, (sender, receiver)) = (self.lock.name().to_owned(), channel());
        // A signal does not interrupt a blocking call of the client, so the call runs on another thread. The thread
        // sends `None` if the request was queued, and finally `Some` with the result.
        std::thread::spawn(move || {
            let locks = locks.within(deadline.left().unwrap_or_default());
            let granted = locks.request_lock(&name, wait).and_then(|request| {
                if request.is_queued() {
                    let _ = sender.send(None);
                }
                request.granted()
            });
            let _ = sender.send(Some(granted));
        });
        let error = loop {
            if let Some(signal) = self.signals.take() {
                return Ok(Break(Some(signal)));
            }
            match receiver.recv_timeout(POLL_PAUSE) {
                Ok(Some(Ok(lock))) => return Ok(Continue(lock)),
                Ok(Some(Err(error))) => break error,
                Ok(None) => {
                    let mut text =
                        format!("waiting for the lock {}", self.lock.name().escape_debug());
                    if self.globals.timeout.is_some() && self.lock.wait.is_none() {
                        text += "\nnote: --timeout does not limit this wait; --wait does";
                    }
                    self.console.note_with_timeout(text);
                }
                Err(error) => assert_eq!(error, RecvTimeoutError::Timeout, "the thread answers"),
            }
        };
        match error {
            LockError::Taken => Ok(Break(None)),
            LockError::Lost(loss) => Err(self
                .lock
                .lost_failure(&locked_job::reason(loss), NOT_STARTED)),
            LockError::Call(error) => Err(call_failure(
                self.client.driver(),
                &self.globals.addresses(),
                error,
            )),
            LockError::Refused(_) | _ => Err(refused::because(error)),
        }
    }

    /// Runs the command, and then releases the lock, unless the job could not be killed. Returns the job's outcome, and
    /// the signal that asked for the job to end, if any.
    fn hold(&self, lock: LockGuard) -> (JobOutcome, Option<Signal>) {
        let hold_until = Deadline::after(self.lock.hold.unwrap_or_default());
        let variables = [
            ("MARGAY_LOCK", self.lock.name()),
            ("MARGAY_FENCE", &lock.fence().to_string()),
        ];
        let (outcome, interruption) =
            match Job::prepare(&self.lock.command, &variables, self.lock.daemons) {
                Ok(job) => LockedJob::new(self.console, &lock, job).run(&self.signals),
                Err(error) => {
                    let why = format!("its guard cannot be started: {error}");
                    (JobOutcome::NotRunnable(std::io::Error::other(why)), None)
                }
            };
        match outcome {
            // `--hold` is skipped after a signal, because a user who interrupts the command does not want to wait.
            JobOutcome::Completed(_) if interruption.is_none() => {
                self.linger(&lock, hold_until);
                self.close(RELEASE_TIMEOUT);
            }
            JobOutcome::Completed(_) | JobOutcome::Interrupted(_) | JobOutcome::NotRunnable(_) => {
                self.close(RELEASE_TIMEOUT)
            }
            JobOutcome::Lost { .. } => self.close(QUICK_CLOSE_TIMEOUT),
            // The job is still running, so do not release the lock. That keeps other clients out until the session
            // expires.
            JobOutcome::Unkillable { .. } => std::mem::forget(lock),
        }
        (outcome, interruption)
    }

    /// Implements `--hold`: keeps the lock until the deadline `hold_until`. Returns early if a signal arrives or the
    /// lock is lost.
    fn linger(&self, lock: &LockGuard, hold_until: Deadline) {
        while let Some(left) = hold_until.left().filter(|_| self.signals.take().is_none()) {
            if let Some(loss) = lock.lost(left.min(POLL_PAUSE)) {
                let why = locked_job::reason(loss);
                let text =
                    format!("the command is done, but the lock was lost during --hold: {why}");
                return self.console.note_with_timeout(text);
            }
        }
    }

    fn close(&self, timeout: Duration) {
        // If closing fails, the session expires by its timeout.
        let _ = self.client.within(timeout).close();
    }
}
