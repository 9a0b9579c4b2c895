//! Stores the leases of a `kv` store, with their deadlines and the keys that are attached to them.

use super::commands::Refused;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use margay_machine::{TIMER_NS_MAX, shared};
use serde::{Deserialize, Serialize};

/// The number of bytes that each lease counts towards the size limit of the store.
pub(super) const LEASE_BYTES: u64 = 128;

/// A lease with at least this many keys is *large*: its expiry takes a noticeable amount of memory.
const LARGE_KEY_COUNT: usize = 4_096;

pub(super) const SECOND_NS: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Lease {
    ttl_seconds: u64,
    deadline_ns: u64,
    key_count: usize,
}

/// All leases of a store. Times are log times, which are readings of the group's replicated clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaseTable {
    /// The leases, by id.
    leases: shared::Map<i64, Lease>,
    /// The deadline and the id of each lease, in the order of expiry.
    deadlines: shared::Map<(u64, i64), ()>,
    /// One entry for each attached key: the id of its lease, and the key.
    attached: shared::Map<(i64, SharedBytes), ()>,
    /// The ids of the leases that have reached `LARGE_KEY_COUNT` keys. The list only serves to estimate memory use. No
    /// command's result depends on it, so it may differ between replicas.
    #[serde(skip)]
    large: Vec<i64>,
}

impl LeaseTable {
    pub(super) fn count(&self) -> u64 {
        self.leases.len() as u64
    }

    /// Returns the number of keys that are attached to any lease.
    pub(super) fn attached_count(&self) -> usize {
        self.attached.len()
    }

    /// Returns the total number of keys of the large leases, which may all expire at the same time.
    pub(super) fn large_key_count(&self) -> usize {
        self.large.iter().filter_map(|id| self.key_count(*id)).sum()
    }

    /// Rebuilds the list of large leases, which a checkpoint does not contain.
    pub(super) fn rebuild_large_list(&mut self) {
        let large = self
            .leases
            .iter()
            .filter(|(_, it)| it.key_count >= LARGE_KEY_COUNT);
        self.large = large.map(|(id, _)| *id).collect();
    }

    /// Returns the number of keys of a lease, or `None` if there is no such lease.
    pub(super) fn key_count(&self, id: i64) -> Option<usize> {
        self.leases.get(&id).map(|it| it.key_count)
    }

    /// Lists the leases whose id is `id` or greater, in ascending order. Each item is an id and a time to live.
    pub(super) fn from(&self, id: i64) -> impl Iterator<Item = (i64, u64)> {
        self.leases
            .range(id..)
            .map(|(id, it)| (*id, it.ttl_seconds))
    }

    /// Returns the keys of a lease in ascending order, from the key `from` on.
    pub(super) fn keys(
        &self,
        id: i64,
        from: &[u8],
    ) -> impl Iterator<Item = &SharedBytes> + use<'_> {
        let entries = self.attached.range((id, SharedBytes::from(from))..);
        entries.map_while(move |((lease_id, key), ())| (*lease_id == id).then_some(key))
    }

    /// Returns the deadline and the id of the lease that expires first.
    pub(super) fn earliest_deadline(&self) -> Option<(u64, i64)> {
        self.deadlines.first().map(|(first, ())| *first)
    }

    /// Returns the time to live of a lease, and the whole seconds that it has left. Returns `None` if the lease does
    /// not exist or its deadline has passed.
    pub(super) fn remaining(&self, id: i64, now_ns: u64) -> Option<(u64, u64)> {
        let lease = self.leases.get(&id).filter(|it| now_ns < it.deadline_ns)?;
        Some((lease.ttl_seconds, (lease.deadline_ns - now_ns) / SECOND_NS))
    }

    /// Returns the time to live and the deadline of a lease, if the deadline has passed.
    pub(super) fn overdue(&self, id: i64, now_ns: u64) -> Option<(u64, u64)> {
        let lease = self.leases.get(&id).filter(|it| it.deadline_ns <= now_ns)?;
        Some((lease.ttl_seconds, lease.deadline_ns))
    }

    pub(super) fn grant(&mut self, id: i64, ttl_seconds: u64, now_ns: u64) -> Result<(), Refused> {
        if self.leases.contains_key(&id) {
            return Err(Refused::LeaseExists);
        }
        let deadline_ns = deadline_ns(ttl_seconds, now_ns);
        let lease = Lease {
            ttl_seconds,
            deadline_ns,
            key_count: 0,
        };
        self.leases.insert(id, lease);
        self.deadlines.insert((deadline_ns, id), ());
        Ok(())
    }

    /// Renews a lease and returns its time to live. Returns `None` if the lease does not exist or its deadline has
    /// passed.
    pub(super) fn renew(&mut self, id: i64, now_ns: u64) -> Option<u64> {
        let lease = self
            .leases
            .get_mut(&id)
            .filter(|it| now_ns < it.deadline_ns)?;
        self.deadlines.remove(&(lease.deadline_ns, id));
        lease.deadline_ns = deadline_ns(lease.ttl_seconds, now_ns);
        self.deadlines.insert((lease.deadline_ns, id), ());
        Some(lease.ttl_seconds)
    }

    /// Sets the deadline of a lease to `seconds` after `now_ns`, without changing its time to live.
    pub(super) fn set_remaining(&mut self, id: i64, seconds: u64, now_ns: u64) {
        if let Some(lease) = self.leases.get_mut(&id) {
            self.deadlines.remove(&(lease.deadline_ns, id));
            lease.deadline_ns = deadline_ns(seconds, now_ns);
            self.deadlines.insert((lease.deadline_ns, id), ());
        }
    }

    /// Removes a lease. Its keys must have been detached already.
    pub(super) fn remove(&mut self, id: i64) {
        if let Some(lease) = self.leases.take(&id) {
            assert_eq!(lease.key_count, 0, "lease {id} ends before its keys");
            self.large.retain(|it| *it != id);
            self.deadlines.remove(&(lease.deadline_ns, id));
        }
    }

    /// Moves a key from the lease `from` to the lease `to`. The id 0 stands for no lease.
    pub(super) fn move_key(&mut self, key: &SharedBytes, from: i64, to: i64) {
        if from == to {
            return;
        }
        // The key is not always attached to `from`. An imported key can name a lease that the source system had lost,
        // and a new lease may since have been granted with the same id.
        if let Some(lease) = self.leases.get_mut(&from) {
            lease.key_count -= usize::from(self.attached.remove(&(from, key.clone())));
        }
        if let Some(lease) = self.leases.get_mut(&to) {
            lease.key_count += 1;
            if lease.key_count == LARGE_KEY_COUNT && !self.large.contains(&to) {
                self.large.push(to);
            }
            self.attached.insert((to, key.clone()), ());
        }
    }
}

/// Returns the time `ttl_seconds` after `now_ns`. The delay is capped at the longest that a timer allows.
fn deadline_ns(ttl_seconds: u64, now_ns: u64) -> u64 {
    now_ns.saturating_add(ttl_seconds.saturating_mul(SECOND_NS).min(TIMER_NS_MAX))
}
