//! Prints results and stages. Results go to standard output. Stages go there too if the output is for people, and to
//! standard error if it is an object for programs.
//!
//! On a terminal, an additional line shows the progress and is overwritten. A pipe does not receive that line.

use crate::failure::Failure;
use crate::options::Output;
use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};

/// Returns to the start of the line and clears it.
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

    /// Shows only the progress: for one run of many, whose stages would all be alike.
    pub(crate) const fn without_stages(self) -> Self {
        Self {
            has_stages: false,
            ..self
        }
    }

    pub(crate) const fn output(self) -> Output {
        self.output
    }

    /// Prints a finished stage. Errors are ignored, because a reader that closed the pipe needs no more lines.
    pub(crate) fn print_stage(self, line: &str) {
        if self.has_stages {
            self.print(&format!("{line}\n"));
        }
    }

    /// Replaces the line of progress, on a terminal only.
    pub(crate) fn progress(self, line: &str) {
        if self.is_terminal {
            self.print(&format!("{CLEAR}{line}"));
        }
    }

    /// Removes the line of progress.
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

    /// Prints the result. A closed pipe is no error, because its reader needs no more. Any other error is one, such as
    /// a full disk.
    pub(crate) fn print_result(self, text: &str) -> Result<(), Failure> {
        match writeln!(stdout(), "{text}").and_then(|()| stdout().flush()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(Failure::of_io("print the result", &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Prints the reason why a run failed.
pub(crate) fn print_failure(failure: &Failure) {
    let _ = writeln!(stderr(), "{failure}");
}
