//! Defines `Client`, which connects to a cluster and finds its keyspaces (named sets of Raft groups).
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future.

use super::keyspace::Keyspace;
use super::sending::DriverClient;
use super::session::Session;
use super::sessions::Sessions;
use super::waits::{awaitable, public_calls};
use crate::calls::lookups::{StampCache, fetch_machine, fetch_slots};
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

/// A client of a Margay cluster. A program needs only one. Clones are handles to the same client, for use in other
/// tasks or threads.
///
/// The client keeps one *shared session* in each Raft group that it uses, and all its handles use that session. The
/// shared sessions are closed when the last handle is dropped. [`Self::close`] closes them immediately, and waits for
/// the confirmation.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::map::Map;
/// use margay_client::{Client, ClientError, sync};
/// use std::time::Duration;
///
/// async fn on_tokio() -> Result<(), ClientError> {
///     let client = Client::connect("n1:7400,n2:7400").await?.within(Duration::from_secs(30));
///     let map = client.keyspace::<Map>("kv").await?;
///     println!("the key belongs to group {}", map.of("greeting").group());
///     client.close().await
/// }
///
/// fn with_threads() -> Result<(), ClientError> {
///     let client = sync::Client::connect("n1:7400,n2:7400")?.within(Duration::from_secs(30));
///     let map = client.keyspace::<Map>("kv")?;
///     println!("the key belongs to group {}", map.of("greeting").group());
///     client.close()
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) driver: DriverClient,
    shared: Arc<Shared>,
}

/// The state that all handles of a client share.
#[derive(Debug, Default)]
struct Shared {
    sessions: Sessions,
    /// A cache of each group's *stamp*, for creating and checking tokens. A stamp distinguishes groups that were given
    /// the same id.
    stamps: StampCache,
}

public_calls!(
    impl Client {
        /// Connects to a cluster. `addresses` is a comma-separated list of its nodes, such as `n1:7400,n2:7400`. Only
        /// one of them has to answer, because the client discovers the other nodes.
        ///
        /// The client's timeout is five seconds. To change it, or to learn what it limits, see [`Self::within`].
        ///
        /// # Errors
        /// Returns `NotReached` if no node answered in time, if an address is invalid, or if the nodes that answer
        /// belong to different clusters.
        ///
        /// # Panics
        /// The Tokio client panics outside of a Tokio runtime, or if the runtime has timers disabled. If the runtime
        /// has I/O disabled, the client's background task panics, and this call fails.
        pub async fn connect(addresses: &str) -> Result<Self, ClientError> {
            Self::start_client(None, None, addresses, Options::default(), TIMEOUT).await
        }

        /// Connects to a cluster with the given options. `timeout` applies to this call and to the later calls of the
        /// client: see [`Self::within`].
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
            Self::start_client(None, None, addresses, options, timeout).await
        }

        /// Connects like [`Self::connect_with`], but uses the given TLS configuration instead of the process-wide
        /// default.
        ///
        /// # Errors
        /// See [`Self::connect`]. If one side rejects the certificate of the other, the `reason` of `NotReached` says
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
            Self::start_client(None, Some(tls), addresses, options, timeout).await
        }

        /// Connects like [`Self::connect_with`], but only to a cluster with the name `cluster`. Addresses that belong
        /// to other clusters are skipped.
        ///
        /// # Errors
        /// See [`Self::connect`]. Returns `Refused(OtherCluster)` if all addresses belong to other clusters.
        ///
        /// # Panics
        /// See [`Self::connect`].
        pub async fn connect_to(
            cluster: &str,
            addresses: &str,
            options: Options,
            timeout: Duration,
        ) -> Result<Self, ClientError> {
            Self::start_client(Some(cluster), None, addresses, options, timeout).await
        }

        /// Returns a token that records how far this client has seen the log of each group. Another client can pass the
        /// token to `at_least`, and then reads this client's writes.
        ///
        /// # Errors
        /// See [`Session::token`].
        pub async fn token(&self) -> Result<Token, ClientError> {
            self.stamps().token(&self.driver, None).await
        }

        /// Makes all later queries of this client reflect at least the state that `token` covers, at any query level
        /// and on any replica. The guarantee for a group ends if an operator recovers that group by force.
        ///
        /// This call asks the token's groups whether the token is valid, unless this client has already seen the state
        /// that it covers.
        ///
        /// # Errors
        /// Returns a [`TokenError`] if the token is not valid for this cluster, or cannot be checked.
        pub async fn at_least(&self, token: &Token) -> Result<(), TokenError> {
            self.stamps().accept_token(&self.driver, token).await
        }

        /// Finds a keyspace whose groups run the state machine `M`.
        ///
        /// # Errors
        /// Returns `NoKeyspace` if there is no keyspace with this name, and `OtherMachine` if it runs another state
        /// machine (see [`Machine::NAME`]). Returns `NotReached` if no node answered in time.
        pub async fn keyspace<M: Machine>(&self, name: &str) -> Result<Keyspace<M>, ClientError> {
            let cluster_map = awaitable(self.driver.slot_map(name)).await?;
            let slots = fetch_slots::<M>(&self.driver, &cluster_map, name).await?;
            Ok(Keyspace::new(self.clone(), slots))
        }

        /// Returns the shared session of a keyspace that has a single group. Use this for a state machine without keys,
        /// such as a counter.
        ///
        /// # Errors
        /// See [`Self::keyspace`]. Also returns `Spread` if the keyspace is spread over several groups.
        pub async fn session<M: Machine>(&self, keyspace: &str) -> Result<Session<M>, ClientError> {
            awaitable(self.keyspace(keyspace)).await?.only_session(keyspace)
        }

        /// Finds a keyspace, whichever state machine it runs. Also returns the names of that machine.
        ///
        /// # Errors
        /// See [`Self::keyspace`].
        pub async fn any_keyspace(
            &self,
            name: &str,
        ) -> Result<(Keyspace<AnyMachine>, MachineNames), ClientError> {
            let cluster_map = awaitable(self.driver.slot_map(name)).await?;
            let (slots, names) = fetch_machine(self.driver(), &cluster_map, name).await?;
            Ok((Keyspace::new(self.clone(), slots), names))
        }
    }
);

impl Client {
    /// Starts the driver and connects. `cluster` is the expected cluster name, if any.
    async fn start_client(
        cluster: Option<&str>,
        tls: Option<&Tls>,
        addresses: &str,
        options: Options,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let endpoints = split_addresses(addresses);
        let driver = DriverClient::connect_with(cluster, tls, &endpoints, options, timeout);
        Ok(Self {
            driver: awaitable(driver).await?,
            shared: Arc::default(),
        })
    }

    /// Returns a handle to the same client with another timeout. It applies to calls through the new handle, and
    /// through keyspaces that are found with it. A call that needs several requests to the cluster, such as `keyspace`,
    /// may take up to `timeout` for each of them.
    ///
    /// If there are too many concurrent calls, some must wait for free capacity. A call that is still waiting for
    /// capacity after nine tenths of `timeout` is not sent, and returns `TimedOut`. The last tenth is reserved for the
    /// answer.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            driver: self.driver.within(timeout),
            ..self.clone()
        }
    }

    /// Returns a handle to the same client that opens sessions with this overflow policy. The policy decides what
    /// happens when a session cannot keep up with its events. Sessions that are already open keep their policy.
    #[must_use]
    pub fn on_overflow(&self, overflow: Overflow) -> Self {
        Self {
            driver: self.driver.on_overflow(overflow),
            ..self.clone()
        }
    }

    /// Returns a handle to the same client that reads at the replica that `read_at` selects. **Shared sessions that are
    /// already open are not affected.**
    ///
    /// A shared session gets its query answers and its events from one replica. The first handle that uses the session
    /// opens it and chooses that replica, even if it only sends a command. The choice then applies to [`Session::ask`]
    /// and [`Session::events`] of all handles. To choose for the whole client, call this right after `connect`, and
    /// keep only the returned handle.
    ///
    /// [`Session::read`], new sessions from [`Session::open`] and new watches always use the choice of their handle.
    #[must_use]
    pub fn read_at(&self, read_at: ReadAt) -> Self {
        self.with_strategy(|strategy| strategy.read_at = read_at)
    }

    /// Returns a handle to the same client with a bound on staleness. Its `Causal` and `Sequential` queries reflect
    /// everything that was committed at least `age` before they were sent. To ensure that, a replica that gets such
    /// queries asks its leader for the commit index about once per `age`.
    #[must_use]
    pub fn no_staler_than(&self, age: Duration) -> Self {
        self.with_strategy(|strategy| strategy.staleness_max = Some(age))
    }

    /// Returns a handle to the same client that renews sessions at another rate. A renewal is a request by which the
    /// client learns that its session has not expired. The rate applies to the sessions that [`Session::open`] opens
    /// through the new handle.
    #[must_use]
    pub fn renewing(&self, renewal: Renewal) -> Self {
        self.with_strategy(|strategy| strategy.renewal = Some(renewal))
    }

    /// Returns a handle to the same client whose options for sessions and queries are modified by `change`.
    pub(super) fn with_strategy(&self, change: impl FnOnce(&mut Strategy)) -> Self {
        Self {
            driver: self.driver.with_strategy(change),
            ..self.clone()
        }
    }

    /// Returns whether the client is connected to its cluster, is trying to reconnect, or is closed.
    #[must_use]
    pub fn state(&self) -> ClientState {
        self.driver.state().value()
    }

    /// Returns the driver, the lower layer that owns the client's connections. Programs rarely need it. See
    /// [`crate::tokio`] or [`crate::blocking`].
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
