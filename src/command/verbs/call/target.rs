//! Connects `margay call`, `query` and `listen` to one Raft group of a keyspace, and converts between JSON and the
//! encoding of the group's state machine.
//!
//! A keyspace is *spread* if its keys are divided among several groups. `Target` has the arguments that select the
//! keyspace and the group.

use crate::cluster::{call_failure, flaws_of, keyspaces, machine_trouble, with_stop_reason};
use crate::terminal::{ByteFormat, Console, Globals, argument_value, decode_text, refused};
use clap::Args;
use futures_util::FutureExt;
use margay_client::encoded::{AnyMachine, Until};
use margay_client::sync::{Client, Session};
use margay_client::{ClientError, Fate, Options, QueryLevel, Refusal};
use margay_doors::gateway::Paging;
use margay_engine::codes::{Code, Failure};
use margay_json::{Catalog, Description, Kind, Mistake, Operation};
use serde_json::Value;
use std::ffi::OsString;
use std::future::ready;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

/// How long to wait for the client's sessions to close. A session that is still open after this time is left to expire.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub(super) struct Target {
    /// The keyspace
    #[arg(value_parser = argument_value::name)]
    keyspace: String,

    /// In a spread keyspace, go to the group that has this key
    #[arg(long)]
    key: Option<OsString>,

    /// Or go to the group with this number, as `keyspace show` lists them
    #[arg(long, conflicts_with = "key")]
    group: Option<u32>,
}

/// A session with the chosen group, and the name and type description of the group's state machine. Dropping the
/// connection closes all sessions of `client`.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) session: Session<AnyMachine>,
    pub(super) description: Description,
    pub(super) machine: String,
    endpoints: Vec<String>,
}

impl Target {
    /// Connects to the keyspace, and chooses one of its groups. The last argument describes the command or query that
    /// will be run.
    ///
    /// The group is chosen by `--group`, by `--key`, or else by the key in `input`. Fails if the keyspace is spread and
    /// none of these is given, or if an operation about all groups lacks `--group`. Also fails if the key in `input`
    /// belongs to another group, where other clients would look for it. Only `--group` with an operation that stores
    /// nothing may reach such a misplaced key.
    pub(super) fn connect(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
        (kind, operation, input): (Kind, &str, &Value),
    ) -> Result<Connection, Failure> {
        let (name, deadline) = (self.keyspace.as_str(), globals.deadline());
        let connected =
            keyspaces::connect_with_map(console, globals, name, Options::default(), deadline);
        let ((client, _), endpoints) = (connected?, globals.addresses());
        let find = || client.any_keyspace(name);
        let (keyspace, names) = keyspaces::retry_lookup(&client, &endpoints, name, deadline, find)?;
        let refused = |reason: &str| refused::keyspace(name).because(reason);
        let description = catalog.find(&names.registered, names.own.as_deref());
        let description = description.map_err(|reason| refused(&reason))?;
        let operation = description.operation(kind, operation).ok();
        let key = operation.and_then(|it| description.routing_key(it, input));
        let chosen = self
            .key
            .as_deref()
            .map(OsStrExt::as_bytes)
            .or(key.as_deref());
        let spans_groups = operation.is_some_and(|it| description.spans_groups(it, input));
        if (chosen.is_none() || spans_groups)
            && self.group.is_none()
            && keyspace.sessions().count() > 1
        {
            return Err(refused("it is spread over several groups").remedy(match spans_groups {
                true => "each has a part of the answer: repeat this for each --group of `margay keyspace show`",
                false => "name the key that the call is about with --key, or a --group",
            }));
        }
        let session = match self.group {
            Some(group) => keyspace.sessions().find(|it| it.group().number() == group),
            None => Some(keyspace.of(chosen.unwrap_or_default())),
        };
        let show_remedy = format!("margay keyspace show {name}   lists its groups");
        let session = session
            .ok_or_else(|| refused("this --group has none of its keys").remedy(show_remedy))?;
        if let Some(key_group) = key
            .map(|it| keyspace.of(it).group())
            .filter(|it| *it != session.group())
        {
            let chosen = session.group();
            let text =
                format!("this goes to group {chosen}, but its key belongs to group {key_group}");
            if self.group.is_none() || operation.is_some_and(Operation::grows_state) {
                return Err(refused(&text)
                    .remedy("leave out --key and --group: the input chooses its group")
                    .remedy(format!(
                        "--group {chosen}   reads or deletes a key that is misplaced"
                    )));
            }
            console.warn(&format!("warning: {text}"));
        }
        Ok(Connection {
            session,
            client,
            description,
            machine: names.registered,
            endpoints,
        })
    }
}

impl Connection {
    /// Looks up the command or query `name`, and returns it together with `input` in the machine's encoding.
    pub(super) fn encode(
        &self,
        kind: Kind,
        name: &str,
        input: &Value,
    ) -> Result<(&Operation, Vec<u8>), Failure> {
        let encoded = self.description.operation(kind, name);
        let encoded = encoded.and_then(|it| Ok((it, self.description.encode(it, input)?)));
        encoded.map_err(|mistake| {
            let failure = Failure::new(Code::ValueRefused).with(kind.word(), name);
            let show_remedy = format!("margay machine show {}   lists all", self.machine);
            with_mistake(failure, &mistake).remedy(show_remedy)
        })
    }

    /// Runs a command, and returns its output as JSON, and a flag.
    ///
    /// The flag matters only for `Until::Received`, which waits for the delivery of the events that the command sends
    /// to sessions. It is set if each of these sessions has received its events or has ended.
    pub(super) fn call(
        &self,
        session: &Session<AnyMachine>,
        name: &str,
        input: &Value,
        until: Until,
    ) -> Result<(String, bool), Failure> {
        let (operation, bytes) = self.encode(Kind::Command, name, input)?;
        let output_lost = |reason: String| {
            Failure::new(Code::OutcomeUnknown)
                .with("reason", reason)
                .remedy("do not repeat it: it was applied")
        };
        let done = match session.call_encoded(operation.id(), &bytes, until) {
            Fate::OutputGone(error) => return Err(output_lost(error.to_string())),
            outcome @ (Fate::Done(_)
            | Fate::NotSent(_)
            | Fate::Refused(_)
            | Fate::UnderWay(_)
            | Fate::Unknown(_)) => outcome.into_result().map_err(|error| self.failure(error))?,
        };
        let output = self.complete_output(operation, &bytes, done.output.bytes);
        let output = output.map_err(|it| output_lost(format!("applied, but {it}")))?;
        let output = self.description.output_json(operation, &output);
        let output = output.map_err(|it| output_lost(format!("applied, but {it}")))?;
        Ok((output, done.is_received_by_all))
    }

    /// Returns the full output of an operation. Built-in machines may leave large queue items and parts of long values
    /// out of `output`. This function fetches the missing data with further queries.
    pub(super) fn complete_output(
        &self,
        operation: &Operation,
        input: &[u8],
        output: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let Some(paging) = Paging::of(&self.description, operation, input) else {
            return Ok(output);
        };
        let read = |query, input: &[u8]| {
            self.session
                .read_encoded(query, input, QueryLevel::Linearizable)
        };
        let ask = |query, input: Vec<u8>| ready(read(query, &input).map_err(|it| it.to_string()));
        paging
            .complete(output, ask, |_| Ok(()), str::to_owned)
            .now_or_never()
            .expect("its queries block")
    }

    /// Converts a client error into a failure for the operator.
    ///
    /// `BadOperation` and `TimedOut` do not reveal their cause. For these errors, asks the nodes whether the machine
    /// has stopped, cannot be run, or has panicked in a query. For a `BadOperation` without such a cause, adds the
    /// flaws that the nodes report in the machine's types.
    pub(super) fn failure(&self, error: ClientError) -> Failure {
        let is_bad_operation = error == ClientError::Refused(Refusal::BadOperation);
        let needs_diagnosis = is_bad_operation || error == ClientError::TimedOut;
        let health_problem = needs_diagnosis
            .then(|| machine_trouble(&self.endpoints, self.session.group()))
            .flatten();
        let failure = call_failure(self.client.driver(), &self.endpoints, error);
        match health_problem {
            Some((Code::QueryPanicked, text)) if is_bad_operation => {
                refused::because(text).remedy("margay explain M259")
            }

            None if is_bad_operation => {
                let flaws = flaws_of(&self.endpoints, &self.machine).into_iter();
                let failure = flaws.fold(failure, |all, it| all.with("flaw", it));
                failure.remedy("margay upgrade status   shows whether an older version or older types are in force")
            }
            Some(_) | None => with_stop_reason(failure, health_problem),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.client.within(CLOSE_TIMEOUT).close();
    }
}

/// Parses an argument as JSON. Reads the JSON from a file if the argument is `@FILE`, and from standard input if it is
/// `-`. A missing argument yields `null`.
pub(super) fn read_input(argument: Option<&str>) -> Result<Value, Failure> {
    let argument = argument.unwrap_or_default();
    let file = argument
        .strip_prefix('@')
        .or((argument == "-").then_some("-"));
    let parsed = match file.map(|it| ByteFormat::default().read_path(Path::new(it))) {
        None => margay_json::parse(argument.as_bytes()),
        Some(Err(failure)) => return Err(failure),
        Some(Ok(None)) => Err(Mistake::new("it is too long for any command")),
        Some(Ok(Some(bytes))) => decode_text(&bytes)
            .ok_or_else(|| Mistake::new("it is not text"))
            .and_then(|text| margay_json::parse(text.as_bytes())),
    };
    parsed.map_err(|mistake| {
        let failure =
            Failure::new(Code::ValueRefused).with("input", file.unwrap_or("the argument"));
        let remedy = r#"put single quotes around JSON, and double ones in it: '{"id": 1}'"#;
        match file {
            Some(_) => with_mistake(failure, &mistake),
            None => with_mistake(failure, &mistake).remedy(remedy),
        }
    })
}

/// Adds the reason why the input is invalid, and the offending field if it is known.
fn with_mistake(failure: Failure, mistake: &Mistake) -> Failure {
    match mistake.field.as_str() {
        "" => failure.with("reason", &mistake.reason),
        field => failure.with("field", field).with("reason", &mistake.reason),
    }
}
