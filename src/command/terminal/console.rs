//! The output of verbs: results go to standard output, everything else to standard error.

use super::globals::{Color, Globals, Output};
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
const PLAIN: &str = "\x1b[0m";

/// How long to wait until a message is written. If the reader continues later, the message is still written.
const WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// The terminal or pipes of a command, and what the user wants to see there.
#[derive(Debug)]
pub(crate) struct Console {
    output: Output,
    is_coloured: bool,
    is_quiet: bool,
    is_verbose: bool,
    /// Why a result could not be printed; `None` if all were.
    output_failure: RefCell<Option<Failure>>,
    /// Whether standard output has a result, so that an error must not follow there.
    is_output_taken: Cell<bool>,
}

/// A report as programs get it: one object, whose first key is the version of its layout.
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

/// An error, for programs.
#[derive(Serialize)]
pub(super) struct ErrorReport<'a> {
    error: ReportedError<'a>,
}

#[derive(Serialize)]
struct ReportedError<'a> {
    code: String,
    title: &'static str,
    /// Facts with the same name are joined by line ends.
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

    /// Leaves standard output to a writer that does not print through the console.
    pub(crate) fn yield_output(&self) {
        self.is_output_taken.set(true);
    }

    /// The form of results, for verbs that print them in pieces.
    pub(crate) fn output(&self) -> Output {
        self.output
    }

    /// Prints a result: the report in its envelope for programs, or the text for people.
    pub(crate) fn result<T: Serialize>(&self, report: &T, text: impl FnOnce(&T) -> String) {
        self.bare_result(&Envelope::new(report), |_| text(report));
    }

    /// The same without an envelope, for an object that has its own version or the layout of another program.
    pub(crate) fn bare_result<T: Serialize>(&self, object: &T, text: impl FnOnce(&T) -> String) {
        let line = match self.output {
            Output::Json => serde_json::to_string(object).expect("reports have keys of text"),
            Output::Table => text(object),
        };
        self.record_print_result(writeln!(stdout(), "{line}").and_then(|()| stdout().flush()));
    }

    /// Prints bytes unchanged. On a terminal a line end follows, so that the prompt begins on its own line.
    pub(crate) fn print_bytes(&self, bytes: &[u8]) {
        let end: &[u8] = if stdout().is_terminal() { b"\n" } else { b"" };
        let mut out = stdout().lock();
        let printed = out.write_all(bytes).and_then(|()| out.write_all(end));
        self.record_print_result(printed.and_then(|()| out.flush()));
    }

    /// Prints bytes that must not be lost. Even a closed pipe is an error.
    ///
    /// # Errors
    /// Why they were not printed.
    pub(crate) fn try_print(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.is_output_taken.set(true);
        // `stdout()` reports success for a descriptor that is not open for writing.
        let mut out = stdout().lock();
        let file = out.flush().and_then(|()| out.as_fd().try_clone_to_owned());
        let printed = file.and_then(|file| File::from(file).write_all(bytes));
        printed.map_err(|error| Failure::new(Code::ResultLost).with("reason", error))
    }

    /// Remembers why a result could not be printed.
    fn record_print_result(&self, printed: io::Result<()>) {
        self.is_output_taken.set(true);
        // A reader that closed the pipe does not want more.
        if let Err(error) = printed
            && error.kind() != ErrorKind::BrokenPipe
        {
            let output_failure = Failure::new(Code::ResultLost).with("reason", error);
            self.output_failure
                .borrow_mut()
                .get_or_insert(output_failure);
        }
    }

    /// Checks that all results were printed.
    ///
    /// # Errors
    /// The reason for the first one that was not.
    pub(crate) fn require_printed(&self) -> Result<(), Failure> {
        self.output_failure.borrow_mut().take().map_or(Ok(()), Err)
    }

    /// Prints a message without waiting for its reader: a terminal that is blocked must not stop a server.
    pub(crate) fn note_with_timeout(&self, text: String) {
        if self.is_quiet {
            return;
        }
        let (done_sender, done_receiver) = channel();
        let writer = thread::Builder::new().spawn(move || {
            let _ = writeln!(stderr(), "{text}");
            let _ = done_sender.send(());
        });
        if writer.is_ok() {
            let _ = done_receiver.recv_timeout(WRITE_TIMEOUT);
        }
    }

    /// Prints a message about the progress, unless `--quiet` is set.
    pub(crate) fn note(&self, text: &str) {
        if !self.is_quiet {
            let _ = writeln!(stderr(), "{text}");
        }
    }

    /// Prints a message about something that the results lack, even with `--quiet`.
    pub(crate) fn warn(&self, text: &str) {
        let _ = writeln!(stderr(), "{text}");
    }

    /// Can a line about the progress be drawn again and again?
    pub(crate) fn can_redraw(&self) -> bool {
        !self.is_quiet && stderr().is_terminal()
    }

    /// Prints a detail, if `--verbose` is set.
    pub(crate) fn detail(&self, text: &str) {
        if self.is_verbose {
            let _ = writeln!(stderr(), "{text}");
        }
    }

    /// Prints an error about options or values that cannot be combined, in the form of the command line's parser.
    pub(crate) fn usage_error(&self, text: &str) -> Exit {
        let failure = Failure::new(Code::Misused).with("reason", text);
        let text = format!("error: {text}\n\nFor more information, try '--help'.");
        self.print_last_error(&failure, &text);
        failure.exit()
    }

    /// Prints the error with which a verb ends.
    pub(crate) fn print_fatal(&self, failure: &Failure) {
        self.print_last_error(failure, &self.text_of(failure));
    }

    /// Prints an error beside the results of a verb.
    pub(crate) fn print_failure(&self, failure: &Failure) {
        self.print_error(failure, &self.text_of(failure));
    }

    /// For programs the error takes the place of the result, if there is none. People get its text, too.
    fn print_last_error(&self, failure: &Failure, text: &str) {
        if self.output == Output::Json && !self.is_output_taken.get() {
            print_error_object(failure);
            return self.warn(text);
        }
        self.print_error(failure, text);
    }

    fn print_error(&self, failure: &Failure, text: &str) {
        match self.output {
            Output::Json => self.warn(&object_of(failure)),
            Output::Table => self.warn(text),
        }
    }

    fn text_of(&self, failure: &Failure) -> String {
        let (text, code) = (failure.to_string(), failure.code().to_string());
        match self.is_coloured {
            true => text.replacen(&code, &format!("{RED}{code}{PLAIN}"), 1),
            false => text,
        }
    }
}

/// Prints an error for programs, in the place of the result.
pub(crate) fn print_error_object(failure: &Failure) {
    // The exit code and standard error say the same.
    let _ = writeln!(stdout(), "{}", object_of(failure));
}

fn object_of(failure: &Failure) -> String {
    serde_json::to_string(&Envelope::new(ErrorReport::of(failure))).expect("its keys are text")
}

impl<'a> ErrorReport<'a> {
    pub(super) fn of(failure: &'a Failure) -> Self {
        let mut facts = BTreeMap::<String, String>::new();
        for (name, value) in failure.facts() {
            let name = name.trim_start_matches('-').replace([' ', '-'], "_");
            let known = facts.entry(name).and_modify(|known| known.push('\n'));
            known.or_default().push_str(value);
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
