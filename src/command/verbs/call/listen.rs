//! `margay listen`: opens a client session with a state machine, and prints the *events* (notifications) that the
//! machine sends to that session.

use super::target::{Target, read_input};
use crate::local::interruption;
use crate::terminal::{Console, Globals, Outcome, has_reader, refused, wait_notes};
use clap::Args;
use margay_client::EventError;
use margay_client::encoded::Until;
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_json::{Catalog, Kind};
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval between two checks for a signal or a closed standard output.
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// Print the events of a session as lines of JSON, after a command if one is given
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Most machines send events only to sessions that have asked for them with a command. Its output goes
to standard error. If events are lost, this fails.

Example:
  margay listen kv Watch '{\"key\": \"greeting\", \"reach\": \"Key\"}'"))]
pub(crate) struct Listen {
    #[command(flatten)]
    target: Target,

    /// Name of a command to run first, in the same session
    command: Option<String>,

    /// Its fields as JSON; @FILE, or - for standard input
    #[arg(allow_negative_numbers = true)]
    input: Option<String>,

    /// End after this many events
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// One line of the JSON output.
#[derive(Serialize)]
struct EventLine {
    event: Value,
}

impl Listen {
    /// Prints events until `--count` is reached, a signal arrives, or standard output is closed. Fails at once if the
    /// machine has no events, in which case the JSON schema of its events is `false`.
    pub(crate) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let input = read_input(self.input.as_deref())?;
        let first_command = (
            Kind::Command,
            self.command.as_deref().unwrap_or_default(),
            &input,
        );
        let connection = self
            .target
            .connect(console, globals, catalog, first_command)?;
        if *connection.description.event() == false {
            return Err(refused::because(format!(
                "the machine `{}` has no events",
                connection.machine
            )));
        }
        let should_stop = catch_stop_signals()?;
        let session = connection
            .session
            .open()
            .map_err(|it| connection.failure(it))?;
        let mut events = session.events().map_err(|it| connection.failure(it))?;
        if let Some(command) = &self.command {
            let (output, _) = connection.call(&session, command, &input, Until::Applied)?;
            console.note(&format!("{command}: {output}"));
        }
        console.note(&format!("listening in session {}", session.id()));
        let _waits_for_events = wait_notes::suspend();
        let mut remaining = self.count.unwrap_or(u64::MAX);
        while remaining > 0 && has_reader() && !should_stop.load(Ordering::Relaxed) {
            match events.next_within(POLL_PAUSE) {
                Ok(event) => {
                    let json = connection.description.event_json(&event.0);
                    let json =
                        json.map_err(|it| refused::because(format!("an event is lost: {it}")))?;
                    let event =
                        serde_json::from_str(&json).unwrap_or_else(|_| json.as_str().into());
                    console.result(&EventLine { event }, |_| {
                        crate::terminal::terminal_safe_json(&json)
                    });
                    console.require_printed()?;
                    remaining -= 1;
                }
                Err(EventError::TimedOut) => {}
                Err(notice @ (EventError::Suspended | EventError::Resumed)) => {
                    console.warn(&notice.to_string());
                }
                Err(error) => return Err(refused::because(error.to_string())),
            }
        }
        Ok(Exit::Done)
    }
}

/// Installs signal handlers, and returns a flag that the first SIGINT or SIGTERM sets. The caller can then close its
/// session, instead of leaving it to expire. A second signal ends the process.
fn catch_stop_signals() -> Result<Arc<AtomicBool>, Failure> {
    let should_stop = Arc::new(AtomicBool::new(false));
    interruption::catch_first_signal(&should_stop).map_err(|error| {
        Failure::new(Code::KernelRefused)
            .with("call", "sigaction")
            .with("reason", error)
    })?;
    Ok(should_stop)
}
