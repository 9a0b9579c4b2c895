//! Shows how far a long task is: as a bar on a terminal, and else as a plain line now and then.

use super::console::Console;
use super::quantity::time;
use std::io::{Write, stderr};
use std::time::Duration;

const BAR_COLUMNS: u64 = 20;
/// A line that wraps cannot be drawn over.
const LINE_COLUMNS_MAX: usize = 79;
/// The time between two plain lines. A task that ends earlier prints none.
const LINE_PAUSE: Duration = Duration::from_secs(2);
/// Returns to the start of the line, and clears it.
const CLEAR: &str = "\r\x1b[K";

/// The progress of one task. The bar disappears with it.
pub(crate) struct Progress<'a> {
    console: &'a Console,
    /// The last plain line, and when it was printed.
    printed: (String, Duration),
}

impl<'a> Progress<'a> {
    pub(crate) fn new(console: &'a Console) -> Self {
        let printed = Default::default();
        Self { console, printed }
    }

    /// After `elapsed`, this many thousandths are done.
    pub(crate) fn show(&mut self, elapsed: Duration, permille: u64, text: &str) {
        let line = line(elapsed, permille.min(1_000), text);
        if self.console.can_redraw() {
            let full = permille.min(1_000) * BAR_COLUMNS / 1_000;
            let bar = (0..BAR_COLUMNS).map(|at| if at < full { '#' } else { '-' });
            let line = format!("[{}] {line}", bar.collect::<String>());
            let line: String = line.chars().take(LINE_COLUMNS_MAX).collect();
            let _ = write!(stderr(), "{CLEAR}{line}");
        } else if elapsed >= self.printed.1 + LINE_PAUSE && text != self.printed.0 {
            self.console.note(&line);
            self.printed = (text.to_owned(), elapsed);
        }
    }

    /// Prints a line that stays.
    pub(crate) fn note(&self, text: &str) {
        self.clear();
        self.console.note(text);
    }

    fn clear(&self) {
        if self.console.can_redraw() {
            let _ = write!(stderr(), "{CLEAR}");
        }
    }
}

impl Drop for Progress<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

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
