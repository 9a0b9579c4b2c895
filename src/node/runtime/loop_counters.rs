//! What the loop of a core counts, readable from any thread: also while the core hangs.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// Counters of one core. Each is written by its core only, except `handed_sockets`.
#[derive(Debug, Default)]
pub struct LoopCounters {
    turns: AtomicU64,
    receives: AtomicU64,
    has_recovered: AtomicBool,
    is_asked_to_stop: AtomicBool,
    stop_delay_ns: AtomicU64,
    connections: AtomicUsize,
    /// Sockets in its mailbox.
    handed_sockets: AtomicUsize,
    clients: AtomicUsize,
    tls_refusals: AtomicU64,
    broken_frames: AtomicU64,
}

impl LoopCounters {
    /// Turns of the loop so far. It stands still only when the core hangs: a tick comes every 10 ms.
    #[must_use]
    pub fn turns(&self) -> u64 {
        self.turns.load(Ordering::Relaxed)
    }

    /// Receives that were armed so far: about one for each connection, and more when receive buffers run out.
    #[must_use]
    pub fn receives(&self) -> u64 {
        self.receives.load(Ordering::Relaxed)
    }

    /// Has the shard read its log, and begun to serve?
    pub(crate) fn has_recovered(&self) -> bool {
        self.has_recovered.load(Ordering::Relaxed)
    }

    pub(crate) fn is_asked_to_stop(&self) -> bool {
        self.is_asked_to_stop.load(Ordering::Relaxed)
    }

    /// Open sockets, as of the last tick or later.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Clients and operators among them.
    #[must_use]
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// Connections that failed because of TLS so far.
    pub(crate) fn tls_refusals(&self) -> u64 {
        self.tls_refusals.load(Ordering::Relaxed)
    }

    pub(crate) fn set_tls_refusals(&self, count: u64) {
        self.tls_refusals.store(count, Ordering::Relaxed);
    }

    /// Connections that ended because of a damaged or invalid frame so far.
    pub(crate) fn broken_frames(&self) -> u64 {
        self.broken_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn set_broken_frames(&self, count: u64) {
        self.broken_frames.store(count, Ordering::Relaxed);
    }

    /// A socket is about to be put into the mailbox. Returns how many are there before it.
    pub(crate) fn add_handed_socket(&self) -> usize {
        self.handed_sockets.fetch_add(1, Ordering::Relaxed)
    }

    /// A socket has left the mailbox, or did not get in.
    pub(crate) fn remove_handed_socket(&self) {
        self.handed_sockets.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn count_turn(&self) {
        self.turns.store(self.turns() + 1, Ordering::Relaxed);
    }

    pub(crate) fn set_receives(&self, count: u64) {
        self.receives.store(count, Ordering::Relaxed);
    }

    pub(crate) fn set_recovered(&self) {
        self.has_recovered.store(true, Ordering::Relaxed);
    }

    /// How much longer than usual its stop may take.
    pub(crate) fn stop_delay_ns(&self) -> u64 {
        self.stop_delay_ns.load(Ordering::Relaxed)
    }

    pub(crate) fn delay_stop(&self, by_ns: u64) {
        self.stop_delay_ns.fetch_max(by_ns, Ordering::Relaxed);
    }

    pub(crate) fn set_asked_to_stop(&self) {
        self.is_asked_to_stop.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_connections(&self, connections: usize, clients: usize) {
        self.connections.store(connections, Ordering::Relaxed);
        self.clients.store(clients, Ordering::Relaxed);
    }
}
