//! Tracks how long a lease is known to be valid, and defines the errors of leases. Leases are granted by the *store*, a
//! Raft group that runs the key-value state machine `kv`.
//!
//! A holder that is cut off from the cluster cannot be notified that its lease has expired. The holder therefore
//! measures the lease's time to live (TTL) on its own clock. The TTL starts when the holder sends a renewal, provided
//! that the store confirms that renewal.

use crate::clock::{nanoseconds, reliable_until_ns};
use crate::error::ClientError;
use margay_resources::kv::Refused;
use std::time::Duration;
use thiserror::Error;

/// The reason why a lease counts as lost. A lost lease never becomes valid again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LeaseLoss {
    /// The store has confirmed no renewal for five sixths of the lease's time to live. The last sixth is a margin for
    /// clock drift.
    #[error("the cluster has not confirmed it in time")]
    Unconfirmed,
    /// The store no longer has the lease. For example, the lease was revoked, or its keyspace was deleted, or a forced
    /// recovery of the Raft group has lost it.
    #[error("the store does not have it any more")]
    Ended,
}

/// The reason why a lease was not granted, or why its release was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LeaseError {
    /// The store refused the lease, for example because the store is full or the time to live is too long.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The lease was lost.
    #[error("the lease is lost: {0}")]
    Lost(#[from] LeaseLoss),
    /// The cluster has not answered the request in time, or has refused it.
    #[error(transparent)]
    Call(#[from] ClientError),
}

/// The holder's view of how long its lease is valid. All times are those of [`crate::clock::now_ns`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseValidity {
    ttl: Duration,
    /// The send time of the latest grant or renewal request that the store has confirmed.
    confirmed_ns: u64,
    /// Whether the answer to a renewal has shown that the lease, or the whole store, no longer exists.
    has_ended: bool,
}

impl LeaseValidity {
    pub(crate) const fn new(ttl_seconds: u64, sent_ns: u64) -> Self {
        Self {
            ttl: Duration::from_secs(ttl_seconds),
            confirmed_ns: sent_ns,
            has_ended: false,
        }
    }

    /// Returns when the next renewal is due: 20% of the TTL after `confirmed_ns`. The lease counts as lost at 83%,
    /// which leaves 63% of the TTL for retries during an outage.
    pub(crate) fn renewal_ns(self) -> u64 {
        self.confirmed_ns.saturating_add(nanoseconds(self.ttl) / 5)
    }

    /// Returns the time from which the lease counts as lost, unless another renewal is confirmed.
    pub(crate) fn loss_ns(self) -> u64 {
        reliable_until_ns(self.confirmed_ns, self.ttl)
    }

    /// Returns why the lease counts as lost at `now_ns`, or `None` if it is still valid.
    pub(crate) fn loss(self, now_ns: u64) -> Option<LeaseLoss> {
        if self.has_ended {
            Some(LeaseLoss::Ended)
        } else if now_ns >= self.loss_ns() {
            Some(LeaseLoss::Unconfirmed)
        } else {
            None
        }
    }

    /// Records the answer to a renewal that was sent at `sent_ns`. Ignores the answer if the lease already counts as
    /// lost, because the holder may already have acted on the loss.
    pub(crate) fn on_answer(&mut self, is_renewed: bool, sent_ns: u64, now_ns: u64) {
        match (self.loss(now_ns), is_renewed) {
            (None, true) => self.confirmed_ns = sent_ns,
            (None, false) => self.has_ended = true,
            (Some(_), _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_counts_from_the_send_time_and_a_late_answer_does_not_undo_a_loss() {
        const MS: u64 = 1_000_000;
        let mut validity = LeaseValidity::new(3, 0);
        validity.on_answer(true, 600 * MS, 2_499 * MS);
        assert_eq!(validity.loss_ns(), 3_100 * MS);
        assert_eq!(validity.loss(3_099 * MS), None);
        validity.on_answer(true, 2_500 * MS, 3_100 * MS);
        assert_eq!(validity.loss(3_100 * MS), Some(LeaseLoss::Unconfirmed));
    }
}
