//! Reports to the store (the `kv` keyspace) that a door (the etcd proxy) is serving clients.
//!
//! While no door serves, clients cannot renew their leases. If a lease was granted with `GrantWithGrace`, the store
//! therefore gives it up to one more TTL after such an outage. The store assumes an outage unless a door has recently
//! sent an `Attend` command. So that leases still expire on time, each door polls the store, and sends `Attend`
//! whenever a lease is about to expire.
//!
//! *Log time* is the store's replicated clock. *Local time* is the clock of this process.

use super::limits::LEADERLESS_TIMEOUT;
use super::store::Store;
use margay_client::clock::now_ns;
use margay_client::{ClientError, Refusal};
use margay_resources::kv::Attend;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two polls. The store assumes an outage after three times this long without an `Attend`.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause between two polls if the cluster denies access, as it does if the door may only read. It is long because
/// each denied attempt goes into the audit log.
const DENIED_PAUSE: Duration = Duration::from_mins(1);

/// A door starts to send `Attend` this long before the earliest lease deadline.
const LEAD_TIME_NS: u64 = 1_000_000_000;

/// If the store has not answered for this long, the door considers its service interrupted.
const OUTAGE_NS: u64 = 1_250_000_000;

/// A period in which this door has served without interruption.
#[derive(Clone, Copy, Debug)]
struct ServingPeriod {
    /// The log time since which some door has always been serving. It may be earlier than the start of this door.
    since_ns: u64,
    /// The log time of this door's last `Attend`. Log time can stand still, but does not run faster than local time. So
    /// adding the local time since `sent_ns` gives an upper bound for the current log time.
    logged_ns: u64,
    /// The local time just before the last `Attend` was sent.
    sent_ns: u64,
    /// The local time of the store's last answer to a poll.
    answered_ns: u64,
}

impl ServingPeriod {
    /// Extends the period to a new answer from the store. Returns `None` if the gap since the previous answer counts as
    /// an outage.
    fn continued(self, stored_since_ns: u64, answered_ns: u64) -> Option<Self> {
        (answered_ns - self.answered_ns < OUTAGE_NS).then_some(Self {
            since_ns: self.since_ns.min(stored_since_ns),
            answered_ns,
            ..self
        })
    }

    /// Returns whether the door must send `Attend`, which it must in two cases:
    ///
    /// * A lease is about to expire. `due_ns` is the log time by which the store wants the next `Attend`.
    /// * The store's `stored_since_ns` is later than the start of this period. A newly started door has then made the
    ///   store record an outage, although this door was serving.
    fn must_attend(&self, stored_since_ns: u64, due_ns: Option<u64>) -> bool {
        let soon_ns = self.logged_ns + (self.answered_ns - self.sent_ns) + LEAD_TIME_NS;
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
    before: Option<ServingPeriod>,
) -> Result<Option<ServingPeriod>, ClientError> {
    let Some(attended) = store.attendance().await? else {
        return Ok(None);
    };
    let answered_ns = now_ns();
    let period = before.and_then(|it| it.continued(attended.since_ns, answered_ns));
    if period.is_some_and(|it| !it.must_attend(attended.since_ns, attended.due_ns)) {
        return Ok(period);
    }
    let since_ns = period.map(|it| it.since_ns);
    let logged_ns = store
        .renewals()
        .within(LEADERLESS_TIMEOUT)
        .call(&Attend(since_ns))
        .await?;
    Ok(Some(ServingPeriod {
        since_ns: since_ns.unwrap_or(logged_ns),
        logged_ns,
        sent_ns: answered_ns,
        answered_ns,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGUN: ServingPeriod = ServingPeriod {
        since_ns: 90,
        logged_ns: 90,
        sent_ns: 0,
        answered_ns: 0,
    };

    #[test]
    fn a_door_vouches_for_those_before_it_until_it_has_a_break() {
        let heir = BEGUN.continued(7, 1).unwrap();
        assert!(!heir.must_attend(7, None));
        let later = heir.continued(99, OUTAGE_NS).unwrap();
        assert!(later.must_attend(99, None) && later.since_ns == 7);
        assert!(later.continued(7, 2 * OUTAGE_NS).is_none());
    }

    #[test]
    fn a_door_logs_nothing_until_a_lease_is_about_to_end() {
        let attends = |now_ns| {
            BEGUN
                .continued(90, now_ns)
                .unwrap()
                .must_attend(90, Some(100 + LEAD_TIME_NS))
        };
        assert_eq!([9, 10].map(attends), [false, true]);
    }
}
