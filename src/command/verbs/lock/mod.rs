//! `margay lock`: runs a command while it holds a lock.
//!
//! ```text
//!   acquire ──> wait ──> job runs, lease is kept ──> job ends ──> hold ──> session closes: the lock is free
//!                             └── lease in doubt: SIGTERM ── lost: SIGKILL
//! ```

mod guard;
mod job;
mod lease;
mod signals;

use crate::codes::{Code, Exit, Failure};
use crate::command::cluster::{call_failure, client_failure, keyspaces};
use crate::command::terminal::{Console, Globals, Outcome, argument_value};
use clap::Args;
use job::{BY_SIGNAL, Job};
use lease::{Lease, Standing, UNCONFIRMED};
use margay_client::blocking::Client;
use margay_client::operator::Deadline;
use margay_client::typed::Session;
use margay_client::{EventError, Options};
use margay_machine::{SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use margay_resources::lock::{Acquire, Acquired, Locks, NAME_BYTES_MAX, Refused};
use rustix::process::{Pid, Signal};
use signals::{ENDING, Signals};
use std::ffi::OsString;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

/// The pause between two looks at the command, the signals and the lease.
const LOOK: Duration = Duration::from_millis(10);

/// How long to wait until the lock is released. After that, it ends with its session's timeout.
const CLOSE_TIME: Duration = Duration::from_secs(2);

/// How long the processes of an interrupted command may outlive it. Then they are killed.
const GRACE: Duration = Duration::from_secs(10);

/// What shells end with if a command is not found, or cannot be run.
const NOT_FOUND: i32 = 127;
const NOT_RUNNABLE: i32 = 126;

/// Run a command while holding a lock
#[derive(Args, Debug)]
#[command(after_help = "\
The command gets MARGAY_LOCK, and MARGAY_FENCE: a number that grows with each grant of the lock.
Signals are passed on to it. If the lock may be lost, it gets SIGTERM, and soon after SIGKILL.

Exit codes: that of the command; 10 if the lock was not granted; 6 if it was lost; 126 or 127
if the command cannot be started.

This line in the cron table of several machines runs a job on one of them:
  0 3 * * *  margay lock nightly --no-wait --hold 1m -- ./job.sh")]
pub(crate) struct Lock {
    /// The name of the lock
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,

    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,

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

    /// Be the guard of this process group
    #[arg(long, hide = true, value_parser = clap::value_parser!(i32).range(2..))]
    guard: Option<i32>,
}

fn ttl_ms(text: &str) -> Result<u32, String> {
    let ms = u32::try_from(argument_value::time(text)?.as_millis()).ok();
    let ms = ms.filter(|ms| (SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(ms));
    ms.ok_or_else(|| "it must be between 1s and 10m".to_owned())
}

/// One run of the verb.
struct Run<'a> {
    lock: &'a Lock,
    console: &'a Console,
    globals: &'a Globals,
    client: Client,
    session: Session<Locks>,
    signals: Signals,
}

impl Lock {
    pub(crate) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Some(group) = self.guard.and_then(Pid::from_raw) {
            guard::run(group);
            return Ok(Exit::Done);
        }
        let options = Options {
            session_timeout_ms: self.ttl_ms,
            ..Options::default()
        };
        let deadline = Deadline::after(globals.timeout());
        let found = keyspaces::connect(
            console,
            globals,
            (&self.keyspace, "lock"),
            options,
            deadline,
        );
        let found = found.map(|(client, slots)| (client.driver().clone(), slots));
        let (mut client, slots) =
            found.map_err(|failure| match failure.exit() == Exit::Refused {
                true => {
                    failure.remedy("to create one: margay keyspace create locks --machine lock")
                }
                false => failure,
            })?;
        let session = Session::open_in(&mut client, slots.group_of(self.name.as_bytes()));
        let session =
            session.map_err(|error| call_failure(&client, &globals.addresses(), error))?;
        let mut run = Run {
            lock: self,
            console,
            globals,
            client,
            session,
            signals: Signals::catch(),
        };
        let ended = run.acquire().and_then(|acquired| match acquired {
            Continue(fence) => run.hold(fence),
            Break(code) => Ok(code),
        });
        let _ = run.client.within(CLOSE_TIME).end();
        let code = ended?;
        if code == BY_SIGNAL + Signal::INT.as_raw() {
            // A shell ends its script or loop only if its child has died of this signal.
            let _ = signal_hook::low_level::emulate_default_handler(Signal::INT.as_raw());
        }
        // The code is the command's, and none of ours.
        std::process::exit(code)
    }
}

impl Run<'_> {
    /// Waits for the lock. Returns its fence, or the code to end with.
    fn acquire(&mut self) -> Result<ControlFlow<i32, u64>, Failure> {
        let (name, wait) = (
            &self.lock.name,
            self.lock
                .no_wait
                .then_some(Duration::ZERO)
                .or(self.lock.wait),
        );
        let failed = |error| client_failure(&self.globals.addresses(), error);
        let mut events = self.session.events(&self.client).map_err(failed)?;
        let refused = |why: &str| Err(Failure::new(Code::Refused).with("reason", why));
        match self
            .session
            .call(&mut self.client, &Acquire { name, wait })
            .map_err(failed)?
        {
            Acquired::Granted { fence } => return Ok(Continue(fence)),
            Acquired::Refused(Refused::Taken) => return Ok(self.give_up()),
            Acquired::Queued { .. } => self.console.note(&format!("waiting for the lock {name}")),
            Acquired::Refused(Refused::NameTooLong) => {
                return refused(&format!("a name has at most {NAME_BYTES_MAX} bytes"));
            }
            Acquired::Refused(Refused::TooMany) => {
                return refused("the group has too many holders and waiters");
            }
            Acquired::Refused(Refused::NotInForce) => {
                return refused("there are no locks before `margay upgrade finalize`");
            }
        }
        // The cluster keeps the time of the wait, unless it stands still.
        let patience = Deadline::after(
            wait.unwrap_or(Duration::MAX)
                .saturating_add(self.globals.timeout()),
        );
        loop {
            if let Some(signal) = self.signals.take() {
                return Ok(Break(BY_SIGNAL + signal.as_raw()));
            }
            match events.next_within(LOOK) {
                Ok(outcome) if outcome.is_granted => return Ok(Continue(outcome.fence)),
                Err(EventError::TimedOut) if patience.left().is_some() => {}
                Ok(_) => return Ok(self.give_up()),
                Err(error) => return Err(self.lost(&error.to_string(), "was not started")),
            }
        }
    }

    fn give_up(&self) -> ControlFlow<i32, u64> {
        let name = &self.lock.name;
        self.console.note(&format!(
            "the lock {name} is taken; the command was not started"
        ));
        Break(Exit::ConditionFalse.number().into())
    }

    /// Runs the command, and returns its exit code.
    fn hold(&self, fence: u64) -> Result<i32, Failure> {
        let held = Deadline::after(self.lock.hold.unwrap_or_default());
        let mut lease = Lease::new(&self.client, &self.session, fence, self.lock.ttl_ms);
        if lease.standing() != Standing::Held {
            return Err(self.lost(UNCONFIRMED, "was not started"));
        }
        if let Some(signal) = self.signals.take().filter(|it| ENDING.contains(it)) {
            return Ok(BY_SIGNAL + signal.as_raw());
        }
        let variables = [
            ("MARGAY_LOCK", &*self.lock.name),
            ("MARGAY_FENCE", &fence.to_string()),
        ];
        let job = match Job::start(&self.lock.command, variables) {
            Ok(job) => job,
            Err(error) => {
                let command = self.lock.command[0].display();
                self.console.fail(
                    &Failure::new(Code::NotStarted)
                        .with("command", command)
                        .with("reason", &error),
                );
                return Ok(if error.kind() == std::io::ErrorKind::NotFound {
                    NOT_FOUND
                } else {
                    NOT_RUNNABLE
                });
            }
        };
        let (code, is_interrupted) = self.watch(job, &mut lease)?;
        // Whoever ends the command by a signal does not want to wait.
        while !is_interrupted
            && held.left().is_some()
            && lease.standing() == Standing::Held
            && self.signals.take().is_none()
        {
            lease.keep(LOOK);
        }
        Ok(code)
    }

    /// Waits for the end of the command, and ends it if the lock is in doubt. Returns its exit code, and whether a
    /// signal has asked for its end.
    fn watch(&self, mut job: Job, lease: &mut Lease<'_>) -> Result<(i32, bool), Failure> {
        let (mut lost, mut is_interrupted, mut grace) = (None, false, None);
        let code = loop {
            job.guard.allow(lease.end_ns());
            let ended = job.try_end();
            match lease.standing() {
                Standing::Doubtful if lost.is_none() => {
                    job.signal(Signal::TERM);
                    lost = Some(UNCONFIRMED.to_owned());
                }
                Standing::Lost(why) => {
                    job.signal(Signal::KILL);
                    lost = Some(why);
                }
                Standing::Held | Standing::Doubtful => {}
            }
            if let Some(code) = ended {
                // A shell dies of a signal at once, while what it has started still cleans up.
                let grace = grace.get_or_insert_with(|| Deadline::after(GRACE));
                let was_signalled = is_interrupted || lost.is_some();
                if !was_signalled || !job.has_processes() || grace.left().is_none() {
                    break code;
                }
            }
            if let Some(signal) = self.signals.take() {
                is_interrupted |= ENDING.contains(&signal);
                job.signal(signal);
            }
            job.lend_terminal();
            lease.keep(LOOK);
        };
        if is_interrupted || lost.is_some() {
            job.signal(Signal::KILL);
        }
        match lost {
            Some(why) => Err(self.lost(&why, "was ended, and may have done a part of its work")),
            None => Ok((code, is_interrupted)),
        }
    }

    fn lost(&self, why: &str, command: &str) -> Failure {
        Failure::new(Code::LockLost)
            .with("lock", &self.lock.name)
            .with("reason", why)
            .with("command", command)
    }
}
