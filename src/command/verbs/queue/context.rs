//! Connects the `margay queue` subcommands to the keyspace (the named data set) that holds the queues. Also converts
//! queue errors into messages for the command line.

use crate::cluster::keyspaces;
use crate::terminal::{Console, Globals, refused};
use margay_client::sync::{Client, Keyspace};
use margay_client::{Options, QueueError};
use margay_engine::codes::{Code, Exit, Failure};
use margay_resources::queue::{NAME_BYTES_MAX, Queues, Refused};
use std::time::Duration;

/// How long to wait for the sessions to close. A session that is still open then expires by its own timeout.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The console, the global options and the keyspace name, which all `queue` subcommands need.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) console: &'a Console,
    pub(super) globals: &'a Globals,
    pub(super) keyspace: &'a str,
}

/// A client for the keyspace. Dropping it closes its sessions.
pub(super) struct Connection<'a> {
    context: Context<'a>,
    pub(super) client: Client,
    pub(super) queues: Keyspace<Queues>,
}

/// Validates the length of a queue name on the command line.
pub(super) fn parse_queue_name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=NAME_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(Refused::BadName.to_string()),
    }
}

impl<'a> Context<'a> {
    pub(super) fn connect(self) -> Result<Connection<'a>, Failure> {
        let deadline = self.globals.deadline();
        let (console, globals, options) = (self.console, self.globals, Options::default());
        let found = keyspaces::connect(console, globals, self.keyspace, "queue", options, deadline);
        let (client, _) = found.map_err(|failure| match failure.exit() == Exit::Refused {
            true => failure.remedy("to create one: margay keyspace create queues --machine queue"),
            false => failure,
        })?;
        let endpoints = self.globals.addresses();
        let queues = keyspaces::typed_keyspace(&client, &endpoints, self.keyspace, deadline)?;
        Ok(Connection {
            context: self,
            client,
            queues,
        })
    }
}

impl Connection<'_> {
    /// Converts the error of a queue operation into a failure for the user, with a remedy where there is one.
    pub(super) fn failure(&self, error: impl Into<QueueError>) -> Failure {
        let (keyspace, endpoints) = (self.context.keyspace, self.context.globals.addresses());
        let refused = |why| {
            refused::keyspace(keyspace)
                .because(why)
                .with("changed", "nothing")
        };
        let create_command =
            |option| format!("margay keyspace create NAME --machine queue --options {option}");
        match error.into() {
            QueueError::Call(error) => {
                keyspaces::machine_call_failure(&self.client, &endpoints, keyspace, error)
            }
            QueueError::Refused(why @ Refused::ItemTooLarge { .. }) => refused(why)
                .remedy("store it elsewhere and push its address, or allow larger items:")
                .remedy(create_command("item_bytes_max=SIZE")),
            QueueError::Refused(why @ Refused::Full { .. }) => refused(why)
                .remedy("margay queue list   shows its items; take or purge some, or allow more:")
                .remedy(create_command("queue_items_max=N")),
            QueueError::Refused(why) => refused(why),
            error @ (QueueError::LeaseEnded(_) | _) => Failure::new(Code::OutcomeUnknown)
                .with("reason", error)
                .remedy("they may be taken again; give a slow reader a longer --lease"),
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let _ = self.client.within(CLOSE_TIMEOUT).close();
    }
}
