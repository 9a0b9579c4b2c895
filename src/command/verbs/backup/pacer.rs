//! Limits the transfer rate of a backup or restore, draws its progress bar, and turns SIGINT and SIGTERM into an error.
//! Also defines `AttemptError`, the error of an attempt to save or restore one Raft group.

use crate::local::interruption;
use crate::terminal::{Console, Progress, exact_size, rough_size};
use margay_client::input;
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::{BACKUP_CHUNKS_IN_FLIGHT_MAX, BACKUP_RATE_MIN};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::sleep;
use std::time::Duration;

/// The pause before a busy node is polled again.
pub(super) const SHORT_PAUSE: Duration = Duration::from_millis(5);

/// The share of `--rate` that each concurrent transfer needs, in bytes per second. Chunks in flight are paced only
/// after they have been transferred, so many transfers at a low rate would come in bursts far above that rate. Test:
/// `the_number_of_workers_grows_with_the_shards_up_to_its_limits`.
const RATE_PER_TRANSFER_MIN: u64 = 4 << 20;

/// The reason why an attempt to save or restore a group has failed.
pub(super) enum AttemptError {
    /// The failure need not end the command. Usually another attempt may succeed, perhaps with another node. Some
    /// functions document that it means "skip this group or keyspace" instead.
    Retry(String),
    Fatal(Failure),
}

impl From<Failure> for AttemptError {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

/// Parses the value of `--rate` into bytes per second.
pub(super) fn rate(text: &str) -> Result<u64, String> {
    let bytes = input::size(text.strip_suffix("/s").unwrap_or(text))?;
    let too_low = || {
        format!(
            "it must be at least {} per second",
            exact_size(BACKUP_RATE_MIN)
        )
    };
    (bytes >= BACKUP_RATE_MIN)
        .then_some(bytes)
        .ok_or_else(too_low)
}

/// The state that all pacers of a command share.
struct CommandState {
    /// The rate limit, in bytes per second.
    rate: Option<u64>,
    /// Measures the time since the command created its pacer. Its deadline is not used.
    stopwatch: Deadline,
    /// The time at which the rate limit allows the next transfer.
    next_transfer_at: Mutex<Duration>,
    is_interrupted: Arc<AtomicBool>,
}

/// A report from a worker thread to the thread that prints. Each `usize` is the index of the worker's current item.
pub(super) enum WorkerEvent {
    Note(String),
    /// The completed thousandths of the current task, and its label.
    Progress(usize, u64, String),
    Finished(usize),
}

/// Connects worker threads to the pacer of their command, which cannot be shared between threads.
#[derive(Clone)]
pub(super) struct WorkerLink {
    command: Arc<CommandState>,
    events: Sender<WorkerEvent>,
    is_cancelled: Arc<AtomicBool>,
}

impl WorkerLink {
    /// Returns a pacer for the work on the item with the given index.
    pub(super) fn pacer_for(&self, index: usize) -> Pacer<'static> {
        let output = Output::Worker(self.clone(), index);
        Pacer::with_output(output, Arc::clone(&self.command))
    }

    /// Makes the pacers of all workers with a clone of this link fail, as after a signal.
    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Release);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    pub(super) fn send(&self, event: WorkerEvent) {
        // The receiver is gone only if its thread has panicked.
        let _ = self.events.send(event);
    }
}

/// The destination of a pacer's progress and notes.
enum Output<'a> {
    Console(Progress<'a>),
    /// The link of a worker thread, and the index of its current item.
    Worker(WorkerLink, usize),
}

/// Tracks the progress of one thread of a backup or restore, and enforces `--rate` for all its threads together.
///
/// The progress bar advances with the completed bytes of the current *task*, such as one transfer. While workers run,
/// the module `workers` combines their progress.
///
/// The `Duration` fields are points in time, by the stopwatch in `command`.
pub(super) struct Pacer<'a> {
    output: Output<'a>,
    command: Arc<CommandState>,
    /// The time at which the progress bar was last drawn.
    drawn_at: Duration,
    /// The time from which the progress is extrapolated, to estimate the remaining time.
    started_at: Duration,
    /// The label of the current task.
    text: String,
    /// The completed bytes and the total bytes of the current task.
    bytes: (u64, u64),
    /// Whether the signal handlers are installed.
    has_handlers: std::cell::Cell<bool>,
    /// Whether this pacer has returned an error because another worker had failed.
    has_reported_cancellation: bool,
}

impl CommandState {
    fn new(rate: Option<u64>) -> Arc<Self> {
        Arc::new(Self {
            rate,
            stopwatch: Deadline::after(Duration::ZERO),
            next_transfer_at: Mutex::default(),
            is_interrupted: Arc::default(),
        })
    }

    /// Charges `bytes` to the rate limit. Returns the time until which the caller must transfer nothing more.
    fn charge(&self, bytes: usize) -> Duration {
        let Some(rate) = self.rate else {
            return Duration::ZERO;
        };
        let next = self.next_transfer_at.lock();
        let mut next = next.unwrap_or_else(PoisonError::into_inner);
        // After an idle period, let `next_transfer_at` lag behind the clock by at most `PAUSE`. Otherwise a burst of
        // transfers would follow.
        *next = (*next).max(self.stopwatch.elapsed().saturating_sub(PAUSE));
        *next += Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate);
        *next
    }
}

impl<'a> Pacer<'a> {
    pub(super) fn new(console: &'a Console, rate: Option<u64>) -> Self {
        Self::with_output(
            Output::Console(Progress::new(console)),
            CommandState::new(rate),
        )
    }

    #[cfg(test)]
    pub(super) fn without_output(rate: Option<u64>) -> Self {
        let link = WorkerLink {
            command: CommandState::new(rate),
            events: std::sync::mpsc::channel().0,
            is_cancelled: Arc::default(),
        };
        link.pacer_for(0)
    }

    fn with_output(output: Output<'a>, command: Arc<CommandState>) -> Self {
        let now = command.stopwatch.elapsed();
        Self {
            output,
            command,
            drawn_at: now,
            started_at: now,
            text: String::new(),
            bytes: (0, 0),
            has_handlers: false.into(),
            has_reported_cancellation: false,
        }
    }

    /// Returns the link for a new set of workers, which send their reports to `events`.
    pub(super) fn link_for_workers(&self, events: Sender<WorkerEvent>) -> WorkerLink {
        WorkerLink {
            command: Arc::clone(&self.command),
            events,
            is_cancelled: Arc::default(),
        }
    }

    /// Installs handlers for SIGINT and SIGTERM. The first signal then makes the next `add_progress`, `wait` or
    /// `limit_rate` fail, so that the subcommand can clean up. A second signal kills the process.
    pub(super) fn catch_signals(&self) {
        // If the handlers were installed twice, the first signal would be treated as the second.
        if self.has_handlers.replace(true) {
            return;
        }
        // If this fails, a signal kills the process immediately, which is also safe.
        let _ = interruption::catch_first_signal(&self.command.is_interrupted);
    }

    /// Returns the flag that the signal handlers set.
    pub(super) fn interrupt_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.command.is_interrupted)
    }

    /// Returns the greatest number of concurrent transfers that suits the rate limit.
    pub(super) fn transfers_max(&self) -> usize {
        let count = self.command.rate.unwrap_or(u64::MAX) / RATE_PER_TRANSFER_MIN;
        usize::try_from(count.max(1)).unwrap_or(usize::MAX)
    }

    /// Returns the number of chunks that one transfer may have in flight under the rate limit.
    pub(super) fn chunks_in_flight_max(&self) -> usize {
        match self.command.rate {
            Some(..RATE_PER_TRANSFER_MIN) => 1,
            _ => BACKUP_CHUNKS_IN_FLIGHT_MAX,
        }
    }

    /// Estimates the remaining time only from the progress after this call.
    pub(super) fn restart_estimate(&mut self) {
        self.started_at = self.command.stopwatch.elapsed();
    }

    /// Begins a task of about `bytes` bytes, which the progress bar labels with `text`.
    pub(super) fn begin_task(&mut self, text: String, bytes: u64) {
        (self.text, self.bytes) = (text, (0, bytes));
    }

    /// Records that `bytes` bytes of the current task were transferred over the network, and sleeps until the rate
    /// limit allows more.
    pub(super) fn record_transfer(&mut self, bytes: usize) -> Result<(), Failure> {
        self.add_progress(bytes)?;
        self.limit_rate(bytes)
    }

    /// Works like `record_transfer`, but does not count the bytes as progress.
    pub(super) fn limit_rate(&mut self, bytes: usize) -> Result<(), Failure> {
        let until = self.command.charge(bytes);
        while let Some(left) = until.checked_sub(self.command.stopwatch.elapsed()) {
            self.wait(left.min(PAUSE))?;
        }
        Ok(())
    }

    /// Sleeps for `pause`, and updates the progress bar. Fails if `add_progress` does.
    pub(super) fn wait(&mut self, pause: Duration) -> Result<(), Failure> {
        sleep(pause);
        self.add_progress(0)
    }

    /// Adds `bytes` to the progress of the current task, and redraws the progress bar if that is due. Fails if a signal
    /// has interrupted the command, or if this is the pacer of a worker and another worker has failed.
    pub(super) fn add_progress(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes.0 += bytes as u64;
        self.draw_if_due(Self::task_progress);
        let is_cancelled = matches!(&self.output, Output::Worker(link, _) if link.is_cancelled());
        self.has_reported_cancellation |= is_cancelled;
        match is_cancelled || self.command.is_interrupted.load(Ordering::Relaxed) {
            true => Err(Failure::new(Code::BackupNotTaken).with("reason", "it was interrupted")),
            false => Ok(()),
        }
    }

    /// Returns whether this pacer has returned an error because another worker had failed.
    pub(super) const fn has_reported_cancellation(&self) -> bool {
        self.has_reported_cancellation
    }

    /// Prints a line that the progress bar does not overwrite.
    pub(super) fn note(&self, text: &str) {
        match &self.output {
            Output::Console(progress) => progress.note(text),
            Output::Worker(link, _) => link.send(WorkerEvent::Note(text.to_owned())),
        }
    }

    /// Draws the progress bar, unless it was drawn recently. `describe` returns the completed thousandths and the
    /// label.
    pub(super) fn draw_if_due(&mut self, describe: impl FnOnce(&Self) -> (u64, String)) {
        let now = self.command.stopwatch.elapsed();
        if now < self.drawn_at + 2 * PAUSE {
            return;
        }
        self.drawn_at = now;
        let (permille, text) = describe(self);
        match &mut self.output {
            Output::Console(progress) => {
                progress.show(now.saturating_sub(self.started_at), permille, &text);
            }
            Output::Worker(link, index) => link.send(WorkerEvent::Progress(*index, permille, text)),
        }
    }

    /// Returns the completed thousandths of the current task, and its label.
    fn task_progress(&self) -> (u64, String) {
        let (done, total) = (self.bytes.0.min(self.bytes.1), self.bytes.1);
        let text = match total {
            0 => self.text.clone(),
            _ => format!(
                "{}: {} of {}",
                self.text,
                rough_size(done),
                rough_size(total)
            ),
        };
        (done * 1_000 / total.max(1), text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_workers_share_the_rate_limit() {
        let link =
            Pacer::without_output(Some(1 << 20)).link_for_workers(std::sync::mpsc::channel().0);
        let [first, second] = [0, 1].map(|it| link.pacer_for(it).command.charge(1_000 << 20));
        assert_eq!(second, first + Duration::from_secs(1_000));
    }
}
