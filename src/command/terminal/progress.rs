//! Shows the progress of a long task on standard error: as a bar on a terminal, and otherwise as an occasional plain
//! line.

use super::console::Console;
use super::quantity::time;
use super::text::text_for;
use super::wait_notes::{self, CLEAR_LINE};
use std::io::{Write, stderr};
use std::time::Duration;

/// The width of the bar, in characters.
const BAR_COLUMNS: u64 = 20;
/// The maximum width of the line with the bar, in characters. A line that wraps could not be redrawn in place.
const LINE_COLUMNS_MAX: usize = 79;
/// The minimum time before the first plain line, and between two plain lines.
const PLAIN_LINE_INTERVAL: Duration = Duration::from_secs(2);

/// The progress display of one task. Dropping it erases the bar.
pub(crate) struct Progress<'a> {
    console: &'a Console,
    /// The text of the last plain line, and the elapsed time at which it was printed.
    last_printed: (String, Duration),
}

impl<'a> Progress<'a> {
    pub(crate) fn new(console: &'a Console) -> Self {
        let last_printed = Default::default();
        Self {
            console,
            last_printed,
        }
    }

    /// Shows that `permille` thousandths of the task are done after `elapsed`, with an estimate of the remaining time.
    pub(crate) fn show(&mut self, elapsed: Duration, permille: u64, text: &str) {
        let line = line(elapsed, permille.min(1_000), text);
        wait_notes::set_subject(text);
        if self.console.can_redraw() {
            let _printing = wait_notes::suspend();
            let filled_columns = permille.min(1_000) * BAR_COLUMNS / 1_000;
            let bar = (0..BAR_COLUMNS).map(|at| if at < filled_columns { '#' } else { '-' });
            let line = format!("[{}] {line}", bar.collect::<String>());
            let line: String = text_for(&stderr(), &line)
                .chars()
                .take(LINE_COLUMNS_MAX)
                .collect();
            let _ = write!(stderr(), "{CLEAR_LINE}{line}");
        } else if elapsed >= self.last_printed.1 + PLAIN_LINE_INTERVAL
            && text != self.last_printed.0
        {
            self.console.note(&line);
            self.last_printed = (text.to_owned(), elapsed);
        }
    }

    /// Erases the bar, and prints `text` as a line that stays on the screen.
    pub(crate) fn note(&self, text: &str) {
        self.clear();
        self.console.note(text);
    }

    fn clear(&self) {
        if self.console.can_redraw() {
            let _ = write!(stderr(), "{CLEAR_LINE}");
        }
    }
}

impl Drop for Progress<'_> {
    fn drop(&mut self) {
        wait_notes::clear_subject();
        self.clear();
    }
}

/// Returns `text`, followed by the estimated remaining time if that is known and at least a second.
fn line(elapsed: Duration, permille: u64, text: &str) -> String {
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    match elapsed_ms
        .saturating_mul(1_000 - permille)
        .checked_div(permille)
    {
        Some(left_ms) if left_ms >= 1_000 => format!("{text}, {} left", time(left_ms)),
        Some(_) | None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_pace_so_far() {
        let elapsed = Duration::from_secs(30);
        assert_eq!(line(elapsed, 250, "so"), "so, 1m 30s left");
        assert_eq!(line(elapsed, 0, "so"), "so");
        assert_eq!(line(elapsed, 1_000, "so"), "so");
    }
}
