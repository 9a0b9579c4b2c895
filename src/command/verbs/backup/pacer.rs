//! The speed of a backup or restore, its progress bar, and what ends it early.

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

/// The pause before a node is asked again for something that it is at work on.
pub(super) const SHORT_PAUSE: Duration = Duration::from_millis(5);

/// Why the work on one group has ended early.
pub(super) enum AttemptError {
    /// Another attempt may succeed, perhaps with another node.
    Retry(String),
    Fatal(Failure),
}

impl From<Failure> for AttemptError {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

/// Reads the value of `--rate`.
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

/// Follows work that has some parts, such as groups.
pub(super) struct Pacer<'a> {
    progress: Progress<'a>,
    /// Bytes per second.
    rate: Option<u64>,
    clock: Deadline,
    /// When the bytes so far may have been sent, and when the bar was last drawn.
    due: Duration,
    shown: Duration,
    /// When the first part began.
    begun: Duration,
    /// The number of the present part, and of all.
    part: (usize, usize),
    text: String,
    /// What is done of the present task, and its size.
    bytes: (u64, u64),
    is_interrupted: Arc<AtomicBool>,
    is_catching: std::cell::Cell<bool>,
}

impl<'a> Pacer<'a> {
    pub(super) fn new(console: &'a Console, rate: Option<u64>) -> Self {
        Self {
            progress: Progress::new(console),
            rate,
            clock: Deadline::after(Duration::ZERO),
            due: Duration::ZERO,
            shown: Duration::ZERO,
            begun: Duration::ZERO,
            part: (0, 1),
            text: String::new(),
            bytes: (0, 0),
            is_catching: false.into(),
            is_interrupted: Arc::default(),
        }
    }

    /// From now on the first Ctrl-C is an error of the next step, so that the verb can tidy up. The second one kills.
    pub(super) fn catch_signals(&self) {
        // With two pairs of handlers, the first signal would count as the second.
        if self.is_catching.replace(true) {
            return;
        }
        // Without a handler the signal kills at once, which is safe, too.
        let _ = interruption::catch_first(&self.is_interrupted);
    }

    /// Becomes true at a signal.
    pub(super) fn interruption(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_interrupted)
    }

    /// The part with this number begins, of so many.
    pub(super) fn begin_part(&mut self, number: usize, count: usize) {
        if number == 0 {
            self.begun = self.clock.elapsed();
        }
        self.part = (number, count);
    }

    /// A task of about this size begins.
    pub(super) fn begin(&mut self, text: String, bytes: u64) {
        (self.text, self.bytes) = (text, (0, bytes));
    }

    /// So many bytes went over the network. Waits until the rate allows more.
    pub(super) fn transfer(&mut self, bytes: usize) -> Result<(), Failure> {
        self.count(bytes)?;
        let Some(rate) = self.rate else { return Ok(()) };
        // A pause gives hardly any credit, or a burst would follow it.
        self.due = self.due.max(self.clock.elapsed().saturating_sub(PAUSE));
        self.due += Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate);
        while let Some(left) = self.due.checked_sub(self.clock.elapsed()) {
            self.wait(left.min(PAUSE))?;
        }
        Ok(())
    }

    pub(super) fn wait(&mut self, pause: Duration) -> Result<(), Failure> {
        sleep(pause);
        self.count(0)
    }

    /// So many bytes are done.
    pub(super) fn count(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes.0 += bytes as u64;
        let now = self.clock.elapsed();
        if now >= self.shown + 2 * PAUSE {
            self.shown = now;
            self.show(now);
        }
        match self.is_interrupted.load(Ordering::Relaxed) {
            true => Err(Failure::new(Code::BackupNotTaken).with("reason", "it was interrupted")),
            false => Ok(()),
        }
    }

    /// Prints a line that stays.
    pub(super) fn note(&self, text: &str) {
        self.progress.note(text);
    }

    fn show(&mut self, now: Duration) {
        let (done, all) = (self.bytes.0.min(self.bytes.1), self.bytes.1);
        let permille =
            (self.part.0 as u64 * 1_000 + done * 1_000 / all.max(1)) / self.part.1.max(1) as u64;
        let text = match all {
            0 => self.text.clone(),
            _ => format!("{}: {} of {}", self.text, rough_size(done), rough_size(all)),
        };
        self.progress
            .show(now.saturating_sub(self.begun), permille, &text);
    }
}
