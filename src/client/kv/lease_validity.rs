//! Tracks how long a lease of the state machine `kv` is known to be valid, and defines the errors of leases.
//!
//! A holder that is cut off from the cluster cannot be notified that its lease has expired. It therefore uses its own
//! clock, and counts the lease's time to live (TTL) from when it sent the last renewal that the group has confirmed.

use crate::clock::{nanoseconds, reliable_until_ns};
use crate::error::ClientError;
use margay_resources::kv::Refused;
use std::time::Duration;
use thiserror::Error;

/// The reason why a lease counts as lost. A lost lease never becomes valid again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LeaseLoss {
    /// The group has confirmed no renewal for nine tenths of the lease's time to live.
    #[error("the cluster has not confirmed it in time")]
    Unconfirmed,
    /// The store no longer has the lease. It was revoked, or lost in a forced recovery, or its keyspace was deleted.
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
    /// When the holder sent the last grant or renewal request that the group has confirmed.
    confirmed_ns: u64,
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

    /// Returns when the next renewal is due, which is a fifth of the TTL after `confirmed_ns`. The lease counts as lost
    /// after nine tenths of the TTL, so it survives an outage of seven tenths.
    pub(crate) fn renewal_ns(self) -> u64 {
        self.confirmed_ns.saturating_add(nanoseconds(self.ttl) / 5)
    }

    /// Returns the time from which the group may have expired the lease.
    pub(crate) fn loss_ns(self) -> u64 {
        reliable_until_ns(self.confirmed_ns, self.ttl)
    }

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
    /// lost, because the holder may have seen that loss.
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
    fn a_lease_counts_from_the_sending_and_a_late_answer_takes_no_loss_back() {
        const MS: u64 = 1_000_000;
        let mut tenure = LeaseValidity::new(2, 0);
        tenure.on_answer(true, 400 * MS, 1_799 * MS);
        assert_eq!(tenure.loss_ns(), 2_200 * MS);
        assert_eq!(tenure.loss(2_199 * MS), None);
        tenure.on_answer(true, 1_800 * MS, 2_200 * MS);
        assert_eq!(tenure.loss(2_200 * MS), Some(LeaseLoss::Unconfirmed));
    }
}
