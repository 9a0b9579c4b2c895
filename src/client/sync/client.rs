//! A client of a cluster.

use super::keyspace::Keyspace;
use super::session::Session;
use super::sessions::Sessions;
use super::turns::Turns;
use crate::calls::answer::{wait, wait_within};
use crate::calls::inquiries::{Stamps, slots_of};
use crate::calls::standing::ClientState;
use crate::drivers::blocking;
use crate::drivers::start::listed;
use crate::error::{ClientError, TokenError};
use crate::options::{Options, TIMEOUT};
use crate::strategy::{ReadAt, Renewal, Strategy};
use margay_machine::Machine;
use margay_types::Overflow;
use margay_wire::client::Token;
use std::sync::Arc;
use std::time::Duration;

/// A client of a cluster, for programs with threads. A program needs only one: clones are handles to the same client,
/// for use in other threads.
///
/// The client keeps a session in each group that it writes to or reads from. They are closed when the last handle is
/// dropped. [`Self::close`] closes them at once and waits until they are closed.
#[derive(Clone, Debug)]
pub struct Client {
    driver: blocking::Client,
    shared: Arc<Shared>,
}

/// The state that all handles of a client share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) sessions: Sessions,
    pub(super) turns: Turns,
    stamps: Stamps,
}

impl Client {
    /// Connects to a cluster. `addresses` are the addresses of its nodes, with commas between them: `n1:7400,n2:7400`.
    /// One that answers is enough: the client finds the other nodes by itself.
    ///
    /// Each call waits for at most five seconds. [`Self::within`] returns a handle with another timeout.
    ///
    /// # Errors
    /// `NotReached` when no node answered in time, or an address is invalid.
    pub fn connect(addresses: &str) -> Result<Self, ClientError> {
        Self::connect_with(addresses, Options::default(), TIMEOUT)
    }

    /// Connects with your own options. Each call waits for at most `timeout`.
    ///
    /// # Errors
    /// See [`Self::connect`].
    pub fn connect_with(
        addresses: &str,
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            driver: blocking::Client::connect(&listed(addresses), options, timeout)?,
            shared: Arc::default(),
        })
    }

    /// Like [`Self::connect_with`], with this TLS instead of that of the process.
    ///
    /// # Errors
    /// See [`Self::connect`]. If one side refuses the certificate of the other, the reason of `NotReached` says why.
    #[cfg(feature = "tls")]
    pub fn connect_tls(
        addresses: &str,
        tls: &crate::tls::Tls,
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            driver: blocking::Client::begin(
                (None, Some(tls)),
                &listed(addresses),
                options,
                timeout,
            )?,
            shared: Arc::default(),
        })
    }

    /// Like [`Self::connect_with`], but only to a cluster with this name. Addresses of other clusters are passed over.
    ///
    /// # Errors
    /// See [`Self::connect`]. `Refused` with `OtherCluster` when all addresses belong to other clusters.
    pub fn connect_to(
        cluster: &str,
        addresses: &str,
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            driver: blocking::Client::connect_to(cluster, &listed(addresses), options, timeout)?,
            shared: Arc::default(),
        })
    }

    /// A handle to the same client with another timeout. Calls through this handle, and through keyspaces opened with
    /// it, wait for at most `timeout`.
    ///
    /// When there are too many calls at once, some must wait. A call that still waits after nine tenths of `timeout` is
    /// not sent, and returns `TimedOut`. The last tenth is left for the answers to calls that were sent.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            driver: self.driver.within(timeout),
            shared: Arc::clone(&self.shared),
        }
    }

    /// A handle to the same client. The sessions that it opens have this policy for the case that they cannot keep up
    /// with their events. Sessions that are open already keep theirs.
    #[must_use]
    pub fn on_overflow(&self, overflow: Overflow) -> Self {
        Self {
            driver: self.driver.on_overflow(overflow),
            ..self.clone()
        }
    }

    /// A handle to the same client. The sessions that it opens read and listen at this replica, and its queries without
    /// a session are answered there. Sessions that are open already stay where they are.
    #[must_use]
    pub fn read_at(&self, read_at: ReadAt) -> Self {
        self.with(|strategy| strategy.read_at = read_at)
    }

    /// A handle to the same client whose `Causal` and `Sequential` queries reflect all that was committed `age` before
    /// they were asked. A replica asks its leader once in that time.
    #[must_use]
    pub fn no_staler_than(&self, age: Duration) -> Self {
        self.with(|strategy| strategy.staleness_max = Some(age))
    }

    /// A handle to the same client. The sessions that [`Session::open`] opens through it are renewed at this pace.
    #[must_use]
    pub fn renewing(&self, renewal: Renewal) -> Self {
        self.with(|strategy| strategy.renewal = Some(renewal))
    }

    fn with(&self, change: impl FnOnce(&mut Strategy)) -> Self {
        Self {
            driver: self.driver.with(change),
            ..self.clone()
        }
    }

    /// Whether the client is in touch with its cluster.
    #[must_use]
    pub fn state(&self) -> ClientState {
        self.driver.state().value()
    }

    /// Waits until the state is another than `from`, for at most `timeout`. Returns the state then.
    #[must_use]
    pub fn changed(&self, from: ClientState, timeout: Duration) -> ClientState {
        let other = self.driver.state().until(|it| (it != from).then_some(it));
        wait_within(timeout, other).unwrap_or(from)
    }

    /// A token of all that this client has seen, in all groups.
    ///
    /// # Errors
    /// See [`Session::token`].
    pub fn token(&self) -> Result<Token, ClientError> {
        wait(self.stamps().token(&self.driver, None))
    }

    /// From now on, all queries of this client reflect at least what the token stands for, at any level and replica.
    /// That holds until a group is recovered. Unless the client has seen as much itself, this asks the token's groups.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub fn at_least(&self, token: &Token) -> Result<(), TokenError> {
        wait(self.stamps().at_least(&self.driver, token))
    }

    /// Finds a keyspace whose groups run the machine `M`.
    ///
    /// # Errors
    /// `NoKeyspace` when there is no keyspace with this name, or it runs another machine: see [`Machine::NAME`].
    /// `NotReached` when no node answered in time.
    pub fn keyspace<M: Machine>(&self, name: &str) -> Result<Keyspace<M>, ClientError> {
        let known = self.driver.slot_map(name)?;
        let slots = wait(slots_of::<M>(&self.driver, &known, name))?;
        Ok(Keyspace::new(self.clone(), slots))
    }

    /// Finds the session of a machine without keys, such as a counter or a lock. All its state is in one group.
    ///
    /// # Errors
    /// See [`Self::keyspace`]. Also `NoKeyspace` if the keyspace is spread over several groups; the message says so.
    pub fn session<M: Machine>(&self, keyspace: &str) -> Result<Session<M>, ClientError> {
        self.keyspace(keyspace)?.only(keyspace)
    }

    /// Closes the sessions after all earlier calls, and ends the client for all its handles.
    ///
    /// # Errors
    /// `TimedOut` when the end of a session was not confirmed. The session then ends by its timeout.
    pub fn close(self) -> Result<(), ClientError> {
        self.driver.end()
    }

    /// The driver of this client, for sessions that you manage yourself: see [`crate::blocking`].
    #[must_use]
    pub const fn driver(&self) -> &blocking::Client {
        &self.driver
    }

    pub(super) fn stamps(&self) -> &Stamps {
        &self.shared.stamps
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }
}
