//! Divides the gateway's memory budget among its uses.
//!
//! ```text
//!   3/8   large bodies, messages and responses, counted by their actual sizes
//!   1/8   queries in flight, each counted as the largest possible output: half for POST, half for WebSockets
//!   1/8   events that WebSocket clients have not read
//! ```
//!
//! A query needs a *permit* for its part of the budget, except that each WebSocket may run one query without a permit.
//! The number of WebSockets is limited so that the outputs of those queries fit into half of the budget. In the worst
//! case, the total can therefore exceed the budget.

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

/// The number of copies of a request in memory: as JSON, in the machine's encoding, and in the cluster client's frame.
/// A response has as many copies.
const COPIES: usize = 3;

pub(super) struct Capacity {
    budget: Budget,
    /// Limits the number of client connections.
    pub(super) slots: Arc<ConnectionSlots>,
    /// The thread that converts large requests, responses and events.
    pub(super) worker: BodyWorker,
    /// Finds out which nodes are full, to explain a refusal for lack of space.
    pub(super) full_nodes: FullNodes,
    pub(super) pool: MemoryPool,
    /// The permits for POSTs that are queries, or `Take` commands of the built-in queue. A WebSocket also needs one to
    /// fetch the large items of a `Take`. A permit is released before the response is sent, so a slow reader cannot
    /// hold one.
    pub(super) posted_queries: Semaphore,
    /// The permits for the queries that WebSockets run in addition to their first.
    pub(super) socket_queries: Arc<Semaphore>,
    /// Has one permit for each further WebSocket that may be opened.
    sockets: Arc<Semaphore>,
    sockets_max: usize,
    /// The number of event bytes that each WebSocket may leave unread.
    pub(super) unread_bytes_max: Arc<AtomicUsize>,
}

impl Capacity {
    pub(super) fn new(budget: Budget, endpoints: &str) -> io::Result<Self> {
        let queries = budget.bytes() / 16 / OUTPUT_BYTES_MAX;
        let sockets_max = SOCKETS_MAX.min(budget.bytes() / 2 / OUTPUT_BYTES_MAX);
        Ok(Self {
            budget,
            slots: ConnectionSlots::new(budget.connections_max(CONNECTIONS_MAX, 1)),
            worker: BodyWorker::start()?,
            full_nodes: FullNodes::new(endpoints),
            pool: MemoryPool::new(budget.bytes() / 8 * 3),
            posted_queries: Semaphore::new(queries),
            socket_queries: Arc::new(Semaphore::new(queries)),
            sockets: Arc::new(Semaphore::new(sockets_max)),
            sockets_max,
            unread_bytes_max: Arc::new(AtomicUsize::new(usize::MAX)),
        })
    }

    /// Returns an empty memory reservation for a request or a response.
    pub(super) fn reserve(&self) -> Reservation {
        self.pool.reserve_copies(COPIES)
    }

    pub(super) async fn acquire_post_permit(
        &self,
        wait_max: Duration,
    ) -> Result<SemaphorePermit<'_>, Failure> {
        let permit = timeout(wait_max, self.posted_queries.acquire()).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| Cause::Unavailable.because("too many queries are under way"))
    }

    pub(super) fn acquire_socket_slot(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let slot = Arc::clone(&self.sockets).try_acquire_owned();
        self.divide_events();
        slot.map_err(|_| {
            Cause::Unavailable.because(format!("the gateway has {} WebSockets", self.sockets_max))
        })
    }

    /// Divides the memory for unread events among the WebSockets that are open now.
    pub(super) fn divide_events(&self) {
        let each = self.budget.bytes() / 8 / self.socket_count().max(1);
        self.unread_bytes_max
            .store(each.max(UNREAD_BYTES_MIN), Relaxed);
    }

    fn socket_count(&self) -> usize {
        self.sockets_max - self.sockets.available_permits()
    }

    /// Returns the name, the description and the value of each capacity metric.
    pub(super) fn counts(&self) -> Vec<(&'static str, &'static str, usize)> {
        let own = [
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
        [&own[..], &self.slots.counts()].concat()
    }
}
