//! Prints the output of the load generator:
//!
//! * The *result* of a subcommand goes to standard output.
//! * *Status* text reports on a run, for example a completed step, a warning or a table of latencies. With table output
//!   it goes to standard output. With JSON output it goes to standard error, so that standard output contains only
//!   JSON.
//! * The *progress line* goes to the same stream as status text, and is overwritten in place. It is printed only if
//!   that stream is a terminal.
//! * A failure goes to standard error.

use crate::failure::Failure;
use crate::options::Output;
use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};

/// The terminal sequence that moves the cursor to the start of the line and clears the line.
const CLEAR: &str = "\r\x1b[K";

/// The settings for printing. `is_terminal` refers to the stream that receives status text and the progress line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Console {
    output: Output,
    is_terminal: bool,
    shows_status: bool,
}

impl Console {
    pub(crate) fn new(output: Output) -> Self {
        let is_terminal = match output {
            Output::Table => stdout().is_terminal(),
            Output::Json => stderr().is_terminal(),
        };
        Self {
            output,
            is_terminal,
            shows_status: true,
        }
    }

    /// Returns a console that prints no status text. Used for a series of runs, which would all print much the same.
    pub(crate) const fn without_status(self) -> Self {
        Self {
            shows_status: false,
            ..self
        }
    }

    pub(crate) const fn output(self) -> Output {
        self.output
    }

    /// Prints status text, unless it is turned off. Write errors, such as a closed pipe, are ignored.
    pub(crate) fn print_status(self, line: &str) {
        if self.shows_status {
            self.print(&format!("{}\n", printable(line, self.is_terminal)));
        }
    }

    /// Replaces the progress line. Does nothing unless the stream for that line is a terminal.
    pub(crate) fn progress(self, line: &str) {
        if self.is_terminal {
            self.print(&format!("{CLEAR}{line}"));
        }
    }

    /// Clears the progress line.
    pub(crate) fn end_progress(self) {
        self.progress("");
    }

    fn print(self, text: &str) {
        let _ = match self.output {
            Output::Table => stdout()
                .write_all(text.as_bytes())
                .and_then(|()| stdout().flush()),
            Output::Json => stderr().write_all(text.as_bytes()),
        };
    }

    /// Prints a result to standard output. A closed pipe is ignored, because its reader needs no more output. Any other
    /// write error, such as a full disk, is returned.
    pub(crate) fn print_result(self, text: &str) -> Result<(), Failure> {
        let text = printable(text, stdout().is_terminal());
        match writeln!(stdout(), "{text}").and_then(|()| stdout().flush()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(Failure::of_io("print the result", &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Prints a failure to standard error.
pub(crate) fn print_failure(failure: &Failure) {
    let text = printable(&failure.to_string(), stderr().is_terminal());
    let _ = writeln!(stderr(), "{text}");
}

/// Escapes the control characters other than newlines if `text` goes to a terminal, because it can contain strings
/// from a saved report. The escapes are those of JSON, so JSON keeps its meaning.
fn printable(text: &str, is_terminal: bool) -> String {
    let escape = |it: char| match is_terminal && it.is_control() && it != '\n' {
        true => format!("\\u{:04x}", u32::from(it)),
        false => it.to_string(),
    };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::printable;

    #[test]
    fn only_a_terminal_gets_escapes() {
        assert_eq!(printable("a\x1b\u{9b}\n", true), "a\\u001b\\u009b\n");
        assert_eq!(printable("a\x1b", false), "a\x1b");
    }
}
