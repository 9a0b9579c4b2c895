//! Leases, their deadlines and their keys.

use super::commands::Refused;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use margay_machine::{TIMER_NS_MAX, shared};
use serde::{Deserialize, Serialize};

/// Size of a lease, as it counts towards the limit of the store.
pub(super) const LEASE_BYTES: u64 = 128;

/// A lease with this many keys is large: its expiry takes noticeable memory.
const LARGE_KEY_COUNT: usize = 4_096;

pub(super) const SECOND_NS: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Lease {
    ttl_seconds: u64,
    deadline_ns: u64,
    key_count: usize,
}

/// All leases of a store. Times are log times.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaseTable {
    leases: shared::Map<i64, Lease>,
    deadlines: shared::Map<(u64, i64), ()>,
    attached: shared::Map<(i64, SharedBytes), ()>,
    /// The leases that have been large. No result depends on it.
    #[serde(skip)]
    large: Vec<i64>,
}

impl LeaseTable {
    pub(super) fn count(&self) -> u64 {
        self.leases.len() as u64
    }

    /// The number of all keys that have a lease.
    pub(super) fn attached_count(&self) -> usize {
        self.attached.len()
    }

    /// The number of keys of all large leases, which may expire together.
    pub(super) fn large_key_count(&self) -> usize {
        self.large.iter().filter_map(|id| self.key_count(*id)).sum()
    }

    /// A table that was read from a checkpoint does not know its large leases yet.
    pub(super) fn find_large(&mut self) {
        let large = self
            .leases
            .iter()
            .filter(|(_, it)| it.key_count >= LARGE_KEY_COUNT);
        self.large = large.map(|(id, _)| *id).collect();
    }

    /// The number of a lease's keys, if there is such a lease.
    pub(super) fn key_count(&self, id: i64) -> Option<usize> {
        self.leases.get(&id).map(|it| it.key_count)
    }

    /// The id and the time to live of each lease from this id on.
    pub(super) fn from(&self, id: i64) -> impl Iterator<Item = (i64, u64)> {
        self.leases
            .range(id..)
            .map(|(id, it)| (*id, it.ttl_seconds))
    }

    pub(super) fn keys(
        &self,
        id: i64,
        from: &[u8],
    ) -> impl Iterator<Item = &SharedBytes> + use<'_> {
        let all = self.attached.range((id, SharedBytes::from(from))..);
        all.map_while(move |((of, key), ())| (*of == id).then_some(key))
    }

    /// The deadline and the id of the lease that ends first.
    pub(super) fn first(&self) -> Option<(u64, i64)> {
        self.deadlines.first().map(|(first, ())| *first)
    }

    /// The time to live of a lease that has not run out, and the whole seconds that are left of it.
    pub(super) fn remaining(&self, id: i64, now_ns: u64) -> Option<(u64, u64)> {
        let lease = self.leases.get(&id).filter(|it| now_ns < it.deadline_ns)?;
        Some((lease.ttl_seconds, (lease.deadline_ns - now_ns) / SECOND_NS))
    }

    /// The time to live and the deadline of a lease that has run out.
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

    /// Returns the time to live, unless the lease has run out.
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

    /// Lets a lease end after this time, unless it is renewed.
    pub(super) fn set_remaining(&mut self, id: i64, seconds: u64, now_ns: u64) {
        if let Some(lease) = self.leases.get_mut(&id) {
            self.deadlines.remove(&(lease.deadline_ns, id));
            lease.deadline_ns = deadline_ns(seconds, now_ns);
            self.deadlines.insert((lease.deadline_ns, id), ());
        }
    }

    /// Forgets a lease whose keys are gone.
    pub(super) fn remove(&mut self, id: i64) {
        if let Some(lease) = self.leases.take(&id) {
            assert_eq!(lease.key_count, 0, "lease {id} ends before its keys");
            self.large.retain(|it| *it != id);
            self.deadlines.remove(&(lease.deadline_ns, id));
        }
    }

    /// Moves a key from one lease to another. No lease has the id 0.
    pub(super) fn attach(&mut self, key: &SharedBytes, from: i64, to: i64) {
        if from == to {
            return;
        }
        // An imported key may name a lease that its source had lost, and whose id was granted again.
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

fn deadline_ns(ttl_seconds: u64, now_ns: u64) -> u64 {
    now_ns.saturating_add(ttl_seconds.saturating_mul(SECOND_NS).min(TIMER_NS_MAX))
}
