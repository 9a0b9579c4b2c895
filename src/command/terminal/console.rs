//! Prints the output of subcommands, as text or as JSON (`-o json`). Results go to standard output, and messages go to
//! standard error. On a terminal, control characters in either are escaped, so that stored bytes cannot drive it.
//!
//! With `-o json`, the error that ends a subcommand is printed as a JSON object. The object goes to standard output if
//! that is still unused, and otherwise to standard error.

use super::bytes::ByteFormat;
use super::globals::{Color, Globals, Output};
use super::text::{json_line, text_for};
use super::wait_notes;
use margay_engine::codes::{Code, Exit, Failure};
use serde::Serialize;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Write, stderr, stdout};
use std::os::fd::AsFd;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

const RED: &str = "\x1b[1;31m";
const RESET: &str = "\x1b[0m";

/// The terminal sequence that moves to the top of the screen and clears it. It changes no mode of the terminal, so
/// nothing must be restored if a signal ends the process.
const CLEAR: &str = "\x1b[H\x1b[J";

/// How long `note_with_timeout` waits for its write. A write that takes longer continues in the background.
const WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// The standard output and standard error of a subcommand, with the user's options for format, colour and verbosity.
#[derive(Debug)]
pub(crate) struct Console {
    output: Output,
    is_coloured: bool,
    is_quiet: bool,
    is_verbose: bool,
    /// The first error from printing a result. A broken pipe does not count as an error.
    output_failure: RefCell<Option<Failure>>,
    /// Whether standard output is in use, because a result was printed or `reserve_output` was called. A JSON error
    /// object then goes to standard error.
    is_output_taken: Cell<bool>,
}

/// The wrapper of a JSON report. It adds the key `schema`, the version of the layout, before the report's own keys.
#[derive(Serialize)]
pub(crate) struct Envelope<T> {
    schema: u32,
    #[serde(flatten)]
    report: T,
}

impl<T> Envelope<T> {
    pub(crate) const fn new(report: T) -> Self {
        Self { schema: 1, report }
    }
}

/// The JSON output for an error.
#[derive(Serialize)]
pub(super) struct ErrorReport<'a> {
    error: ReportedError<'a>,
}

#[derive(Serialize)]
struct ReportedError<'a> {
    code: String,
    title: &'static str,
    /// The failure's details as name-value pairs, such as `reason`. Values with the same name are joined with newlines.
    facts: BTreeMap<String, String>,
    remedies: Vec<&'a str>,
}

impl Console {
    pub(crate) fn new(globals: &Globals) -> Self {
        let is_coloured = match globals.color {
            Color::Always => true,
            Color::Never => false,
            Color::Auto => stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none(),
        };
        Self {
            output: globals.output,
            is_coloured,
            is_quiet: globals.quiet,
            is_verbose: globals.verbose,
            output_failure: RefCell::new(None),
            is_output_taken: Cell::new(false),
        }
    }

    /// Reserves standard output for a writer that bypasses the console, so that no error object is printed there.
    pub(crate) fn reserve_output(&self) {
        self.is_output_taken.set(true);
    }

    /// Returns the output format, for subcommands that print their result in pieces.
    pub(crate) fn output(&self) -> Output {
        self.output
    }

    /// Prints a result. With `-o json`, prints `report` in an `Envelope`. Otherwise prints the string that `text`
    /// returns.
    pub(crate) fn result<T: Serialize>(&self, report: &T, text: impl FnOnce(&T) -> String) {
        self.print_bare_result(&Envelope::new(report), |_| text(report));
    }

    /// Prints a result like `result`, but without an `Envelope`. This is for an object that has its own version, or
    /// follows the layout of another program.
    pub(crate) fn print_bare_result<T: Serialize>(
        &self,
        object: &T,
        text: impl FnOnce(&T) -> String,
    ) {
        let line = match self.output {
            Output::Json => json_line(object),
            Output::Table => text(object),
        };
        let (line, _printing) = (text_for(&stdout(), &line), wait_notes::suspend());
        self.record_print_result(writeln!(stdout(), "{line}").and_then(|()| stdout().flush()));
    }

    /// Prints one value, as [`ByteFormat::output_bytes`] formats it.
    pub(crate) fn print_value(&self, byte_format: ByteFormat, value: &[u8]) {
        let (mut out, _printing) = (stdout().lock(), wait_notes::suspend());
        let printed = out.write_all(&byte_format.output_bytes(value, out.is_terminal()));
        self.record_print_result(printed.and_then(|()| out.flush()));
    }

    /// Clears the terminal. The next result flushes the sequence, so that the screen does not flicker.
    pub(super) fn clear_screen(&self) {
        self.record_print_result(write!(stdout(), "{CLEAR}"));
    }

    /// Prints bytes that must not be lost. Returns a write error at once, and treats a closed pipe as an error too.
    ///
    /// # Errors
    /// Returns `ResultLost` if the bytes could not be written.
    pub(crate) fn try_print(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.is_output_taken.set(true);
        // Rust's `stdout()` ignores the error from a descriptor that is not open for writing (`EBADF`). So write
        // through a `File` on a duplicate of the descriptor.
        let (mut out, _printing) = (stdout().lock(), wait_notes::suspend());
        let file = out.flush().and_then(|()| out.as_fd().try_clone_to_owned());
        let printed = file.and_then(|file| File::from(file).write_all(bytes));
        printed.map_err(|error| Failure::new(Code::ResultLost).with("reason", error))
    }

    /// Marks standard output as used, and keeps the first write error for `require_printed`.
    fn record_print_result(&self, printed: io::Result<()>) {
        self.is_output_taken.set(true);
        // A broken pipe is not an error: a reader that closed the pipe wants no more output.
        if let Err(error) = printed
            && error.kind() != ErrorKind::BrokenPipe
        {
            let output_failure = Failure::new(Code::ResultLost).with("reason", error);
            self.output_failure
                .borrow_mut()
                .get_or_insert(output_failure);
        }
    }

    /// Checks that no result was lost to a write error. A broken pipe does not count as an error.
    ///
    /// # Errors
    /// Returns `ResultLost` with the first write error, if there was any.
    pub(crate) fn require_printed(&self) -> Result<(), Failure> {
        self.output_failure.borrow_mut().take().map_or(Ok(()), Err)
    }

    /// Prints a message like `note`, but waits at most `WRITE_TIMEOUT` for the write. A blocked terminal must not stall
    /// a server, or a subcommand that supervises a child process, such as `margay lock`.
    pub(crate) fn note_with_timeout(&self, text: String) {
        if self.is_quiet {
            return;
        }
        let (done_sender, done_receiver) = channel();
        let writer = thread::Builder::new().spawn(move || {
            print_message(&text);
            let _ = done_sender.send(());
        });
        if writer.is_ok() {
            let _ = done_receiver.recv_timeout(WRITE_TIMEOUT);
        }
    }

    /// Prints a message about the progress, unless `--quiet` is set.
    pub(crate) fn note(&self, text: &str) {
        if !self.is_quiet {
            print_message(text);
        }
    }

    /// Prints a message to standard error even with `--quiet`, for example to say that the results are incomplete.
    pub(crate) fn warn(&self, text: &str) {
        print_message(text);
    }

    /// Returns whether a progress line can be redrawn in place, which needs a terminal and no `--quiet`.
    pub(crate) fn can_redraw(&self) -> bool {
        !self.is_quiet && stderr().is_terminal()
    }

    /// Prints a detail, if `--verbose` is set.
    pub(crate) fn detail(&self, text: &str) {
        if self.is_verbose {
            print_message(text);
        }
    }

    /// Prints an error about wrong use of the command line, in the style of clap's errors. Returns the exit code.
    pub(crate) fn usage_error(&self, text: &str) -> Exit {
        let failure = Failure::new(Code::Misused).with("reason", text);
        let text = format!("error: {text}\n\nFor more information, try '--help'.");
        self.print_final_error(&failure, &text);
        failure.exit()
    }

    /// Prints the error that ends a subcommand.
    pub(crate) fn print_fatal(&self, failure: &Failure) {
        self.print_final_error(failure, &failure.to_string());
    }

    /// Prints an error to standard error, also with `-o json`. Use this if standard output must stay free for results.
    pub(crate) fn print_failure(&self, failure: &Failure) {
        self.print_error(failure, &failure.to_string());
    }

    /// The shared part of `print_fatal` and `usage_error`. With `-o json` and an unused standard output, prints the
    /// JSON object there and `text` to standard error. Otherwise acts like `print_error`.
    fn print_final_error(&self, failure: &Failure, text: &str) {
        if self.output == Output::Json && !self.is_output_taken.get() {
            print_error_object(failure);
            return self.print_error_text(failure, text);
        }
        self.print_error(failure, text);
    }

    /// Prints an error to standard error: as a JSON object with `-o json`, and otherwise as `text`.
    fn print_error(&self, failure: &Failure, text: &str) {
        match self.output {
            Output::Json => self.warn(&error_json(failure)),
            Output::Table => self.print_error_text(failure, text),
        }
    }

    /// Prints the text of a failure to standard error. If colours are on, its message code is red.
    fn print_error_text(&self, failure: &Failure, text: &str) {
        let (text, code) = (text_for(&stderr(), text), failure.code().to_string());
        let _ = match self.is_coloured {
            true => writeln!(
                stderr(),
                "{}",
                text.replacen(&code, &format!("{RED}{code}{RESET}"), 1)
            ),
            false => writeln!(stderr(), "{text}"),
        };
    }
}

/// Prints a line to standard error, and ignores a write error.
pub(crate) fn print_message(text: &str) {
    let _printing = wait_notes::suspend();
    let _ = writeln!(stderr(), "{}", text_for(&stderr(), text));
}

/// Prints an error as JSON to standard output, in place of a result.
pub(crate) fn print_error_object(failure: &Failure) {
    // A write error is ignored, because the exit code and standard error report the failure too.
    let _ = writeln!(stdout(), "{}", error_json(failure));
}

fn error_json(failure: &Failure) -> String {
    json_line(&Envelope::new(ErrorReport::of(failure)))
}

impl<'a> ErrorReport<'a> {
    pub(super) fn of(failure: &'a Failure) -> Self {
        let mut facts = BTreeMap::<String, String>::new();
        for (name, value) in failure.facts() {
            let name = name.trim_start_matches('-').replace([' ', '-'], "_");
            let joined = facts.entry(name).and_modify(|joined| joined.push('\n'));
            joined.or_default().push_str(value);
        }
        let error = ReportedError {
            code: failure.code().to_string(),
            title: failure.code().title(),
            facts,
            remedies: failure.remedies().collect(),
        };
        Self { error }
    }
}
