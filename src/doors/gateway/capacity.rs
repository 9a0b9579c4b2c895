//! Divides the memory budget of the gateway (the JSON proxy) among these uses:
//!
//! * 3/8 for large request bodies, WebSocket messages and responses, counted by their actual sizes.
//! * 1/16 for queries in flight that came by POST, and 1/16 for those that came by WebSocket. A query takes a semaphore
//!   *permit*, which stands for the largest possible output.
//! * 1/8 for events that WebSocket clients have not read.
//!
//! In addition, each WebSocket may run one query without a permit. The number of WebSockets is limited so that the
//! outputs of those queries fit into 1/2 of the budget. The shares add up to more than 1, so the budget can be exceeded
//! in the worst case.

use super::limits::{CONNECTIONS_MAX, OUTPUT_BYTES_MAX, SOCKETS_MAX, UNREAD_BYTES_MIN};
use super::outcome::{Cause, Failure};
use crate::Budget;
use crate::body_worker::BodyWorker;
use crate::full_nodes::FullNodes;
use crate::listening::ConnectionSlots;
use crate::memory_pool::{MemoryPool, Reservation};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// The number of copies of a request in memory: as JSON, in the state machine's encoding, and in the network frame for
/// the cluster. A response has the same three forms.
const COPIES: usize = 3;

pub(super) struct Capacity {
    budget: Budget,
    /// Limits the number of client connections.
    pub(super) connection_slots: Arc<ConnectionSlots>,
    /// The thread that converts large requests, responses and events between JSON and the state machine's encoding.
    pub(super) worker: BodyWorker,
    /// Finds out which nodes are full, to explain a refusal for lack of space.
    pub(super) full_nodes: FullNodes,
    pub(super) pool: MemoryPool,
    /// The permits for queries that came by POST. A permit is released before the response is sent, so a slow reader
    /// cannot hold one.
    ///
    /// The command `Take` of the built-in queue needs one of these permits if it has large items, because those are
    /// fetched with queries.
    pub(super) post_permits: Semaphore,
    /// The permits for WebSocket queries. A WebSocket needs one for a query if it already has a query in flight.
    pub(super) socket_query_permits: Arc<Semaphore>,
    /// Limits the number of WebSockets. Each open WebSocket holds one permit.
    socket_slots: Arc<Semaphore>,
    sockets_max: usize,
    /// The number of event bytes that each WebSocket may leave unread.
    pub(super) unread_bytes_max: Arc<AtomicUsize>,
}

impl Capacity {
    /// Divides `budget` as the header describes. `endpoints` has the addresses of nodes, separated by commas.
    pub(super) fn new(budget: Budget, endpoints: &str) -> io::Result<Self> {
        let query_permits = budget.bytes() / 16 / OUTPUT_BYTES_MAX;
        let sockets_max = SOCKETS_MAX.min(budget.bytes() / 2 / OUTPUT_BYTES_MAX);
        Ok(Self {
            budget,
            connection_slots: ConnectionSlots::new(budget.connections_max(CONNECTIONS_MAX, 1)),
            worker: BodyWorker::start()?,
            full_nodes: FullNodes::new(endpoints),
            pool: MemoryPool::new(budget.bytes() / 8 * 3),
            post_permits: Semaphore::new(query_permits),
            socket_query_permits: Arc::new(Semaphore::new(query_permits)),
            socket_slots: Arc::new(Semaphore::new(sockets_max)),
            sockets_max,
            unread_bytes_max: Arc::new(AtomicUsize::new(usize::MAX)),
        })
    }

    /// Returns an empty memory reservation for a request or a response.
    pub(super) fn reserve(&self) -> Reservation {
        self.pool.reserve_with_copies(COPIES)
    }

    pub(super) async fn acquire_post_permit(
        &self,
        wait_max: Duration,
    ) -> Result<SemaphorePermit<'_>, Failure> {
        let permit = timeout(wait_max, self.post_permits.acquire()).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| Cause::Unavailable.because("too many queries are under way"))
    }

    pub(super) fn acquire_socket_slot(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let slot = Arc::clone(&self.socket_slots).try_acquire_owned();
        self.divide_event_memory();
        slot.map_err(|_| {
            Cause::Unavailable.because(format!("the gateway has {} WebSockets", self.sockets_max))
        })
    }

    /// Recomputes `unread_bytes_max`, by dividing the memory for unread events among the open WebSockets.
    pub(super) fn divide_event_memory(&self) {
        let per_socket = self.budget.bytes() / 8 / self.socket_count().max(1);
        self.unread_bytes_max
            .store(per_socket.max(UNREAD_BYTES_MIN), Relaxed);
    }

    fn socket_count(&self) -> usize {
        self.sockets_max - self.socket_slots.available_permits()
    }

    /// Returns the name, the description and the value of each capacity metric.
    pub(super) fn gauges(&self) -> Vec<(&'static str, &'static str, usize)> {
        let own_gauges = [
            ("websockets", "Open WebSockets", self.socket_count()),
            (
                "websockets_limit",
                "WebSockets that the budget allows",
                self.sockets_max,
            ),
            (
                "buffered_bytes",
                "Memory of large requests and answers",
                self.pool.used_bytes(),
            ),
            (
                "budget_bytes",
                "The memory that callers may use",
                self.budget.bytes(),
            ),
        ];
        [&own_gauges[..], &self.connection_slots.metrics()].concat()
    }
}
