//! A client of a cluster.

use super::keyspace::Keyspace;
use super::sending::DriverClient;
use super::session::Session;
use super::sessions::Sessions;
use super::waits::{awaitable, public_calls};
use crate::calls::lookups::{StampCache, machine_of, slots_of};
use crate::calls::status::ClientState;
use crate::drivers::start::split_addresses;
use crate::encoded::{AnyMachine, MachineNames};
use crate::error::{ClientError, TokenError};
use crate::options::{Options, TIMEOUT};
use crate::strategy::{ReadAt, Renewal, Strategy};
use crate::tls::Tls;
use margay_machine::Machine;
use margay_types::Overflow;
use margay_wire::client::Token;
use std::sync::Arc;
use std::time::Duration;

/// A client of a cluster. A program needs only one: clones are handles to the same client, for use in other tasks or
/// threads.
///
/// The client keeps a session in each group that it writes to or reads from. They are closed when the last handle is
/// dropped. [`Self::close`] closes them at once and waits until they are closed.
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) driver: DriverClient,
    shared: Arc<Shared>,
}

/// The state that all handles of a client share.
#[derive(Debug, Default)]
struct Shared {
    sessions: Sessions,
    stamps: StampCache,
}

public_calls!(
    impl Client {
        /// Connects to a cluster. `addresses` are the addresses of its nodes, with commas between them:
        /// `n1:7400,n2:7400`. One that answers is enough: the client finds the other nodes by itself.
        ///
        /// Each call waits for at most five seconds. [`Self::within`] returns a handle with another timeout.
        ///
        /// # Errors
        /// `NotReached` when no node answered in time, or an address is invalid.
        ///
        /// # Panics
        /// The asynchronous client does outside of a Tokio runtime, or in one without IO and time.
        pub async fn connect(addresses: &str) -> Result<Self, ClientError> {
            Self::begin(None, None, addresses, Options::default(), TIMEOUT).await
        }

        /// Connects with your own options. Each call waits for at most `timeout`.
        ///
        /// # Errors
        /// See [`Self::connect`].
        ///
        /// # Panics
        /// See [`Self::connect`].
        pub async fn connect_with(
            addresses: &str,
            options: Options,
            timeout: Duration,
        ) -> Result<Self, ClientError> {
            Self::begin(None, None, addresses, options, timeout).await
        }

        /// Like [`Self::connect_with`], with this TLS instead of that of the process.
        ///
        /// # Errors
        /// See [`Self::connect`]. If one side refuses the certificate of the other, the reason of `NotReached` says
        /// why.
        ///
        /// # Panics
        /// See [`Self::connect`].
        #[cfg(feature = "tls")]
        pub async fn connect_tls(
            addresses: &str,
            tls: &Tls,
            options: Options,
            timeout: Duration,
        ) -> Result<Self, ClientError> {
            Self::begin(None, Some(tls), addresses, options, timeout).await
        }

        /// Like [`Self::connect_with`], but only to a cluster with this name. Addresses of other clusters are passed
        /// over.
        ///
        /// # Errors
        /// See [`Self::connect`]. `Refused` with `OtherCluster` when all addresses belong to other clusters.
        ///
        /// # Panics
        /// See [`Self::connect`].
        pub async fn connect_to(
            cluster: &str,
            addresses: &str,
            options: Options,
            timeout: Duration,
        ) -> Result<Self, ClientError> {
            Self::begin(Some(cluster), None, addresses, options, timeout).await
        }

        /// A token of all that this client has seen, in all groups.
        ///
        /// # Errors
        /// See [`Session::token`].
        pub async fn token(&self) -> Result<Token, ClientError> {
            self.stamps().token(&self.driver, None).await
        }

        /// From now on, all queries of this client reflect at least what the token stands for, at any level and
        /// replica. That holds until a group is recovered. Unless the client has seen as much itself, this asks the
        /// token's groups.
        ///
        /// # Errors
        /// See [`TokenError`].
        pub async fn at_least(&self, token: &Token) -> Result<(), TokenError> {
            self.stamps().at_least(&self.driver, token).await
        }

        /// Finds a keyspace whose groups run the machine `M`.
        ///
        /// # Errors
        /// `NoKeyspace` when there is no keyspace with this name, or it runs another machine: see [`Machine::NAME`].
        /// `NotReached` when no node answered in time.
        pub async fn keyspace<M: Machine>(&self, name: &str) -> Result<Keyspace<M>, ClientError> {
            let known = awaitable(self.driver.slot_map(name)).await?;
            let slots = slots_of::<M>(&self.driver, &known, name).await?;
            Ok(Keyspace::new(self.clone(), slots))
        }

        /// Finds the session of a machine without keys, such as a counter or a lock. All its state is in one group.
        ///
        /// # Errors
        /// See [`Self::keyspace`]. Also `NoKeyspace` if the keyspace is spread over several groups; the message says
        /// so.
        pub async fn session<M: Machine>(&self, keyspace: &str) -> Result<Session<M>, ClientError> {
            awaitable(self.keyspace(keyspace)).await?.only(keyspace)
        }

        /// Finds a keyspace, whichever machine it runs.
        ///
        /// # Errors
        /// See [`Self::keyspace`].
        pub async fn any_keyspace(
            &self,
            name: &str,
        ) -> Result<(Keyspace<AnyMachine>, MachineNames), ClientError> {
            let known = awaitable(self.driver.slot_map(name)).await?;
            let (slots, names) = machine_of(self.driver(), &known, name).await?;
            Ok((Keyspace::new(self.clone(), slots), names))
        }
    }
);

impl Client {
    async fn begin(
        cluster: Option<&str>,
        tls: Option<&Tls>,
        addresses: &str,
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let endpoints = split_addresses(addresses);
        let driver = DriverClient::begin(cluster, tls, &endpoints, options, timeout);
        Ok(Self {
            driver: awaitable(driver).await?,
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
            ..self.clone()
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

    /// A handle that reads at this replica, **except in shared sessions that are open already**.
    ///
    /// A session reads and listens at one replica, and all handles of a client share one session in each group. So the
    /// first call in a group, even a command, decides where [`Session::ask`] and [`Session::events`] go for all of
    /// them. To choose for the whole client, call this right after `connect`, and keep only this handle.
    ///
    /// [`Session::read`], the sessions from [`Session::open`] and new watches always follow this handle.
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

    pub(super) fn with(&self, change: impl FnOnce(&mut Strategy)) -> Self {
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

    /// The driver below this client, which programs rarely need: see [`crate::tokio`] or [`crate::blocking`].
    #[must_use]
    pub const fn driver(&self) -> &DriverClient {
        &self.driver
    }

    pub(super) fn stamps(&self) -> &StampCache {
        &self.shared.stamps
    }

    pub(super) fn sessions(&self) -> &Sessions {
        &self.shared.sessions
    }
}
