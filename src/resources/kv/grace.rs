//! Gives leases a grace period, so that they outlast an outage of the doors.
//!
//! A *door* is a proxy that serves etcd's API from this store. While no door is running, its clients cannot renew their
//! leases. A door *attends* by sending the command `Attend`, which proves that the door is serving. An open session
//! would not prove that, because the session of a killed door remains open for seconds. Doors attend mainly when a
//! lease is about to expire, so `Attend` is rare while clients renew in time.
//!
//! A lease is *entitled* to a grace period if it was granted with `GrantWithGrace`, or was imported. When such a lease
//! reaches its deadline for the first time since its last renewal, there are three cases:
//!
//! * The doors have been serving for at least one TTL (the lease's time to live). The lease expires.
//! * The doors came back less than one TTL ago. The deadline moves to one TTL after their return.
//! * No door has attended recently. The lease *waits*. When a door attends, the deadline moves to one TTL from then.
//!
//! In these rules, the TTL is capped at `GRACE_SECONDS_MAX`. A lease waits for at most `WAIT_SECONDS_MAX`.
//!
//! All times are *log times*: readings of the clock that the Raft group replicates through its log.

use super::leases::{LeaseTable, SECOND_NS};
use alloc::vec::Vec;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// If no door has attended within this time before a lease's deadline, the store assumes that no door was serving. A
/// client that renews after a third of its TTL does not get this close to the deadline, even with the shortest TTL.
const OUTAGE_THRESHOLD_NS: u64 = 750_000_000;

/// The maximum time that a client gets to reconnect, even if its TTL is longer. It equals gRPC's default for the
/// longest backoff between two attempts to connect.
const GRACE_SECONDS_MAX: u64 = 120;

/// The maximum time that a lease waits for a door. The doors may never return, and clients that use the store directly
/// still need the lease to expire.
const WAIT_SECONDS_MAX: u64 = 3_600;

/// The maximum number of waiting leases whose countdown one command restarts.
const RESUMED_AT_ONCE: usize = 2_048;

/// The state of the grace periods, which version 4 of the machine added. Under older versions it stays empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaseGrace {
    /// Whether the group runs at least version 4. This is stored because queries have no access to the version. After
    /// an upgrade, it is only updated by the next command, timer or session change.
    pub(super) is_in_force: bool,
    /// The log time since which doors have served without a break, as they reported it.
    served_since_ns: u64,
    /// The log time at which a door last attended.
    attended_ns: u64,
    /// The log time at which a door last attended while leases were waiting. A grace period starts no earlier than
    /// this, even if a door later reports an earlier start of service.
    resumed_ns: u64,
    /// The ids of the leases that are entitled to a grace period.
    entitled: shared::Map<i64, ()>,
    /// The entitled leases that have used up their grace period, by reaching their deadline. A renewal removes a lease
    /// from this set.
    spent: shared::Map<i64, ()>,
    /// The leases that wait for a door, each with the seconds that it gets when a door attends. They are also in
    /// `spent`.
    waiting: shared::Map<i64, u64>,
}

impl LeaseGrace {
    pub(super) fn entitle(&mut self, id: i64) {
        self.entitled.insert(id, ());
    }

    pub(super) fn forget(&mut self, id: i64) {
        self.entitled.remove(&id);
        self.reset_grace(id);
    }

    /// Postpones the deadline of an overdue lease if an outage of the doors may have kept its client from renewing it.
    /// Returns whether the deadline was postponed.
    pub(super) fn extend_after_outage(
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
        if self.attended_ns + OUTAGE_THRESHOLD_NS < deadline_ns {
            self.waiting.insert(id, seconds);
            leases.set_remaining(id, WAIT_SECONDS_MAX, now_ns);
        } else if since_ns + seconds * SECOND_NS > now_ns {
            leases.set_remaining(id, seconds, since_ns);
        } else {
            return false;
        }
        true
    }

    /// Renews a lease. Returns its time to live, or 0 if the lease has ended.
    pub(super) fn renew(&mut self, leases: &mut LeaseTable, id: i64, now_ns: u64) -> u64 {
        let mut renewed = leases.renew(id, now_ns);
        // The expiry timer processes leases in batches, and may not have given this lease its grace period yet.
        if renewed.is_none() && self.extend_after_outage(leases, id, now_ns) {
            renewed = leases.renew(id, now_ns);
        }
        renewed.inspect(|_| self.reset_grace(id)).unwrap_or(0)
    }

    /// Returns the seconds that a lease is certain to have left. `seconds` is the time until its stored deadline. That
    /// overstates the time of a waiting lease, whose deadline moves closer as soon as a door attends.
    pub(super) fn guaranteed_seconds(&self, id: i64, seconds: u64) -> u64 {
        self.waiting.get(&id).map_or(seconds, |it| seconds.min(*it))
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Lets a lease have another grace period, and ends its wait for a door.
    fn reset_grace(&mut self, id: i64) {
        if self.spent.remove(&id) {
            self.waiting.remove(&id);
        }
    }

    pub(super) const fn served_since_ns(&self) -> u64 {
        self.served_since_ns
    }

    /// Returns the log time by which a door should next attend. That is the earliest deadline of any lease, or 0 (at
    /// once) if leases are waiting. Returns `None` if no lease is entitled to a grace period.
    pub(super) fn due_ns(&self, leases: &LeaseTable) -> Option<u64> {
        let (deadline_ns, _) = leases
            .earliest_deadline()
            .filter(|_| !self.entitled.is_empty())?;
        Some(if self.has_waiting() { 0 } else { deadline_ns })
    }

    /// Records that a door is serving, and restarts the countdown of a batch of waiting leases. `since_ns` is the log
    /// time since which, as far as this door knows, service has been uninterrupted. It is `None` if the door has just
    /// come back.
    pub(super) fn attend(&mut self, leases: &mut LeaseTable, since_ns: Option<u64>, now_ns: u64) {
        if self.has_waiting() {
            self.resumed_ns = now_ns;
        }
        self.served_since_ns = since_ns.map_or(now_ns, |it| it.min(self.served_since_ns));
        self.attended_ns = now_ns;
        let batch = self.waiting.iter().take(RESUMED_AT_ONCE);
        let batch: Vec<(i64, u64)> = batch.map(|(id, seconds)| (*id, *seconds)).collect();
        for (id, seconds) in batch {
            self.waiting.remove(&id);
            // An overdue lease is not revived, because its client may have been told that the lease has ended.
            if leases.overdue(id, now_ns).is_none() {
                leases.set_remaining(id, seconds, now_ns);
            }
        }
    }
}
