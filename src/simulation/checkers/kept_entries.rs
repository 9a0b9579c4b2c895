//! Checks the state machines that *keep* log entries: they retain entries as part of their state, instead of copying
//! the data into checkpoints.
//!
//! A machine can keep a whole entry or only some *parts* of it. The kept entries and parts are called *live*. After a
//! restart, a machine is rebuilt from its checkpoint and its live entries, so a wrong list of live entries corrupts its
//! state. This file checks the following:
//!
//! * At the same index, all replicas have the same digest of their state. This shows that a rebuilt machine equals
//!   those that kept running.
//! * At each index at which a replica was seen, its live parts are exactly those that a separate model computes from
//!   the log.
//! * Each entry that is live at a replica's newest checkpoint is still in the replica's log.

use crate::node::node::Node;
use crate::users::keepers::{Keeper, ends_with_session, lease_ms};
use margay_machine::{Digest, Host, TIMERS_PER_ENTRY_MAX};
use margay_resources::map::{CompareAndSet, Delete, Found, Put};
use margay_types::{Index, LogTime, SessionId};
use std::collections::BTreeMap;

/// Digests of the state of one group's replicas, at each applied index at which a replica was seen.
#[derive(Debug, Default)]
pub(crate) struct KeptStates {
    /// The digest of the whole state, and the digest of the list of live parts.
    digests: BTreeMap<Index, ([u8; 16], [u8; 16])>,
}

impl KeptStates {
    /// Compares the state in `host` with the state that was first recorded at the same index. Fails if they differ, and
    /// returns `true` otherwise. Returns `false` without comparing if the machine keeps no entries, has stopped, or is
    /// still being rebuilt.
    pub(crate) fn compare(&mut self, host: &Host) -> Result<bool, String> {
        let is_running = host.stopped().is_none() && host.next_to_reinstate().is_none();
        let Some(live) = host.live().filter(|_| is_running) else {
            return Ok(false);
        };
        let entries = live.from(Index::ZERO);
        let parts = entries.flat_map(|it| live.parts(it.index).map(move |part| (it.index, part)));
        let (index, digests) = (host.applied_index(), (host.digest(), digest_of(parts)));
        match *self.digests.entry(index).or_insert(digests) == digests {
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

/// Returns a description of the problem if a replica on `node` lacks an entry that is live at its newest checkpoint.
pub(crate) fn describe_missing_entry(node: &Node) -> Option<String> {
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
    /// The index of the entry that stored the value.
    index: Index,
    /// The part of that entry which holds the value.
    part: u16,
    /// The session that stored the value.
    session: SessionId,
    /// When the value expires, if it has a timer.
    deadline: Option<LogTime>,
    value: Vec<u8>,
}

/// A model of a test machine that keeps entries. It computes the state from the log alone, and is never rebuilt from a
/// checkpoint.
///
/// There are three such machines (see `users::keepers`), and each maps one-byte keys to values:
///
/// * `Shelf` has a compare-and-set command.
/// * `Pallets` stores several keys with one command, each in its own part of the entry. It does not overwrite values.
/// * `Rental` removes a value when its timer fires. For some keys, it also does so when the writer's session ends.
#[derive(Debug)]
pub(crate) struct KeeperModel {
    /// The test machine that is modelled.
    keeper: Keeper,
    /// The stored values, by key.
    values: BTreeMap<u8, StoredValue>,
    /// The number of values that were removed by a timer or by the end of their session.
    ended_count: u64,
}

impl KeeperModel {
    pub(crate) fn new(keeper: Keeper) -> Self {
        Self {
            keeper,
            values: BTreeMap::new(),
            ended_count: 0,
        }
    }

    /// Fires the timers that are due at the log time `now`, but at most `TIMERS_PER_ENTRY_MAX` of them. Each timer
    /// removes its value.
    pub(crate) fn begin_entry(&mut self, now: LogTime) {
        let values = self.values.iter();
        let timers = values.filter_map(|(key, it)| Some((it.deadline?, it.index, *key)));
        let mut due: Vec<_> = timers.filter(|it| it.0 <= now).collect();
        due.sort_unstable();
        for (_, (.., key)) in (0..TIMERS_PER_ENTRY_MAX).zip(due) {
            self.values.remove(&key);
            self.ended_count += 1;
        }
    }

    /// Called when a session ends. `Rental` then removes the session's values whose keys satisfy `ends_with_session`.
    pub(crate) fn on_ended(&mut self, session: SessionId) {
        if self.keeper == Keeper::Rental {
            let is_removed =
                |key: &u8, it: &mut StoredValue| ends_with_session(*key) && it.session == session;
            self.ended_count += self.values.extract_if(.., is_removed).count() as u64;
        }
    }

    /// Applies a command to the model, and returns the encoded output that the real machine must have returned.
    ///
    /// Operation 1 is a put, 2 is a delete, and 3 is a compare-and-set. Each byte of the command's `key` is a separate
    /// key. The version of a value is the index of the entry that stored it, and version 0 means that the key has no
    /// value.
    pub(crate) fn on_command(
        &mut self,
        (index, now, session): (Index, LogTime, SessionId),
        operation: u16,
        bytes: &[u8],
    ) -> Result<Vec<u8>, postcard::Error> {
        let (values, value, expected) = match operation {
            1 => postcard::from_bytes(bytes).map(|Put { key, value }| (key, Some(value), None))?,
            2 => postcard::from_bytes(bytes).map(|Delete { key }| (key, None, None))?,
            _ => {
                let set: CompareAndSet<'_> = postcard::from_bytes(bytes)?;
                (set.key, Some(set.value), Some(set.expected.unwrap_or(0)))
            }
        };
        let mut version = 0;
        for (part, &key) in (0..).zip(values) {
            version = self.values.get(&key).map_or(0, |it| it.index.number());
            let Some(value) = value else {
                self.values.remove(&key);
                continue;
            };
            let expected = expected.or((self.keeper == Keeper::Pallets).then_some(0));
            if expected.is_none_or(|it| it == version) {
                let deadline = now.plus_ns(lease_ms(key) * 1_000_000);
                let stored = StoredValue {
                    index,
                    part,
                    session,
                    deadline: (self.keeper == Keeper::Rental).then_some(deadline),
                    value: value.to_vec(),
                };
                self.values.insert(key, stored);
            }
        }
        postcard::to_allocvec(&match self.keeper {
            Keeper::Shelf => version,
            Keeper::Pallets => self.values.len() as u64,
            Keeper::Rental => self.ended_count,
        })
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Found<'_>> {
        self.values.get(key.first()?).map(|it| Found {
            version: it.index.number(),
            value: &it.value,
        })
    }

    /// Compares the parts that are live in the model after the entry at `index` with those that the replicas kept at
    /// that index. Succeeds if no replica was seen at that index.
    pub(crate) fn check_live_parts(&self, index: Index, states: &KeptStates) -> Result<(), String> {
        let Some((_, kept)) = states.digests.get(&index) else {
            return Ok(());
        };
        let mut parts: Vec<_> = self.values.values().map(|it| (it.index, it.part)).collect();
        parts.sort_unstable();
        match digest_of(parts.iter().copied()) == *kept {
            true => Ok(()),
            false => Err(format!(
                "at index {index} the replicas do not keep what the model content: {parts:?}"
            )),
        }
    }
}
