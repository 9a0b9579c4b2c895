//! A lock that lets operators make one change at a time. It covers orders about the placement of replicas, and changes
//! of cluster settings.
//!
//! An operator's client repeats a request until the answer shows that the change is in force. Two clients with
//! conflicting requests would overwrite each other's change forever. To prevent that, a change takes the lock when it
//! is proposed. Other changes are refused until the same request is repeated, or until a timeout.

use crate::shard::control::NOT_READY;
use margay_wire::admin::Order;
use margay_wire::refusal::Refusal;

/// The time after which the lock expires if the request is not repeated.
const LOCK_TIMEOUT_NS: u64 = 1_000_000_000;

/// A change that an operator requests: an order about replicas, or a new value for the named setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperatorChange {
    Order(Order),
    Setting(String, Option<u64>),
}

/// The change that holds the lock, and the time in nanoseconds at which the lock expires. `None` if the lock is free.
#[derive(Debug, Default)]
pub(super) struct OrderLock(Option<(OperatorChange, u64)>);

impl OrderLock {
    /// Checks whether `change` may proceed, and fails with `NOT_READY` if another change holds the lock.
    ///
    /// First releases the lock if it has expired, or if `change` is a repetition of the request that holds it.
    pub(super) fn admit(&mut self, change: &OperatorChange, now_ns: u64) -> Result<(), Refusal> {
        self.0
            .take_if(|(holder, expiry_ns)| holder == change || now_ns >= *expiry_ns);
        self.0.as_ref().map_or(Ok(()), |_| Err(NOT_READY))
    }

    pub(super) fn acquire(&mut self, change: OperatorChange, now_ns: u64) {
        self.0 = Some((change, now_ns + LOCK_TIMEOUT_NS));
    }
}
