//! Checks the machines that keep entries.
//!
//! * At the same index all replicas have the same digest, so one that was rebuilt equals those that kept running.
//! * At each index they keep exactly the parts that a model of the log says.
//! * Each entry that lives at the newest checkpoint of a replica is in its log.

use crate::node::node::Node;
use crate::users::keepers::{Keeper, ends_with_session, lease_ms};
use margay_machine::{Digest, Host, TIMERS_PER_ENTRY_MAX};
use margay_resources::map::{CompareAndSet, Delete, Found, Put};
use margay_types::{Index, LogTime, SessionId};
use std::collections::BTreeMap;

/// What the replicas of one group were at the indexes at which they were seen.
#[derive(Debug, Default)]
pub(crate) struct KeptStates {
    /// The digest of the host, and that of the parts that it keeps.
    digests: BTreeMap<Index, ([u8; 16], [u8; 16])>,
}

impl KeptStates {
    /// Compares a host with the others. Returns `false` if it cannot be compared now.
    pub(crate) fn compare(&mut self, host: &Host) -> Result<bool, String> {
        let is_intact = host.stopped().is_none() && host.next_to_reinstate().is_none();
        let Some(live) = host.live().filter(|_| is_intact) else {
            return Ok(false);
        };
        let entries = live.from(Index::ZERO);
        let parts = entries.flat_map(|it| live.parts(it.index).map(move |part| (it.index, part)));
        let (index, own) = (host.applied_index(), (host.digest(), digest_of(parts)));
        match *self.digests.entry(index).or_insert(own) == own {
            true => Ok(true),
            false => Err(format!(
                "the state at index {index} differs from another replica's"
            )),
        }
    }
}

fn digest_of(parts: impl Iterator<Item = (Index, u16)>) -> [u8; 16] {
    let mut digest = Digest::new();
    for (index, part) in parts {
        digest.number(index.number());
        digest.number(part.into());
    }
    digest.finish()
}

/// A kept entry that the log of a node lacks, in words.
pub(crate) fn absent_entry(node: &Node) -> Option<String> {
    node.shards().find_map(|shard| {
        let mut keeping = shard.replicas().filter(|it| it.host.live().is_some());
        keeping.find_map(|view| {
            let (slot, group) = (node.slot, view.group);
            let absent = shard.absent_kept_entries(group);
            (!absent.is_empty())
                .then(|| format!("node {slot} lacks the kept entries {absent:?} of group {group}"))
        })
    })
}

#[derive(Debug)]
struct StoredValue {
    index: Index,
    part: u16,
    session: SessionId,
    /// When its timer is due, if it has one.
    deadline: Option<LogTime>,
    value: Vec<u8>,
}

/// The state of a keeper, computed from its log alone. It is never rebuilt.
#[derive(Debug)]
pub(crate) struct KeeperModel {
    keeper: Keeper,
    keys: BTreeMap<u8, StoredValue>,
    ended_count: u64,
}

impl KeeperModel {
    pub(crate) fn new(keeper: Keeper) -> Self {
        Self {
            keeper,
            keys: BTreeMap::new(),
            ended_count: 0,
        }
    }

    /// Fires the timers that are due at an entry.
    pub(crate) fn begin_entry(&mut self, now: LogTime) {
        let keys = self.keys.iter();
        let timers = keys.filter_map(|(key, it)| Some((it.deadline?, it.index, *key)));
        let mut due: Vec<_> = timers.filter(|it| it.0 <= now).collect();
        due.sort_unstable();
        for (_, (.., key)) in (0..TIMERS_PER_ENTRY_MAX).zip(due) {
            self.keys.remove(&key);
            self.ended_count += 1;
        }
    }

    pub(crate) fn on_ended(&mut self, session: SessionId) {
        if self.keeper == Keeper::Rental {
            let is_own =
                |key: &u8, it: &mut StoredValue| ends_with_session(*key) && it.session == session;
            self.ended_count += self.keys.extract_if(.., is_own).count() as u64;
        }
    }

    /// Returns the output.
    pub(crate) fn on_command(
        &mut self,
        (index, now, session): (Index, LogTime, SessionId),
        operation: u16,
        bytes: &[u8],
    ) -> Result<Vec<u8>, postcard::Error> {
        let (keys, value, expected) = match operation {
            1 => postcard::from_bytes(bytes).map(|Put { key, value }| (key, Some(value), None))?,
            2 => postcard::from_bytes(bytes).map(|Delete { key }| (key, None, None))?,
            _ => {
                let set: CompareAndSet<'_> = postcard::from_bytes(bytes)?;
                (set.key, Some(set.value), Some(set.expected.unwrap_or(0)))
            }
        };
        let mut found = 0;
        for (part, &key) in (0..).zip(keys) {
            found = self.keys.get(&key).map_or(0, |it| it.index.number());
            let Some(value) = value else {
                self.keys.remove(&key);
                continue;
            };
            let expected = expected.or((self.keeper == Keeper::Pallets).then_some(0));
            if expected.is_none_or(|it| it == found) {
                let deadline = now.plus_ns(lease_ms(key) * 1_000_000);
                let stored = StoredValue {
                    index,
                    part,
                    session,
                    deadline: (self.keeper == Keeper::Rental).then_some(deadline),
                    value: value.to_vec(),
                };
                self.keys.insert(key, stored);
            }
        }
        postcard::to_allocvec(&match self.keeper {
            Keeper::Shelf => found,
            Keeper::Pallets => self.keys.len() as u64,
            Keeper::Rental => self.ended_count,
        })
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Found<'_>> {
        self.keys.get(key.first()?).map(|it| Found {
            version: it.index.number(),
            value: &it.value,
        })
    }

    /// Compares the parts that live after the entry at `index` with those that replicas kept there.
    pub(crate) fn check_live_parts(&self, index: Index, states: &KeptStates) -> Result<(), String> {
        let Some((_, kept)) = states.digests.get(&index) else {
            return Ok(());
        };
        let mut parts: Vec<_> = self.keys.values().map(|it| (it.index, it.part)).collect();
        parts.sort_unstable();
        match digest_of(parts.iter().copied()) == *kept {
            true => Ok(()),
            false => Err(format!(
                "at index {index} the replicas do not keep what the model says: {parts:?}"
            )),
        }
    }
}
