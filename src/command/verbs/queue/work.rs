//! `margay queue work`: runs a command for each item of a queue.
//!
//! The worker takes an item under a lease, and keeps extending the lease while the command runs. If the lease ends, the
//! item returns to the queue. So if the lease cannot be extended, the *job* (the command and its descendants) is killed
//! in time.
//!
//! An item has a limited number of tries. After the job, the worker does one of three things with the item:
//!
//! * It *acknowledges* the item, which removes it, if the command has exited with 0 and its descendants have ended.
//! * It *gives back* the item, which uses up a try, if the command has failed or the worker had to kill it.
//! * It *puts back* the item, which uses up no try, if the command was not started, or if the job has failed or was cut
//!   short while the worker was stopping.
//!
//! An item is *suspect* if it may have crashed its previous worker. With `--parallel`, a suspect item that has reached
//! `FIRST_ISOLATED_TRY` tries runs alone, so that another crash does not use up the tries of other items. If the other
//! workers stay busy for `ISOLATION_TIMEOUT`, the item runs beside them after all.

use super::super::lock::job::{DaemonOption, Job, POLL_PAUSE, Stage, report_not_started};
use super::super::lock::signals::{Signals, TERMINATION_SIGNALS};
use super::context::{Connection, Context, parse_queue_name};
use super::isolation_lock::IsolationLock;
use super::job_outcome::{JobOutcome, JobStop, kill};
use super::lease::{Lease, is_transient};
use crate::terminal::{Console, Outcome, argument_value, wait_notes};
use clap::{Args, ValueEnum, value_parser};
use margay_client::operator::{Deadline, PAUSE};
use margay_client::sync::{Queue, Taker};
use margay_client::{ClientError, QueueError};
use margay_engine::codes::{Exit, Failure};
use margay_resources::queue::{Item, ItemKey, Taken};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{WaitOptions, wait};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::mpsc::channel;
use std::time::Duration;

/// How long a stopping worker waits for the answer to a pending `take` request. If the answer has an item, the worker
/// puts the item back.
const TAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a worker waits before it tries again to run an item alone.
const POSTPONE_PAUSE: Duration = Duration::from_millis(200);

/// How long a suspect item may block the queue while it waits to run alone. After that, it runs beside other items.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of the first try in which a suspect item runs alone. Earlier tries are not isolated, because a single
/// crash is weak evidence against an item.
const FIRST_ISOLATED_TRY: u32 = 3;

/// Run a command for each item, which it gets on standard input
#[derive(Args, Debug)]
#[command(after_help = "\
Once the command and all that it has started have ended, the item is acknowledged if the command has
exited with 0, and given back otherwise. The command gets MARGAY_QUEUE, MARGAY_ITEM (the id),
MARGAY_ITEM_KEY (which never repeats), MARGAY_TRIES and MARGAY_FENCE. It is killed before its item
can return: if the cluster confirms nothing for five sixths of --lease, or for 4.1 seconds if that
is shorter. SIGTERM and Ctrl-C end the work. By default, the signal goes to all that the command has
started, and the item returns. With --on-stop, it goes to the command alone, whose exit code then
counts, or to nobody: the command then finishes its item, unless a second signal comes.

Exit codes: 0 when it is told to stop, or after --count or --wait; 126 or 127 if the command cannot
be started.")]
pub(super) struct Work {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    /// An item returns after this time without an extension
    #[arg(long, value_name = "TIME", value_parser = lease, default_value = "30s")]
    lease: Duration,

    /// Kill a command after this time, and count its try [default: never]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    job_timeout: Option<Duration>,

    /// A failed item waits this long
    #[arg(long, value_name = "TIME", value_parser = argument_value::time_or_zero, default_value = "1s")]
    retry_delay: Duration,

    /// Double the delay with each try, up to this time
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    retry_delay_max: Option<Duration>,

    /// signal-all, signal-command or finish
    #[arg(
        long,
        value_name = "HOW",
        default_value = "signal-all",
        hide_possible_values = true
    )]
    on_stop: OnStop,

    #[command(flatten)]
    daemons: DaemonOption,

    /// Run up to N commands at once
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u64).range(1..=1_024))]
    parallel: u64,

    /// Be one of the workers of --parallel, and stop after this many runs of the command
    #[arg(long, hide = true)]
    share: Option<u64>,

    /// The file that the workers of --parallel lock, so that a suspect item can run alone
    #[arg(long, hide = true)]
    floor: Option<PathBuf>,

    /// Stop after N runs of the command [default: never]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,

    /// Stop when no item has come for this time [default: never]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time_or_zero)]
    wait: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OnStop {
    SignalAll,
    SignalCommand,
    Finish,
}

fn lease(text: &str) -> Result<Duration, String> {
    let time = Some(argument_value::time(text)?).filter(|it| it.as_secs() > 0);
    time.ok_or_else(|| "it must be at least 1s".to_owned())
}

/// The state of one worker, which processes one item at a time.
struct Worker<'a> {
    work: &'a Work,
    console: &'a Console,
    connection: Connection<'a>,
    queue: Queue,
    signals: Signals,
    isolation: Option<IsolationLock>,
    /// The time at which the worker stops postponing suspect items, and runs them beside other items. The deadline is
    /// not per item, because several suspect items can alternate at the head of the queue.
    postpone_until: Option<Deadline>,
    /// Whether a signal has asked the worker to stop.
    is_stopping: bool,
}

impl Work {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        if self.parallel > 1 && self.share.is_none() {
            let _waits_for_workers = wait_notes::suspend();
            std::process::exit(super::workers::run(
                self.parallel,
                self.count.unwrap_or(u64::MAX),
            )?);
        }
        context.console.reserve_output();
        let connection = context.connect()?;
        let _waits_for_items = wait_notes::only_in_outages(&connection.client);
        let mut worker = Worker {
            work: self,
            console: context.console,
            queue: connection.queues.queue(&self.queue),
            connection,
            signals: Signals::catch(),
            isolation: self
                .floor
                .as_deref()
                .map(IsolationLock::open)
                .transpose()
                .map_err(super::workers::start_failure)?,
            postpone_until: None,
            is_stopping: false,
        };
        let Some(error) = worker.run()? else {
            return Ok(Exit::Done);
        };
        drop(worker);
        std::process::exit(report_not_started(context.console, &self.command, &error))
    }
}

impl Worker<'_> {
    /// Processes items until the worker must stop. Returns `Some(error)` if it stops because the command cannot be
    /// started.
    fn run(&mut self) -> Result<Option<io::Error>, Failure> {
        let mut taker = self.queue.taker();
        for _ in 0..self.work.share.or(self.work.count).unwrap_or(u64::MAX) {
            let taken;
            (taker, taken) = match self.next(taker)? {
                Some(next) => next,
                None => break,
            };
            let item = &taken.items[0];
            let lease = Lease::new(self.queue.clone(), &taker, taken.fence, self.work.lease);
            let end = match self
                .fetch_key(&taken)
                .map(|key| self.prepare(taken.fence, item, key))
            {
                Some(Ok(job)) => self.supervise(job, lease),
                Some(Err(error)) => JobOutcome::NotRunnable(error),
                None => JobOutcome::NotStarted,
            };
            // Reap the orphans of finished commands, which this process has adopted as a subreaper.
            while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
            self.settle(&taken, &end)?;
            if let JobOutcome::NotRunnable(error) = end {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }

    /// Consumes the pending signals. Returns whether the worker must stop.
    fn should_stop(&mut self) -> bool {
        let received = self.signals.take_all();
        self.is_stopping |= received.iter().any(|it| TERMINATION_SIGNALS.contains(it));
        self.is_stopping
    }

    /// Waits for an item and takes it, retrying through outages. Returns `None` if the worker must stop, because of a
    /// signal or because `--wait` has passed. If `--wait` passes during an outage, returns the error instead.
    ///
    /// While the queue is empty (`is_queue_empty`), the worker releases the isolation lock and calls `Taker::ready`,
    /// which waits for an item without taking it.
    fn next(&mut self, mut taker: Taker) -> Result<Option<(Taker, Taken)>, Failure> {
        let deadline = Deadline::after(self.work.wait.unwrap_or(Duration::MAX));
        let (mut has_warned, mut is_queue_empty) = (false, false);
        while !self.should_stop() {
            if let Some(isolation) = &mut self.isolation {
                isolation.leave();
                if !is_queue_empty && !isolation.try_enter() {
                    std::thread::sleep(POLL_PAUSE);
                    continue;
                }
            }
            let (lease, (sender, answer)) = (self.work.lease, channel());
            // A signal does not interrupt a blocking call of the client, so the call runs on another thread. After a
            // signal, the worker abandons `ready` at once, because that call only waits. It gives `take` up to
            // `TAKE_TIMEOUT` to finish, because that call may lease an item.
            std::thread::spawn(move || {
                let taken = match is_queue_empty {
                    true => taker
                        .ready(deadline.left().unwrap_or_default())
                        .map(|_| None),
                    false => taker.take(1, lease, Duration::ZERO),
                };
                let _ = sender.send((taker, taken));
            });
            let mut take_deadline = None;
            let taken;
            (taker, taken) = loop {
                if let Ok(answer) = answer.recv_timeout(POLL_PAUSE) {
                    break answer;
                }
                if self.should_stop()
                    && (is_queue_empty
                        || take_deadline
                            .get_or_insert_with(|| Deadline::after(TAKE_TIMEOUT))
                            .left()
                            .is_none())
                {
                    return Ok(None);
                }
            };
            match taken {
                Ok(Some(taken)) if self.try_admit(&taken) => return Ok(Some((taker, taken))),
                // The item may not run yet, so put it back. It normally stays at the head of the queue, so the other
                // workers take it and put it back too. They thus start nothing new, until one of them can run the item
                // alone or `ISOLATION_TIMEOUT` has passed.
                Ok(Some(taken)) => {
                    self.settle(&taken, &JobOutcome::Postponed)?;
                    self.isolation.iter_mut().for_each(IsolationLock::leave);
                    std::thread::sleep(POSTPONE_PAUSE);
                }
                Ok(None) if !is_queue_empty && deadline.left().is_none() => return Ok(None),
                Ok(None) => is_queue_empty = !is_queue_empty,
                // The lease of a large item ended before its contents were fetched.
                Err(QueueError::LeaseEnded(_)) => {}
                Err(QueueError::Call(error)) if is_transient(&error) && deadline.pause(PAUSE) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        let text = format!("waiting for the cluster: {error}");
                        self.console.note_with_timeout(text);
                    }
                    // An unanswered take may have leased an item. Replacing the taker ends its session, which returns
                    // that item to the queue.
                    taker = self.queue.taker();
                }
                Err(error) => return Err(self.connection.failure(error)),
            }
        }
        Ok(None)
    }

    /// Returns whether the item may run now, given the other workers of `--parallel`. Refuses a suspect item that
    /// cannot run alone, until `ISOLATION_TIMEOUT` has passed.
    fn try_admit(&mut self, taken: &Taken) -> bool {
        let (Some(isolation), item) = (&mut self.isolation, &taken.items[0]) else {
            return true;
        };
        let is_suspect = item.tries >= FIRST_ISOLATED_TRY
            && taken
                .receipts()
                .any(|it| self.queue.is_suspect(it) == Ok(true));
        let old_deadline = self.postpone_until.take();
        let is_admitted = isolation.admit(is_suspect);
        if is_admitted || !is_suspect {
            return is_admitted;
        }
        let note = |text: &str| {
            self.console
                .note_with_timeout(format!("item {}, try {}: {text}", item.id, item.tries))
        };
        let deadline = self.postpone_until.insert(old_deadline.unwrap_or_else(|| {
            note("its last worker has died, so it waits to run alone");
            Deadline::after(ISOLATION_TIMEOUT)
        }));
        if deadline.left().is_some() {
            return false;
        }
        note("it runs beside the others, because they stay busy");
        isolation.admit(false)
    }

    /// Fetches the item's unique key for `MARGAY_ITEM_KEY`. Returns:
    ///
    /// * `Some(Some(key))` on success.
    /// * `Some(None)` if the job must run without a key. The cluster has refused the request, for example because the
    ///   state machine is too old to provide keys.
    /// * `None` after any other error. The job must not start.
    fn fetch_key(&self, taken: &Taken) -> Option<Option<ItemKey>> {
        match self.queue.keys(taken) {
            Ok(keys) => Some(keys.first().copied()),
            Err(QueueError::Call(ClientError::Refused(_))) => Some(None),
            Err(_) => None,
        }
    }

    /// Prepares the job for an item. The command gets the item on its standard input, and its metadata in the
    /// environment.
    fn prepare(&self, fence: u64, item: &Item, key: Option<ItemKey>) -> io::Result<Job> {
        // Unlike a pipe, an in-memory file accepts the whole item without blocking, whether or not the command reads
        // it.
        let input = File::from(memfd_create("item", MemfdFlags::CLOEXEC)?);
        input.write_all_at(&item.bytes, 0)?;
        let variables = [
            ("MARGAY_QUEUE", &*self.work.queue),
            ("MARGAY_ITEM", &item.id.to_string()),
            ("MARGAY_TRIES", &item.tries.to_string()),
            ("MARGAY_FENCE", &fence.to_string()),
        ];
        let key = key.map(|it| it.to_string());
        let variables = Vec::from_iter(
            variables
                .into_iter()
                .chain(key.as_deref().map(|it| ("MARGAY_ITEM_KEY", it))),
        );
        Ok(
            Job::prepare(&self.work.command, &variables, self.work.daemons)?
                .with_input(input.into()),
        )
    }

    /// Supervises a job until its outcome is known. The job has a *guard*, a helper process that starts the command
    /// after the first `Job::allow`. The guard kills the job at the deadline of the latest `allow`, even if this
    /// process is suspended.
    fn supervise(&mut self, mut job: Job, mut lease: Lease<'_>) -> JobOutcome {
        let mut stop = JobStop::default();
        let deadline = Deadline::after(self.work.job_timeout.unwrap_or(Duration::MAX));
        loop {
            let had_ended = matches!(job.stage(), Stage::Ended { .. });
            job.poll_guard();
            let is_held = lease.extend_if_due();
            if !job.was_allowed() && (!is_held || self.should_stop()) {
                return JobOutcome::NotStarted;
            }
            job.allow(lease.safe_until_ns());
            if job.stage() != Stage::NotStarted && self.forward_signals(&mut job) {
                stop.on_signal(!had_ended && self.work.on_stop == OnStop::SignalCommand);
            }
            // The exit status cannot be trusted if the guard's deadline passed first. A command may exit with 0
            // although the guard has killed some of its descendants.
            if let Stage::Ended {
                status,
                ended_in_time: true,
            } = job.stage()
            {
                if let Some(outcome) = stop.check_leftovers(&mut job, status) {
                    return outcome;
                }
                if let Some(text) = job.take_leftover_note() {
                    self.console.note_with_timeout(text);
                }
            }
            if job.guard_state().has_expired {
                return kill(job, "the cluster has not confirmed its lease in time");
            }
            match (job.stage(), job.guard_state().exit_status) {
                (Stage::Failed(number), _) => {
                    return JobOutcome::NotRunnable(io::Error::from_raw_os_error(number));
                }
                (Stage::NotStarted, Some(end)) => {
                    let why = format!("its guard has ended ({end})");
                    return JobOutcome::NotRunnable(io::Error::other(why));
                }
                (Stage::NotStarted, None) => {}
                (Stage::Running | Stage::Ended { .. }, Some(_)) => {
                    return kill(job, "its guard has ended");
                }
                (Stage::Running | Stage::Ended { .. }, None) => {
                    if deadline.left().is_none() {
                        return kill(job, "--job-timeout is over");
                    }
                }
            }
            if !is_held {
                return kill(job, "its lease has ended");
            }
        }
    }

    /// Consumes the pending signals, and forwards them to the job as `--on-stop` says. Returns whether the job was
    /// asked to end.
    fn forward_signals(&mut self, job: &mut Job) -> bool {
        let received = self.signals.take_all();
        let is_stop = received.iter().any(|it| TERMINATION_SIGNALS.contains(it));
        let is_first_stop = is_stop && !self.is_stopping;
        self.is_stopping |= is_stop;
        match self.work.on_stop {
            _ if received.is_empty() => {}
            OnStop::Finish if is_first_stop => return false,
            OnStop::SignalCommand => job.forward_to_command(&received, &self.signals),
            OnStop::SignalAll | OnStop::Finish => _ = job.forward_signals(&received, &self.signals),
        }
        is_stop
    }

    /// Reports the job's outcome to the queue: acknowledges the item, gives it back (which counts as a try), or puts it
    /// back (which does not).
    fn settle(&mut self, taken: &Taken, end: &JobOutcome) -> Result<(), Failure> {
        let (queue, item, base_delay) =
            (self.queue.clone(), &taken.items[0], self.work.retry_delay);
        let doubled = base_delay.saturating_mul(2_u32.saturating_pow(item.tries.saturating_sub(1)));
        let delay = self
            .work
            .retry_delay_max
            .map_or(base_delay, |delay_max| doubled.min(delay_max));
        let console = self.console;
        let note = |text: &str| {
            console.note_with_timeout(format!("item {}, try {}: {text}", item.id, item.tries));
        };
        let (succeeded, uses_try) = match end {
            JobOutcome::Completed(status) if status.success() => (true, true),
            JobOutcome::Completed(status) => {
                note(&format!("the command has failed ({status})"));
                (false, !self.is_stopping)
            }
            JobOutcome::Killed(text) => {
                note(text);
                (false, true)
            }
            JobOutcome::NotStarted if !self.is_stopping => {
                note(
                    "the command was not started, because its lease had ended or was not confirmed",
                );
                (false, false)
            }
            JobOutcome::NotStarted
            | JobOutcome::NotRunnable(_)
            | JobOutcome::Interrupted
            | JobOutcome::Postponed => (false, false),
        };
        loop {
            let settled = match (succeeded, uses_try) {
                (true, _) => queue.acknowledge(taken.receipts()),
                (false, true) => queue.give_back(taken.receipts(), delay),
                (false, false) => queue.put_back(taken.receipts()),
            };
            match settled {
                Ok(()) => return Ok(()),
                Err(QueueError::LeaseEnded(_)) => {
                    if succeeded {
                        note("the command is done, but its lease had ended: it may run again");
                    }
                    return Ok(());
                }
                Err(QueueError::Call(error)) if is_transient(&error) && !self.should_stop() => {
                    std::thread::sleep(PAUSE);
                }
                Err(error) => return Err(self.connection.failure(error)),
            }
        }
    }
}
