//! Counts the sockets of all shards of a node, so that they never use the file descriptors which the logs need.
//!
//! A connection arrives at the shard that accepts it, usually shard 0, and stays there until its TLS handshake is
//! complete. So during a rush of new connections, one shard needs far more sockets than the others. A fixed share for
//! each shard would have to be sized for that case, and most of it would never be used. The shards therefore share one
//! budget. It is touched only when a socket is opened or closed.
//!
//! The budget has three levels:
//!
//! 1. Beyond `evicting_above`, each new connection should evict another one.
//! 2. At `accepted_max`, no more connections are accepted.
//! 3. At `dialed_max`, no more peers (shards of other nodes) are dialed either.

use crate::runtime::limits::{DIALING_DESCRIPTORS, EVICTED_DESCRIPTORS};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The number of open sockets of a node, and its limits.
#[derive(Debug)]
pub(crate) struct SocketBudget {
    open: AtomicUsize,
    evicting_above: usize,
    accepted_max: usize,
    dialed_max: usize,
    stalled_shard_max: usize,
}

/// The right to keep one socket open. It moves with the socket between shards, and returns to the budget when dropped.
#[derive(Debug)]
pub(crate) struct SocketPermit(Arc<SocketBudget>);

impl SocketBudget {
    /// Creates the budget of a node with `shard_count` shards. `clients_max` is the limit for each shard, and
    /// `reserved_sockets` is the number of further sockets for the whole node.
    pub(crate) fn new(
        shard_count: usize,
        clients_max: usize,
        reserved_sockets: usize,
    ) -> Arc<Self> {
        let evicting_above = shard_count * clients_max + reserved_sockets;
        let accepted_max = evicting_above + EVICTED_DESCRIPTORS;
        Arc::new(Self {
            open: AtomicUsize::new(0),
            evicting_above,
            accepted_max,
            stalled_shard_max: clients_max + reserved_sockets / shard_count * 3 / 4,
            dialed_max: accepted_max + shard_count * DIALING_DESCRIPTORS,
        })
    }

    /// Returns a permit for an accepted socket, or `None` if the node has too many sockets.
    pub(crate) fn permit_accepted(self: &Arc<Self>) -> Option<SocketPermit> {
        self.permit(self.accepted_max)
    }

    /// Returns a permit for a socket with which this node dials a peer, or `None` if the node has too many sockets.
    pub(crate) fn permit_dialed(self: &Arc<Self>) -> Option<SocketPermit> {
        self.permit(self.dialed_max)
    }

    fn permit(self: &Arc<Self>, max: usize) -> Option<SocketPermit> {
        let counted = self
            .open
            .try_update(Relaxed, Relaxed, |open| (open < max).then_some(open + 1));
        counted.ok().map(|_| SocketPermit(Arc::clone(self)))
    }

    /// Returns how many sockets may belong to a shard that hangs or is still starting, counting its clients and the
    /// sockets that wait for it. Nothing closes those sockets, so each shard is held to its own share of the budget. A
    /// quarter of the shard's reserve is left for its peers. Then any number of shards can stall without locking out
    /// the others.
    pub(crate) const fn stalled_shard_max(&self) -> usize {
        self.stalled_shard_max
    }

    /// Returns whether so many sockets are open that a new connection should evict another one.
    pub(crate) fn needs_eviction(&self) -> bool {
        self.open.load(Relaxed) > self.evicting_above
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::from_fn;

    #[test]
    fn all_shards_but_one_can_stall_without_using_up_the_budget() {
        let (shards, peers) = (64, 4);
        let budget = SocketBudget::new(shards, 16, 2_944);
        let held = (shards - 1) * (budget.stalled_shard_max() + peers);
        let _permits: Vec<SocketPermit> = from_fn(|| budget.permit_accepted())
            .take(held + 256)
            .collect();
        assert!(!budget.needs_eviction());
    }

    #[test]
    fn the_last_descriptors_are_left_for_dialing() {
        let budget = SocketBudget::new(2, 3, 4);
        let mut accepted: Vec<SocketPermit> = from_fn(|| budget.permit_accepted()).collect();
        assert_eq!(accepted.len(), 10 + EVICTED_DESCRIPTORS);
        let dialed: Vec<SocketPermit> = from_fn(|| budget.permit_dialed()).collect();
        assert_eq!(dialed.len(), 2 * DIALING_DESCRIPTORS);
        drop(dialed);
        accepted.truncate(11);
        assert!(budget.needs_eviction());
        accepted.pop();
        assert!(!budget.needs_eviction());
    }
}
