//! `margay call`, `query` and `listen`: run the commands and queries of a state machine, and receive its *events*, all
//! as JSON. An event is a notification that the machine sends to a client's session.
//!
//! These subcommands work with any machine that provides a description of its types. The description is used to convert
//! between JSON and the machine's binary encoding.

mod listen;
mod target;

pub(super) use listen::Listen;

use crate::terminal::{Console, Globals, Outcome, refused};
use clap::{Args, ValueEnum};
use margay_client::encoded::Until;
use margay_client::{QueryLevel, Token, TokenError};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_json::{Catalog, Kind, Operation};
use serde::Serialize;
use serde_json::Value;
use target::{Connection, Target, read_input};

/// Call a state machine with JSON: run a command, and print its output
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
`margay machine show MACHINE` lists the commands. If the output is an `Err`, the exit code is 10.
The session ends with this program, so a command that would hold something for it is refused.

Examples:
  margay call kv Put '{\"key\": \"greeting\", \"value\": \"hello\"}'
  margay call orders Ship @order.json --key 1041"))]
pub(crate) struct Call {
    #[command(flatten)]
    target: Target,

    /// Name of the command
    command: String,

    /// Its fields as JSON; @FILE, or - for standard input
    #[arg(allow_negative_numbers = true)]
    input: Option<String>,

    /// `linearizable` also waits until its events are received
    #[arg(long, value_parser = ["sequential", "linearizable"], hide_possible_values = true)]
    level: Option<String>,
}

/// Query a state machine with JSON, and print its answer
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
`margay machine show MACHINE` lists the queries. If the answer is an `Err`, the exit code is 10.

Example:
  margay query kv Get '{\"key\": \"greeting\"}'"))]
pub(crate) struct Query {
    #[command(flatten)]
    target: Target,

    /// Name of the query
    query: String,

    /// Its fields as JSON; @FILE, or - for standard input
    #[arg(allow_negative_numbers = true)]
    input: Option<String>,

    /// How fresh: causal, sequential, bounded or linearizable
    #[arg(long, value_enum, hide_possible_values = true)]
    level: Option<Level>,

    /// See the call that printed this token with -o json
    #[arg(long, value_name = "TOKEN")]
    at_least: Option<Token>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Level {
    Causal,
    Sequential,
    Bounded,
    Linearizable,
}

/// The JSON output of `margay call` and `margay query`.
///
/// `token` records how far this call has seen the log. A query with `--at-least TOKEN` reads a state that is at least
/// as new.
#[derive(Serialize)]
struct Report {
    output: Value,
    token: Option<String>,
    /// Whether the command's events have reached all their recipients. A session that has ended counts as reached.
    /// Present only for `margay call --level linearizable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    received: Option<bool>,
}

impl Call {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let input = read_input(self.input.as_deref())?;
        let connection = self.target.connect(
            console,
            globals,
            catalog,
            (Kind::Command, &self.command, &input),
        )?;
        let operation = connection
            .description
            .operation(Kind::Command, &self.command);
        if operation.is_ok_and(Operation::holds_for_session) {
            let name = &self.command;
            return Err(refused::because(format!(
                "`{name}` holds something until its session ends, which is at once"
            ))
            .remedy("use `margay lock` for a lock, and `margay queue take` or `work` for items;")
            .remedy("`margay listen` runs any command, and keeps its session until you stop it"));
        }
        let until = match self.level.as_deref() {
            Some("linearizable") => Until::Received,
            _ => Until::Applied,
        };
        let (output, is_received) =
            connection.call(&connection.session, &self.command, &input, until)?;
        let received = (until == Until::Received).then_some(is_received);
        if received == Some(false) {
            console.warn("warning: it was applied, but not all sessions have received its events");
        }
        Ok(print(console, &connection, output, received))
    }
}

impl Query {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let input = read_input(self.input.as_deref())?;
        let connection = self.target.connect(
            console,
            globals,
            catalog,
            (Kind::Query, &self.query, &input),
        )?;
        let (operation, bytes) = connection.encode(Kind::Query, &self.query, &input)?;
        match self
            .at_least
            .as_ref()
            .map(|it| connection.client.at_least(it))
        {
            None | Some(Ok(())) => {}
            Some(Err(TokenError::Call(error))) => return Err(connection.failure(error)),
            Some(Err(error)) => return Err(Failure::new(Code::TokenRefused).with("reason", error)),
        }
        let level = match self.level {
            Some(Level::Causal) => QueryLevel::Causal,
            Some(Level::Sequential) => QueryLevel::Sequential,
            Some(Level::Bounded) => QueryLevel::BoundedLinearizable,
            Some(Level::Linearizable) | None => QueryLevel::Linearizable,
        };
        let reply = connection
            .session
            .read_encoded(operation.id(), &bytes, level);
        let reply = reply.map_err(|error| connection.failure(error))?;
        let output = connection
            .complete_output(operation, &bytes, reply.bytes)
            .map_err(refused::because)?;
        let output = connection.description.output_json(operation, &output);
        let output = output.map_err(refused::because)?;
        Ok(print(console, &connection, output, None))
    }
}

/// Prints `output`, which is JSON text. With `-o json`, wraps it in a `Report`. Returns the exit code, which tells a
/// script whether the machine has declined.
fn print(
    console: &Console,
    connection: &Connection,
    output: String,
    received: Option<bool>,
) -> Exit {
    let is_json = console.output() == crate::terminal::Output::Json;
    let token = is_json.then(|| connection.session.token().ok());
    let report = Report {
        output: serde_json::from_str(&output).unwrap_or_else(|_| output.as_str().into()),
        token: token.flatten().map(|it| it.to_string()),
        received,
    };
    console.result(&report, |_| crate::terminal::terminal_safe_json(&output));
    match report.output.as_object() {
        Some(fields) if fields.keys().eq(["Err"]) => Exit::ConditionFalse,
        Some(_) | None => Exit::Done,
    }
}
