//! Limits the transfer rate of a backup or restore, draws its progress bar, and turns SIGINT and SIGTERM into an error.
//! Also defines `AttemptError`, the error of an attempt to save or restore one Raft group.

use crate::local::interruption;
use crate::terminal::{Console, Progress, exact_size, rough_size};
use margay_client::input;
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::BACKUP_RATE_MIN;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

/// The pause before a busy node is polled again.
pub(super) const SHORT_PAUSE: Duration = Duration::from_millis(5);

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

/// Tracks the progress of a backup or restore, and enforces `--rate`.
///
/// The work consists of *parts*, usually one per group. Each part has an equal share of the progress bar. Within a
/// part, the bar advances with the completed bytes of the current *task*, such as one transfer.
///
/// The `Duration` fields are points in time, measured from the creation of the pacer.
pub(super) struct Pacer<'a> {
    progress: Progress<'a>,
    /// The rate limit, in bytes per second.
    rate: Option<u64>,
    /// Measures the time since the creation of the pacer. Its deadline is not used.
    stopwatch: Deadline,
    /// The time at which the rate limit allows the next transfer.
    next_transfer_at: Duration,
    /// The time at which the progress bar was last drawn.
    drawn_at: Duration,
    /// The time at which the first part began. It is reset if the work starts over at the first part.
    started_at: Duration,
    /// The index of the current part, and the number of parts.
    part: (usize, usize),
    /// The label of the current task.
    text: String,
    /// The completed bytes and the total bytes of the current task.
    bytes: (u64, u64),
    is_interrupted: Arc<AtomicBool>,
    /// Whether the signal handlers are installed.
    has_handlers: std::cell::Cell<bool>,
}

impl<'a> Pacer<'a> {
    pub(super) fn new(console: &'a Console, rate: Option<u64>) -> Self {
        Self {
            progress: Progress::new(console),
            rate,
            stopwatch: Deadline::after(Duration::ZERO),
            next_transfer_at: Duration::ZERO,
            drawn_at: Duration::ZERO,
            started_at: Duration::ZERO,
            part: (0, 1),
            text: String::new(),
            bytes: (0, 0),
            has_handlers: false.into(),
            is_interrupted: Arc::default(),
        }
    }

    /// Installs handlers for SIGINT and SIGTERM. The first signal then makes the next `add_progress`, `wait` or
    /// `record_transfer` fail, so that the subcommand can clean up. A second signal kills the process.
    pub(super) fn catch_signals(&self) {
        // If the handlers were installed twice, the first signal would be treated as the second.
        if self.has_handlers.replace(true) {
            return;
        }
        // If this fails, a signal kills the process immediately, which is also safe.
        let _ = interruption::catch_first_signal(&self.is_interrupted);
    }

    /// Returns the flag that the signal handlers set.
    pub(super) fn interrupt_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_interrupted)
    }

    /// Begins the part with the zero-based index `index`, out of `count` parts.
    pub(super) fn begin_part(&mut self, index: usize, count: usize) {
        if index == 0 {
            self.started_at = self.stopwatch.elapsed();
        }
        self.part = (index, count);
    }

    /// Begins a task of about `bytes` bytes, which the progress bar labels with `text`.
    pub(super) fn begin_task(&mut self, text: String, bytes: u64) {
        (self.text, self.bytes) = (text, (0, bytes));
    }

    /// Records that `bytes` bytes were transferred over the network, and sleeps until the rate limit allows more.
    pub(super) fn record_transfer(&mut self, bytes: usize) -> Result<(), Failure> {
        self.add_progress(bytes)?;
        let Some(rate) = self.rate else { return Ok(()) };
        // After an idle period, let `next_transfer_at` lag behind the clock by at most `PAUSE`. Otherwise a burst of
        // transfers would follow.
        self.next_transfer_at = self
            .next_transfer_at
            .max(self.stopwatch.elapsed().saturating_sub(PAUSE));
        self.next_transfer_at +=
            Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate);
        while let Some(left) = self.next_transfer_at.checked_sub(self.stopwatch.elapsed()) {
            self.wait(left.min(PAUSE))?;
        }
        Ok(())
    }

    /// Sleeps for `pause`, and updates the progress bar. Fails if a signal has interrupted the command.
    pub(super) fn wait(&mut self, pause: Duration) -> Result<(), Failure> {
        sleep(pause);
        self.add_progress(0)
    }

    /// Adds `bytes` to the progress of the current task, and redraws the progress bar if that is due. Fails if a signal
    /// has interrupted the command.
    pub(super) fn add_progress(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes.0 += bytes as u64;
        let now = self.stopwatch.elapsed();
        if now >= self.drawn_at + 2 * PAUSE {
            self.drawn_at = now;
            self.draw(now);
        }
        match self.is_interrupted.load(Ordering::Relaxed) {
            true => Err(Failure::new(Code::BackupNotTaken).with("reason", "it was interrupted")),
            false => Ok(()),
        }
    }

    /// Prints a line that the progress bar does not overwrite.
    pub(super) fn note(&self, text: &str) {
        self.progress.note(text);
    }

    /// Draws the progress bar.
    fn draw(&mut self, now: Duration) {
        let (done, total) = (self.bytes.0.min(self.bytes.1), self.bytes.1);
        let permille =
            (self.part.0 as u64 * 1_000 + done * 1_000 / total.max(1)) / self.part.1.max(1) as u64;
        let text = match total {
            0 => self.text.clone(),
            _ => format!(
                "{}: {} of {}",
                self.text,
                rough_size(done),
                rough_size(total)
            ),
        };
        self.progress
            .show(now.saturating_sub(self.started_at), permille, &text);
    }
}
