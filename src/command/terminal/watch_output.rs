//! Prints the output of a subcommand that polls repeatedly. With `-o json`, each round is one object on its own line.
//! Otherwise each round redraws the screen, or is appended if the output is a file, a pipe or a dumb terminal.

use super::console::{Console, Envelope, ErrorReport};
use super::globals::Output;
use super::pipe::has_reader;
use super::wait_notes::{self, Suspension};
use margay_client::operator::Deadline;
use margay_engine::codes::Failure;
use rustix::termios::tcgetwinsize;
use serde::Serialize;
use std::io::{IsTerminal, stdout};
use std::time::{Duration, SystemTime};

/// The pause between two checks of whether standard output still has a reader.
const READER_POLL_PAUSE: Duration = Duration::from_millis(200);

/// The output of a subcommand that prints a new result after each `interval`.
pub(crate) struct WatchOutput<'a> {
    console: &'a Console,
    interval: Duration,
    redraws: bool,
    /// The pauses between the rounds are intended.
    _no_wait_notes: Suspension,
}

/// The JSON output of one round: its time, and its result or error.
#[derive(Serialize)]
struct WatchRound<T> {
    time: String,
    #[serde(flatten)]
    seen: Envelope<T>,
}

impl<'a> WatchOutput<'a> {
    pub(crate) fn new(console: &'a Console, interval: Duration) -> Self {
        let is_dumb = std::env::var_os("TERM").is_some_and(|it| it == "dumb");
        let redraws = console.output() == Output::Table && stdout().is_terminal() && !is_dumb;
        Self {
            console,
            interval,
            redraws,
            _no_wait_notes: wait_notes::suspend(),
        }
    }

    /// Prints the result of one round. `text` formats a successful result for humans. A failure is printed in place of
    /// the result, so that no stale result stays on the screen.
    ///
    /// # Errors
    /// Fails if writing to standard output fails.
    pub(crate) fn show<T: Serialize>(
        &self,
        seen: &Result<T, Failure>,
        text: fn(&T) -> String,
    ) -> Result<(), Failure> {
        match seen {
            Ok(result) => self.print(result, || text(result)),
            Err(failure) => self.print(ErrorReport::of(failure), || failure.to_string()),
        }
        self.console.require_printed()
    }

    fn print(&self, seen: impl Serialize, text: impl FnOnce() -> String) {
        #[expect(clippy::disallowed_methods, reason = "it is only shown")]
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        let seen = Envelope::new(seen);
        self.console
            .print_bare_result(&WatchRound { time, seen }, |round| match self.redraws {
                true => {
                    let size = tcgetwinsize(stdout()).map_or((0, 0), |it| (it.ws_row, it.ws_col));
                    let full_text = format!("{}\n{}", round.time, text());
                    self.console.clear_screen();
                    truncate_to_screen(&full_text, size.0.into(), size.1.into())
                }
                false => format!("{}\n{}\n", round.time, text()),
            });
    }

    /// Sleeps until the next round is due. Returns `false`, possibly early, if standard output has lost its reader.
    pub(crate) fn wait_for_next_round(&self) -> bool {
        let deadline = Deadline::after(self.interval);
        while has_reader() && deadline.left().is_some() {
            std::thread::sleep(deadline.left().unwrap_or_default().min(READER_POLL_PAUSE));
        }
        has_reader()
    }
}

/// Truncates `text` to the lines that fit on a terminal of this size without scrolling, and adds a note if lines were
/// cut. The last row is left for the cursor. A size of 0 means unknown, and nothing is cut then.
fn truncate_to_screen(text: &str, rows: usize, columns: usize) -> String {
    let height = |line: &str| line.chars().count().div_ceil(columns).max(1);
    if rows == 0 || columns == 0 || text.lines().map(height).sum::<usize>() < rows {
        return text.to_owned();
    }
    let (mut shown, mut used) = (String::new(), 0);
    for line in text.lines() {
        used += height(line);
        if used + 2 > rows {
            break;
        }
        shown.extend([line, "\n"]);
    }
    let cut = text.lines().count() - shown.lines().count();
    format!("{shown}... {cut} more lines do not fit")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_terminal_shows_the_head_and_says_what_is_cut() {
        let text = "a\nb\nc\nd";
        assert_eq!(truncate_to_screen(text, 5, 80), text);
        assert_eq!(truncate_to_screen(text, 0, 0), text);
        assert_eq!(
            truncate_to_screen(text, 4, 80),
            "a\nb\n... 2 more lines do not fit"
        );
        let wrapped = format!("{}\nb\nc", "a".repeat(81));
        assert!(truncate_to_screen(&wrapped, 4, 80).ends_with("a\n... 2 more lines do not fit"));
    }
}
