//! Reports to the store (the `kv` keyspace) that a door (the etcd proxy) is serving clients. The report is the command
//! `Attend`.
//!
//! While no door serves, clients cannot renew their leases. After such an outage, the store gives a lease up to one
//! more TTL, provided that the lease was granted with `GrantWithGrace` or was imported.
//!
//! When such a lease reaches its deadline, the store assumes an outage unless a door has recently sent `Attend`.
//! Without that command, leases would therefore expire late. To prevent this, each door polls the store, and sends
//! `Attend` whenever a lease is about to expire.
//!
//! *Log time* is the store's replicated clock. *Local time* is the clock of this process.

use super::limits::LEADERLESS_TIMEOUT;
use super::store::Store;
use margay_client::clock::now_ns;
use margay_client::{ClientError, Refusal};
use margay_resources::kv::Attend;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two polls. The store assumes an outage if it gets no `Attend` in the 750 ms before a lease's
/// deadline, which is three such pauses.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause between two polls if the cluster denies access, for example to a read-only door. The pause is long because
/// each denied attempt goes into the audit log.
const DENIED_PAUSE: Duration = Duration::from_mins(1);

/// A door starts to send `Attend` this long before the earliest lease deadline.
const LEAD_TIME_NS: u64 = 1_000_000_000;

/// If the store has not answered for this long, the door considers its service interrupted.
const OUTAGE_NS: u64 = 1_250_000_000;

/// A period in which this door, or other doors before it, have served without interruption.
#[derive(Clone, Copy, Debug)]
struct ServingPeriod {
    /// The log time at which the period began. It may be earlier than the start of this door.
    since_ns: u64,
    /// The log time of this door's last `Attend`.
    attend_log_ns: u64,
    /// The local time just before the last `Attend` was sent.
    sent_ns: u64,
    /// The local time of the store's last answer to a poll.
    answered_ns: u64,
}

impl ServingPeriod {
    /// Returns the period, extended to the store's answer at the local time `answered_ns`. Returns `None` if the gap
    /// since the previous answer counts as an outage. `stored_since_ns` is the start of the period according to the
    /// store.
    fn extended_to(self, stored_since_ns: u64, answered_ns: u64) -> Option<Self> {
        (answered_ns - self.answered_ns < OUTAGE_NS).then_some(Self {
            since_ns: self.since_ns.min(stored_since_ns),
            answered_ns,
            ..self
        })
    }

    /// Returns whether the door must send `Attend`. There are two cases:
    ///
    /// * A lease is about to expire. `due_ns` is the log time by which the store wants the next `Attend`.
    /// * The store has recorded an outage although this door was serving, as happens when another door starts. The
    ///   start of the period according to the store, `stored_since_ns`, is then later than `since_ns`.
    fn must_attend(&self, stored_since_ns: u64, due_ns: Option<u64>) -> bool {
        // Log time does not run faster than local time. So the log time of the last `Attend`, plus the local time that
        // has passed since, is an upper bound for the log time now.
        let soon_ns = self.attend_log_ns + (self.answered_ns - self.sent_ns) + LEAD_TIME_NS;
        stored_since_ns > self.since_ns || due_ns.is_some_and(|it| it <= soon_ns)
    }
}

/// Polls the store, and sends `Attend` when necessary. Never returns.
pub(super) async fn attend(store: &Store) {
    let mut period: Option<ServingPeriod> = None;
    loop {
        let next = Box::pin(attend_once(store, period)).await;
        let is_denied = matches!(next, Err(ClientError::Refused(Refusal::DENIED)));
        period = next.ok().flatten();
        sleep(if is_denied { DENIED_PAUSE } else { PAUSE }).await;
    }
}

/// Polls the store once, and sends `Attend` if necessary. Returns the updated period, or `None` if the store's version
/// does not support `Attend`.
async fn attend_once(
    store: &Store,
    previous: Option<ServingPeriod>,
) -> Result<Option<ServingPeriod>, ClientError> {
    let Some(attended) = store.attendance().await? else {
        return Ok(None);
    };
    let answered_ns = now_ns();
    let period = previous.and_then(|it| it.extended_to(attended.since_ns, answered_ns));
    if period.is_some_and(|it| !it.must_attend(attended.since_ns, attended.due_ns)) {
        return Ok(period);
    }
    let since_ns = period.map(|it| it.since_ns);
    let attend_log_ns = store
        .renewals()
        .within(LEADERLESS_TIMEOUT)
        .call(&Attend(since_ns))
        .await?;
    Ok(Some(ServingPeriod {
        since_ns: since_ns.unwrap_or(attend_log_ns),
        attend_log_ns,
        sent_ns: answered_ns,
        answered_ns,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INITIAL: ServingPeriod = ServingPeriod {
        since_ns: 90,
        attend_log_ns: 90,
        sent_ns: 0,
        answered_ns: 0,
    };

    #[test]
    fn a_period_keeps_its_earliest_start_until_an_outage() {
        let extended = INITIAL.extended_to(7, 1).unwrap();
        assert!(!extended.must_attend(7, None));
        let later = extended.extended_to(99, OUTAGE_NS).unwrap();
        assert!(later.must_attend(99, None) && later.since_ns == 7);
        assert!(later.extended_to(7, 2 * OUTAGE_NS).is_none());
    }

    #[test]
    fn a_door_sends_no_attend_until_a_lease_is_about_to_expire() {
        let attends = |now_ns| {
            INITIAL
                .extended_to(90, now_ns)
                .unwrap()
                .must_attend(90, Some(100 + LEAD_TIME_NS))
        };
        assert_eq!([9, 10].map(attends), [false, true]);
    }
}
