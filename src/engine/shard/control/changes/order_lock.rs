//! Serialises operators' changes to replica placement and cluster settings.
//!
//! An operator repeats a request until the answer shows that the change is in force. Two operators with conflicting
//! requests would overwrite each other's change forever. So once a change is written, other changes are refused until
//! its operator has come back for the answer, or until a timeout.

use crate::shard::control::NOT_READY;
use margay_wire::admin::Order;
use margay_wire::refusal::Refusal;

/// The time after which the lock is released if its operator does not come back.
const LOCK_TIMEOUT_NS: u64 = 1_000_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperatorChange {
    Order(Order),
    Setting(String, Option<u64>),
}

/// The lock. While it is held, it has the change that holds it, and the time at which it expires.
#[derive(Debug, Default)]
pub(super) struct OrderLock(Option<(OperatorChange, u64)>);

impl OrderLock {
    /// Checks whether `change` may proceed. Fails with `NOT_READY` if another change holds the lock. Releases the lock
    /// if it has expired, or if `change` itself holds it, because its operator has then come back.
    pub(super) fn admit(&mut self, change: &OperatorChange, now_ns: u64) -> Result<(), Refusal> {
        self.0
            .take_if(|(own, end_ns)| own == change || now_ns >= *end_ns);
        self.0.as_ref().map_or(Ok(()), |_| Err(NOT_READY))
    }

    pub(super) fn acquire(&mut self, change: OperatorChange, now_ns: u64) {
        self.0 = Some((change, now_ns + LOCK_TIMEOUT_NS));
    }
}
