//! The counters and flags of a shard's event loop. A shard is one thread with its own log and connections. The values
//! are atomics, so other threads can read them even while the shard hangs.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// The counters of one shard's event loop. Any thread can read them. Only the shard's own thread writes them, except
/// for `handed_sockets`.
///
/// A shard writes its counters in every iteration. The alignment keeps the counters of different shards on different
/// cache lines, also on processors that fetch lines of 64 bytes in pairs.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct LoopCounters {
    /// The number of iterations of the event loop so far.
    turns: AtomicU64,
    /// The number of receive operations that were started so far.
    receives: AtomicU64,
    has_recovered: AtomicBool,
    is_asked_to_stop: AtomicBool,
    /// The extra time that the shard has requested for its shutdown, beyond the usual timeout.
    stop_delay_ns: AtomicU64,
    connections: AtomicUsize,
    /// The number of accepted sockets that other shards have handed to this shard, and that still wait in its mailbox.
    /// The mailbox is the shard's queue of messages from other threads.
    handed_sockets: AtomicUsize,
    /// How many of the open connections belong to clients and operators.
    clients: AtomicUsize,
    /// The number of connections that have failed because of TLS, or because required TLS was missing.
    tls_refusals: AtomicU64,
    /// The number of connections that were closed because of a damaged or invalid frame, or a damaged handshake.
    broken_frames: AtomicU64,
}

impl LoopCounters {
    /// Returns the number of iterations of the event loop so far. A timer causes an iteration every 10 ms. If the
    /// number stops growing while the node runs, the shard is hung.
    #[must_use]
    pub fn turns(&self) -> u64 {
        self.turns.load(Ordering::Relaxed)
    }

    /// Returns the number of receive operations that were started so far. That is about one per connection, plus
    /// restarts after the receive buffers ran out.
    #[must_use]
    pub fn receives(&self) -> u64 {
        self.receives.load(Ordering::Relaxed)
    }

    /// Returns whether the shard has recovered its log and begun to serve.
    pub(crate) fn has_recovered(&self) -> bool {
        self.has_recovered.load(Ordering::Relaxed)
    }

    pub(crate) fn is_asked_to_stop(&self) -> bool {
        self.is_asked_to_stop.load(Ordering::Relaxed)
    }

    /// Returns the number of open connections. The number is updated at least at each 10 ms tick.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Returns how many of the open connections belong to clients and operators.
    #[must_use]
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// Returns the number of connections that have failed because of TLS, or because required TLS was missing.
    pub(crate) fn tls_refusals(&self) -> u64 {
        self.tls_refusals.load(Ordering::Relaxed)
    }

    pub(crate) fn set_tls_refusals(&self, count: u64) {
        self.tls_refusals.store(count, Ordering::Relaxed);
    }

    /// Returns the number of connections that were closed so far because of a damaged or invalid frame, or a damaged
    /// handshake.
    pub(crate) fn broken_frames(&self) -> u64 {
        self.broken_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn set_broken_frames(&self, count: u64) {
        self.broken_frames.store(count, Ordering::Relaxed);
    }

    /// Increments `handed_sockets`, and returns the previous count. Called before a socket is put into the shard's
    /// mailbox.
    pub(crate) fn add_handed_socket(&self) -> usize {
        self.handed_sockets.fetch_add(1, Ordering::Relaxed)
    }

    /// Decrements `handed_sockets`. Called when a socket was taken from the mailbox, or could not be put into it.
    pub(crate) fn remove_handed_socket(&self) {
        self.handed_sockets.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts one iteration of the event loop. A plain load and store are enough, because only one thread writes the
    /// counter.
    pub(crate) fn count_turn(&self) {
        self.turns.store(self.turns() + 1, Ordering::Relaxed);
    }

    pub(crate) fn set_receives(&self, count: u64) {
        self.receives.store(count, Ordering::Relaxed);
    }

    pub(crate) fn set_recovered(&self) {
        self.has_recovered.store(true, Ordering::Relaxed);
    }

    /// Returns the extra time that the shard has requested for its shutdown, in nanoseconds.
    pub(crate) fn stop_delay_ns(&self) -> u64 {
        self.stop_delay_ns.load(Ordering::Relaxed)
    }

    /// Raises the extra time for the shutdown to `delay_ns`, unless it is higher already.
    pub(crate) fn raise_stop_delay(&self, delay_ns: u64) {
        self.stop_delay_ns.fetch_max(delay_ns, Ordering::Relaxed);
    }

    pub(crate) fn set_asked_to_stop(&self) {
        self.is_asked_to_stop.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_connections(&self, connections: usize, clients: usize) {
        self.connections.store(connections, Ordering::Relaxed);
        self.clients.store(clients, Ordering::Relaxed);
    }
}
