//! Keeps a lease alive while no door is there to renew it.
//!
//! ```text
//!   deadline ─┬─ the doors have served for long enough ───────────────────────────────> ends
//!             ├─ they have come back lately ─────────────────────> one more TTL ──────> ends
//!             └─ none attends ──> waits ── a door attends ───────> one more TTL ──────> ends
//! ```
//!
//! A renewal begins all this anew. The session of a killed door lives on for seconds, so it proves nothing. Instead,
//! doors attend while a lease is about to end. If holders renew in time, nothing is logged.

use super::leases::{LeaseTable, SECOND_NS};
use alloc::vec::Vec;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// No door serves if none has attended for this long. It is less than a punctual holder leaves of the shortest lease.
const SILENCE_NS: u64 = 750_000_000;

/// The longest time to come back. Clients of gRPC try to connect at least this often.
const GRACE_SECONDS_MAX: u64 = 120;

/// The longest wait for a door. The store may have other clients, and never a door again.
const WAIT_SECONDS_MAX: u64 = 3_600;

/// Waiting leases that one command sets going.
const RESUMED_AT_ONCE: usize = 2_048;

/// What version 4 has added. Under older versions it stays empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaseGrace {
    /// Queries are not told the version.
    pub(super) is_in_force: bool,
    served_since_ns: u64,
    attended_ns: u64,
    /// When leases last stopped waiting. No door served before, whatever one of them believes.
    resumed_ns: u64,
    entitled: shared::Map<i64, ()>,
    /// Those of them that have had their grace since their last renewal.
    spent: shared::Map<i64, ()>,
    /// Those of them that wait for a door, with the seconds that they get then.
    waiting: shared::Map<i64, u64>,
}

impl LeaseGrace {
    pub(super) fn entitle(&mut self, id: i64) {
        self.entitled.insert(id, ());
    }

    pub(super) fn forget(&mut self, id: i64) {
        self.entitled.remove(&id);
        self.reset(id);
    }

    /// Moves the deadline of a lease that has run out, if its holder has lacked a door. Returns whether it did.
    pub(super) fn extend_if_unserved(
        &mut self,
        leases: &mut LeaseTable,
        id: i64,
        now_ns: u64,
    ) -> bool {
        let Some((ttl_seconds, deadline_ns)) = leases.overdue(id, now_ns) else {
            return false;
        };
        if !self.entitled.contains_key(&id) || self.spent.contains_key(&id) {
            return false;
        }
        self.spent.insert(id, ());
        let seconds = ttl_seconds.min(GRACE_SECONDS_MAX);
        let since_ns = self.served_since_ns.max(self.resumed_ns);
        if self.attended_ns + SILENCE_NS < deadline_ns {
            self.waiting.insert(id, seconds);
            leases.set_remaining(id, WAIT_SECONDS_MAX, now_ns);
        } else if since_ns + seconds * SECOND_NS > now_ns {
            leases.set_remaining(id, seconds, since_ns);
        } else {
            return false;
        }
        true
    }

    /// Returns the time to live, or 0 if the lease has ended.
    pub(super) fn renew(&mut self, leases: &mut LeaseTable, id: i64, now_ns: u64) -> u64 {
        let mut renewed = leases.renew(id, now_ns);
        // The timer takes leases in batches, and may not have come to this one.
        if renewed.is_none() && self.extend_if_unserved(leases, id, now_ns) {
            renewed = leases.renew(id, now_ns);
        }
        renewed.inspect(|_| self.reset(id)).unwrap_or(0)
    }

    /// The seconds that a lease can count on, of those until its deadline.
    pub(super) fn certain_seconds(&self, id: i64, seconds: u64) -> u64 {
        self.waiting.get(&id).map_or(seconds, |it| seconds.min(*it))
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    fn reset(&mut self, id: i64) {
        if self.spent.remove(&id) {
            self.waiting.remove(&id);
        }
    }

    pub(super) const fn served_since_ns(&self) -> u64 {
        self.served_since_ns
    }

    /// When a lease needs a door next.
    pub(super) fn due_ns(&self, leases: &LeaseTable) -> Option<u64> {
        let (deadline_ns, _) = leases.first().filter(|_| !self.entitled.is_empty())?;
        Some(if self.has_waiting() { 0 } else { deadline_ns })
    }

    pub(super) fn attend(&mut self, leases: &mut LeaseTable, since_ns: Option<u64>, now_ns: u64) {
        if self.has_waiting() {
            self.resumed_ns = now_ns;
        }
        self.served_since_ns = since_ns.map_or(now_ns, |it| it.min(self.served_since_ns));
        self.attended_ns = now_ns;
        let first = self.waiting.iter().take(RESUMED_AT_ONCE);
        let first: Vec<(i64, u64)> = first.map(|(id, seconds)| (*id, *seconds)).collect();
        for (id, seconds) in first {
            self.waiting.remove(&id);
            // Its holder may have been told that it has ended.
            if leases.overdue(id, now_ns).is_none() {
                leases.set_remaining(id, seconds, now_ns);
            }
        }
    }
}
