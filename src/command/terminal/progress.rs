//! Shows the progress of a long task on standard error: as a bar on a terminal, and otherwise as an occasional plain
//! line.

use super::console::Console;
use super::quantity::time;
use super::text::text_for;
use super::wait_notes;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::stderr;
use std::time::Duration;

/// The layout of the bar. The text is cut at the width of the terminal.
const BAR_TEMPLATE: &str = "[{bar:20}] {wide_msg}";
/// The minimum time before the first plain line, and between two plain lines.
const PLAIN_LINE_INTERVAL: Duration = Duration::from_secs(2);

/// The progress display of one task. Dropping it erases the bar.
pub(crate) struct Progress<'a> {
    console: &'a Console,
    /// The bar, unless standard error cannot be redrawn.
    bar: Option<ProgressBar>,
    /// The text of the last plain line, and the elapsed time at which it was printed.
    last_printed: (String, Duration),
}

impl<'a> Progress<'a> {
    pub(crate) fn new(console: &'a Console) -> Self {
        let style = ProgressStyle::with_template(BAR_TEMPLATE).expect("the template is valid");
        let bar = || ProgressBar::new(1_000).with_style(style.progress_chars("#-"));
        Self {
            console,
            // The bar hides itself on a terminal that cannot redraw a line, such as with `TERM=dumb`.
            bar: console.can_redraw().then(bar).filter(|it| !it.is_hidden()),
            last_printed: Default::default(),
        }
    }

    /// Shows that `permille` thousandths of the task are done after `elapsed`, with an estimate of the remaining time.
    pub(crate) fn show(&mut self, elapsed: Duration, permille: u64, text: &str) {
        let line = line(elapsed, permille.min(1_000), text);
        wait_notes::set_subject(text);
        if let Some(bar) = &self.bar {
            let _printing = wait_notes::suspend();
            bar.set_message(text_for(&stderr(), &line).into_owned());
            bar.set_position(permille);
        } else if elapsed >= self.last_printed.1 + PLAIN_LINE_INTERVAL
            && text != self.last_printed.0
        {
            self.console.note(&line);
            self.last_printed = (text.to_owned(), elapsed);
        }
    }

    /// Prints `text` as a line that stays on the screen, above the bar.
    pub(crate) fn note(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| self.console.note(text)),
            None => self.console.note(text),
        }
    }
}

impl Drop for Progress<'_> {
    fn drop(&mut self) {
        wait_notes::clear_subject();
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
