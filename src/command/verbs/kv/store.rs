//! Finds the keys of a keyspace, in whichever groups they are.

use crate::codes::{Code, Failure};
use crate::command::cluster::{call_failure, keyspaces};
use crate::command::terminal::{Console, Globals};
use margay_client::blocking::Client;
use margay_client::operator::Deadline;
use margay_client::typed::Session;
use margay_client::{ClientError, GroupId, Options, QueryLevel, Refusal};
use margay_machine::{Command, Decode, Query};
use margay_resources::map::{Full, Map};
use margay_wire::admin::Slots;
use std::collections::BTreeSet;
use std::time::Duration;

/// The machine that the keyspace must have.
const MACHINE: &str = "map";

/// How long to wait until the session is closed. After that, it ends by its timeout.
const CLOSE_TIME: Duration = Duration::from_secs(1);

/// A keyspace with the machine `map`, and a client for it.
#[derive(Clone)]
pub(super) struct Store {
    client: Client,
    endpoints: Vec<String>,
    keyspace: String,
    slots: Slots,
    timeout: Duration,
    deadline: Deadline,
}

impl Store {
    /// Connects to the cluster and finds the keyspace.
    ///
    /// # Errors
    /// When no node answers, the keyspace does not exist, or it has another machine.
    pub(super) fn open(
        console: &Console,
        globals: &Globals,
        keyspace: &str,
    ) -> Result<Self, Failure> {
        let deadline = Deadline::after(globals.timeout());
        let options = Options::default();
        let (client, slots) =
            keyspaces::connect(console, globals, (keyspace, MACHINE), options, deadline)?;
        Ok(Self {
            client,
            endpoints: globals.addresses(),
            keyspace: keyspace.to_owned(),
            slots,
            timeout: globals.timeout(),
            deadline,
        })
    }

    /// The groups that may have keys.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        let groups = self.slots.ranges().map(|(_, group)| group);
        groups.collect::<BTreeSet<GroupId>>().into_iter().collect()
    }

    /// The group that has this key.
    pub(super) fn group_of(&self, key: &[u8]) -> GroupId {
        self.slots.group_of(key)
    }

    /// Restarts the timeout for the next requests.
    pub(super) fn renew(&mut self) {
        self.deadline = Deadline::after(self.timeout);
    }

    /// Runs a command on a key, exactly once.
    ///
    /// # Errors
    /// Why there is no output, and whether the command may have been applied.
    pub(super) fn run<C: Command<Map>>(
        mut self,
        key: &[u8],
        command: &C,
    ) -> Result<C::Output, Failure> {
        let group = self.slots.group_of(key);
        let mut client = self.client();
        let opened = Session::<Map>::open_in(&mut client, group);
        let output = opened.and_then(|session| session.call(&mut client, command));
        let output = output.map_err(|error| self.failure(group, error));
        // The result is already known, and a session that is not closed ends by its timeout.
        let _ = client.within(CLOSE_TIME).end();
        output
    }

    /// Asks a group, and decodes the answer.
    ///
    /// # Errors
    /// Why there is no answer.
    pub(super) fn ask<Q: Query<Map>, T>(
        &mut self,
        group: GroupId,
        query: &Q,
        read: impl FnOnce(Q::Output<'_>) -> T,
    ) -> Result<T, Failure> {
        let mut bytes = Vec::new();
        query.encode(&mut bytes);
        let level = QueryLevel::Linearizable;
        let reply = self
            .client()
            .query((group, None), Q::OPERATION, level, &bytes)
            .map_err(|error| self.failure(group, error))?;
        let answer = Q::Output::decode(&reply.bytes)
            .map_err(|error| self.failure(group, ClientError::BadAnswer(error.to_string())))?;
        Ok(read(answer))
    }

    /// Like [`Self::ask`], for the group that has this key.
    ///
    /// # Errors
    /// See [`Self::ask`].
    pub(super) fn ask_key<Q: Query<Map>, T>(
        &mut self,
        key: &[u8],
        query: &Q,
        read: impl FnOnce(Q::Output<'_>) -> T,
    ) -> Result<T, Failure> {
        self.ask(self.slots.group_of(key), query, read)
    }

    /// The client, with the time that is left for the whole verb.
    pub(super) fn client(&mut self) -> Client {
        self.client.within(self.deadline.left().unwrap_or_default())
    }

    pub(super) fn failure(&self, group: GroupId, error: ClientError) -> Failure {
        if error == ClientError::Refused(Refusal::BadOperation) {
            return Failure::new(Code::Refused)
                .with("keyspace", &self.keyspace)
                .with("group", group)
                .with("reason", "the cluster cannot do this yet: an older version is in force")
                .remedy("margay upgrade status   shows the versions; start the new binary on all nodes,")
                .remedy("and put it in force: margay upgrade finalize");
        }
        call_failure(&self.client, &self.endpoints, error)
    }
}

/// The error when a group is full, and accepts nothing that would grow it.
pub(super) fn is_full(keyspace: &str, full: Full) -> Failure {
    Failure::new(Code::Refused)
        .with("keyspace", keyspace)
        .with("reason", "the group of this key is full")
        .with(
            "has",
            format!("{} of {} bytes", full.state_bytes, full.state_bytes_max),
        )
        .with("changed", "nothing")
        .remedy("delete keys, or create a keyspace with a larger state_bytes_max:")
        .remedy("margay keyspace create NAME --machine map --options state_bytes_max=SIZE")
}
