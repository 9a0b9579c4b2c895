//! The state that all calls of a door (the etcd proxy) share, and the state that the calls of one connection share.

use super::credential::Credential;
use super::lease::Renewal;
use super::limits::{BACKLOG_BYTES_MAX, BACKLOG_DIVISOR, CALLS_MAX, CONNECTIONS_MAX};
use super::metrics::Metrics;
use super::protocol::{Throttle, UnreadCounter};
use super::store::Store;
use super::watch::Hub;
use crate::body_worker::BodyWorker;
use crate::listening::ConnectionSlots;
use crate::memory_pool::MemoryPool;
use crate::roles::Principal;
use margay_tls::HostRule;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{Mutex, Notify, Semaphore, mpsc, watch};

/// The state that all calls of a door share.
pub(super) struct DoorState {
    /// The keyspace of the Margay cluster that holds the data.
    pub(super) store: Store,
    /// The state that all watchers share.
    pub(super) hub: Hub,
    /// The queue of lease renewals that wait for the next batch.
    pub(super) renewals: mpsc::Sender<Renewal>,
    pub(super) metrics: Metrics,
    /// The thread that decodes large requests.
    pub(super) worker: BodyWorker,
    /// Limits the number of client connections.
    pub(super) slots: Arc<ConnectionSlots>,
    /// Counts the bytes of small responses that clients have not read yet, over all connections.
    pub(super) unread: UnreadCounter,
    /// The memory for requests that are queued in watch streams.
    pub(super) watch_backlogs: MemoryPool,
    /// The memory for queued lease renewals. It is a separate pool, so that watch requests cannot starve renewals.
    pub(super) lease_backlogs: MemoryPool,
    /// The initial number of permits in each of `requests`, `watch_streams` and `lease_streams`.
    calls_max: usize,
    /// Becomes true when the door stops.
    pub(super) stopping: watch::Sender<bool>,
    /// The permits for unary calls, and for streams of ranges and snapshots.
    pub(super) requests: Arc<Semaphore>,
    /// The permits for calls that wait for changes, such as watches and locks.
    pub(super) watch_streams: Arc<Semaphore>,
    /// The permits for keep-alive streams.
    pub(super) lease_streams: Arc<Semaphore>,
}

/// The purpose of an address on which the door listens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    /// The address serves etcd's API.
    Calls,
    /// The address serves only metrics and health probes, without TLS.
    Metrics,
}

/// The state that the calls of one connection share. Each call has a clone.
#[derive(Clone)]
pub(super) struct Connection {
    /// The address at which the client has reached the door.
    pub(super) own_address: SocketAddr,
    pub(super) port: Port,
    pub(super) hosts: HostRule,
    /// Notifying this closes the connection.
    pub(super) hang_up: Arc<Notify>,
    pub(super) unread: UnreadCounter,
    /// Lets a stream with many queued requests slow down the door's reading from this connection.
    pub(super) throttle: Throttle,
    /// Makes the logins of this connection run one at a time, so that a flood of them does not delay other connections'
    /// logins.
    pub(super) login: Arc<Mutex<()>>,
    /// The etcd user that the client's certificate names, if the door accepts certificates as logins. Each call has a
    /// clone of this struct. If the call carries a token, the token replaces this value in that clone.
    pub(super) credential: Credential,
    /// The identity in the client's certificate, which is checked against Margay's own roles (not etcd's). `None` if
    /// the door does not check these roles.
    pub(super) principal: Option<Arc<Principal>>,
}

impl Connection {
    pub(super) fn new(
        (own_address, port, hosts): (SocketAddr, Port, HostRule),
        credential: Credential,
        principal: Option<Arc<Principal>>,
        door_state: &DoorState,
    ) -> Self {
        Self {
            own_address,
            port,
            hosts,
            credential,
            principal,
            hang_up: Arc::default(),
            throttle: Throttle::default(),
            login: Arc::default(),
            unread: door_state.unread.for_new_connection(),
        }
    }
}

impl DoorState {
    pub(super) fn new(store: Store, renewals: mpsc::Sender<Renewal>, worker: BodyWorker) -> Self {
        let budget = store.settings.budget;
        let calls_max = budget.calls_max(CALLS_MAX);
        let slots = ConnectionSlots::new(
            budget.connections_max(CONNECTIONS_MAX, store.threads.handles().count()),
        );
        let semaphore = || Arc::new(Semaphore::new(calls_max));
        let new_backlog_pool =
            || MemoryPool::new((budget.bytes() / BACKLOG_DIVISOR).max(2 * BACKLOG_BYTES_MAX));
        Self {
            store,
            worker,
            calls_max,
            slots,
            hub: Hub::new(budget),
            unread: UnreadCounter::default(),
            watch_backlogs: new_backlog_pool(),
            lease_backlogs: new_backlog_pool(),
            stopping: watch::Sender::new(false),
            renewals,
            metrics: Metrics::new(),
            requests: semaphore(),
            watch_streams: semaphore(),
            lease_streams: semaphore(),
        }
    }

    pub(super) fn metrics_text(&self) -> String {
        let used = |semaphore: &Semaphore| self.calls_max - semaphore.available_permits();
        let pools = [
            &self.store.pool,
            &self.hub.pool,
            &self.watch_backlogs,
            &self.lease_backlogs,
        ];
        let buffered =
            pools.map(MemoryPool::used_bytes).iter().sum::<usize>() + self.unread.total_bytes();
        let counts = [
            (
                "requests",
                "Single requests under way",
                used(&self.requests),
            ),
            (
                "watch_streams",
                "Open watch streams, and calls that wait for a lock or an election",
                used(&self.watch_streams),
            ),
            (
                "lease_streams",
                "Open streams of renewals",
                used(&self.lease_streams),
            ),
            (
                "watchers",
                "Watchers in all streams",
                self.hub.watcher_count(),
            ),
            (
                "buffered_bytes",
                "Memory of large requests, answers and events",
                buffered,
            ),
        ];
        let budget = (
            "budget_bytes",
            "The memory that callers may use",
            self.store.settings.budget.bytes(),
        );
        self.metrics.text(
            &self.store,
            self.slots.disconnects(),
            &[
                &counts[..],
                &self.slots.metrics(),
                &[budget],
                &crate::tls::metrics(self.store.settings.tls.as_deref()),
            ]
            .concat(),
        )
    }
}
