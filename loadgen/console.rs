//! Prints the final result of a subcommand, and its *stages*. A stage is any text that reports on a run as it proceeds,
//! such as a completed step, a warning or a table of latencies.
//!
//! The result goes to standard output. With table output, stages go there too. With JSON output they go to standard
//! error, so that standard output contains only the JSON object. On a terminal, an additional progress line is
//! overwritten in place. That line is not written to a pipe or a file.

use crate::failure::Failure;
use crate::options::Output;
use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};

/// The terminal sequence that moves the cursor to the start of the line and clears the line.
const CLEAR: &str = "\r\x1b[K";

/// The output format of a run, and whether it prints to a terminal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Console {
    output: Output,
    is_terminal: bool,
    has_stages: bool,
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
            has_stages: true,
        }
    }

    /// Returns a console that prints progress and results, but no stages. Used for a series of runs, whose stages would
    /// all look alike.
    pub(crate) const fn without_stages(self) -> Self {
        Self {
            has_stages: false,
            ..self
        }
    }

    pub(crate) const fn output(self) -> Output {
        self.output
    }

    /// Prints a stage, unless stages are turned off. Write errors are ignored, because a reader that closed the pipe
    /// needs no more lines.
    pub(crate) fn print_stage(self, line: &str) {
        if self.has_stages {
            self.print(&format!("{line}\n"));
        }
    }

    /// Replaces the progress line. Does nothing unless the output is a terminal.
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
    let _ = writeln!(stderr(), "{failure}");
}
