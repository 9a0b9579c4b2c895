//! Connects the `margay kv` subcommands to a keyspace (a named data set), and finds the Raft group of each key. The
//! keyspace must run one of two state machines, named `map` and `kv`.
//!
//! With `--print-token`, a write returns a *token*. A later read that presents the token is guaranteed to see the
//! write.

use super::kv_group::KvGroup;
use crate::cluster::keyspaces;
use crate::terminal::{Console, Globals, refused};
use clap::Args;
use margay_client::operator::Deadline;
use margay_client::sync::{Client, Keyspace, OwnSession, Session};
use margay_client::{ClientError, GroupId, Options, QueryLevel};
use margay_engine::codes::Failure;
use margay_machine::{Command, Query};
use margay_resources::kv::Kv;
use margay_resources::map::{Full, Map};
use margay_wire::admin::{self, Slots};
use std::time::Duration;

/// The state machines that the `kv` subcommands support.
const MACHINES: &[&str] = &["map", "kv"];

/// How long to wait for the sessions to close. A session that is still open then expires by its own timeout.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A client handle for the keyspace, typed by its state machine. Calls through the handle are not limited by
/// `Store::deadline`: each has its own timeout.
#[derive(Clone)]
pub(super) enum Handle {
    Map(Keyspace<Map>),
    Kv(KvGroup),
}

/// A connection to a key-value keyspace. Dropping it closes the client's sessions.
pub(super) struct Store {
    client: Client,
    handle: Handle,
    endpoints: Vec<String>,
    name: String,
    /// The mapping from keys to groups.
    slots: Slots,
    timeout: Duration,
    /// The deadline that the requests of `Store` share. `renew_deadline` sets it to `timeout` from now.
    deadline: Deadline,
}

impl Store {
    /// Connects to the cluster and finds the keyspace.
    ///
    /// # Errors
    /// Fails if no node answers, if the keyspace does not exist, or if it runs neither `map` nor `kv`.
    pub(super) fn open(console: &Console, globals: &Globals, name: &str) -> Result<Self, Failure> {
        let deadline = globals.deadline();
        let options = Options::default();
        let (client, slots, machine) =
            keyspaces::connect_to_any(console, globals, name, MACHINES, options, deadline)?;
        let endpoints = globals.addresses();
        let handle = match machine {
            "map" => Handle::Map(keyspaces::typed_keyspace(
                &client, &endpoints, name, deadline,
            )?),
            _ => Handle::Kv(KvGroup {
                supports_callers: std::cell::OnceCell::new(),
                session: keyspaces::typed_keyspace::<Kv>(&client, &endpoints, name, deadline)?
                    .of(b""),
                client: client.clone(),
                endpoints: endpoints.clone(),
                name: name.to_owned(),
            }),
        };
        Ok(Self {
            client,
            handle,
            endpoints,
            name: name.to_owned(),
            slots,
            timeout: globals.timeout(),
            deadline,
        })
    }

    /// Replaces the client by one that `change` derives from it, for example to read at another replica.
    ///
    /// # Errors
    /// Fails if the keyspace cannot be looked up again, for example because it no longer exists.
    pub(super) fn change_client(
        &mut self,
        change: impl FnOnce(&Client) -> Client,
    ) -> Result<(), Failure> {
        self.client = change(&self.client);
        let (client, name) = (&self.client, &self.name);
        let changed = match &mut self.handle {
            Handle::Map(keyspace) => client.keyspace(name).map(|it| *keyspace = it),
            Handle::Kv(kv) => client.keyspace(name).map(|it| kv.session = it.of(b"")),
        };
        changed.map_err(|error| self.failure(error))
    }

    /// Returns the cluster map, which lists the nodes and groups.
    pub(super) fn map(&self) -> &admin::Map {
        self.client.driver().map()
    }

    pub(super) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Checks the use of an option that only the machine `kv` supports.
    ///
    /// # Errors
    /// Fails if the option is given and the keyspace is a `map`.
    pub(super) fn require_kv_for(&self, option: &str, is_given: bool) -> Result<(), Failure> {
        if !is_given || matches!(self.handle, Handle::Kv(_)) {
            return Ok(());
        }
        Err(self.needs_kv_failure(option))
    }

    /// Returns the failure for an option or subcommand that needs the state machine `kv`, but was used with a `map`.
    pub(super) fn needs_kv_failure(&self, option: &str) -> Failure {
        refused::keyspace(&self.name)
            .because(format!(
                "{option} needs the machine `kv`, and this is a `map`"
            ))
            .remedy("margay keyspace create NAME --machine kv   has old revisions and leases")
    }

    /// Returns the groups over which the keyspace spreads its keys.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        self.slots.groups()
    }

    /// Returns the group that is responsible for this key.
    pub(super) fn group_of(&self, key: &[u8]) -> GroupId {
        self.slots.group_of(key)
    }

    /// Returns a clone of the client whose timeout is the time left until `deadline`.
    pub(super) fn client(&self) -> Client {
        self.client.within(self.time_left())
    }

    fn time_left(&self) -> Duration {
        self.deadline.left().unwrap_or_default()
    }

    /// Restarts the timeout for the next requests.
    pub(super) fn renew_deadline(&mut self) {
        self.deadline = Deadline::after(self.timeout);
    }

    /// Opens a new session for writing. `shared_session` only selects its Raft group. If the user wants a token, also
    /// checks that a token can be issued, so that a failure comes before anything is written.
    ///
    /// # Errors
    /// Fails if the session cannot be opened, or if the wanted token is not available.
    pub(super) fn open_session(
        &self,
        shared_session: &Session<Map>,
        token: PrintToken,
    ) -> Result<OwnSession<Map>, Failure> {
        let session = shared_session.within(self.time_left()).open();
        let session = session.map_err(|error| self.failure(error))?;
        self.token(token)?;
        Ok(session.within(self.timeout))
    }

    /// Runs a command exactly once, in a new session from `open_session`. Returns the command's output, and a token if
    /// the user wants one.
    ///
    /// # Errors
    /// Fails if the session, the command or the token request fails. If the command fails, the failure says whether it
    /// may have been applied.
    pub(super) fn run_command<C: Command<Map>>(
        &self,
        shared_session: &Session<Map>,
        command: &C,
        token: PrintToken,
    ) -> Result<(C::Output, Option<String>), Failure> {
        let session = self.open_session(shared_session, token)?;
        let output = session.within(self.time_left()).call(command);
        Ok((
            output.map_err(|error| self.failure(error))?,
            self.token(token)?,
        ))
    }

    /// Returns a token that covers this client's completed writes, if the user wants one.
    ///
    /// # Errors
    /// Fails if a group does not answer, or if its version is too old for tokens.
    pub(super) fn token(&self, wanted: PrintToken) -> Result<Option<String>, Failure> {
        let token = wanted
            .print_token
            .then(|| self.client().token())
            .transpose();
        Ok(token
            .map_err(|error| self.failure(error))?
            .map(|it| it.to_string()))
    }

    /// Runs a query in the Raft group that `shared_session` addresses, and passes the decoded answer to `read`. Does
    /// not open the session.
    ///
    /// # Errors
    /// Fails if the query gets no answer, or if the answer cannot be decoded.
    pub(super) fn run_query<Q: Query<Map>, T>(
        &self,
        shared_session: &Session<Map>,
        level: QueryLevel,
        query: &Q,
        read: impl FnOnce(Q::Output<'_>) -> T,
    ) -> Result<T, Failure> {
        let answer = shared_session.within(self.time_left()).read(query, level);
        let value = answer.and_then(|answer| answer.value().map(read));
        value.map_err(|error| self.failure(error))
    }

    /// Converts the error of a call to this keyspace into a failure for the user.
    pub(super) fn failure(&self, error: ClientError) -> Failure {
        keyspaces::machine_call_failure(&self.client, &self.endpoints, &self.name, error)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // If closing fails, the sessions expire by their timeout.
        let _ = self.client.within(CLOSE_TIMEOUT).close();
    }
}

/// The option with which `put` and `delete` print a token.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct PrintToken {
    /// Print only a token of this write, for `get --at-least`
    #[arg(long)]
    pub(super) print_token: bool,
}

/// Returns the text to print on standard output after a write. Without a token, that is `text`. With a token, it is
/// only the token, so that a shell can capture it in a variable; `text` is then printed as a note.
pub(super) fn text_or_token(console: &Console, text: String, token: Option<&str>) -> String {
    match token {
        Some(token) => {
            console.note(&text);
            token.to_owned()
        }
        None => text,
    }
}

/// Returns the failure for a group that has reached its size limit, and so refuses writes that would grow it.
pub(super) fn full_failure(keyspace: &str, full: Full) -> Failure {
    refused::keyspace(keyspace)
        .because("the group of this key is full")
        .with(
            "has",
            format!("{} of {} bytes", full.state_bytes, full.state_bytes_max),
        )
        .with("changed", "nothing")
        .remedy("delete keys, or raise the limit:")
        .remedy(format!(
            "margay keyspace alter {keyspace} --options state_bytes_max=SIZE"
        ))
}
