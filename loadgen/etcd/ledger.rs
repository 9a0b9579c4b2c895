//! Records the revisions that one etcd store has reported, and checks new responses against them.
//!
//! A *write* here is a put, alone or in a transaction. The option `--check` enforces these rules:
//!
//! * Each write gets a unique revision. That revision is higher than those of all writes that were acknowledged before
//!   it was sent.
//! * A read returns a value that was written to its key. If a write to the key was acknowledged before the read was
//!   sent, the value is at least as new as that write.
//! * At most one transaction replaces a given version of a key.
//! * A watcher receives rising revisions (checked in the module `jobs`).
//! * The watchers together receive one event per put and watcher. The module `round` checks only the total.
//! * At the end, each key has the value of its last write, or is gone if it was written with a lease. If a write to a
//!   key has failed, the key may also have a newer value, and a leased key may still exist.

use super::keys::decode_value_header;
use super::messages::KeyValue;
use crate::plan::etcd::{Etcd, Op};
use std::collections::BTreeMap;

/// The result of a check. The error describes what is wrong with the response.
pub(super) type CheckResult = Result<(), String>;

/// The newest known version of a key.
#[derive(Clone, Copy, Debug, Default)]
struct Version {
    revision: u64,
    /// The time at which the put of this version began. The put also stored this time in the value, so it identifies
    /// the value.
    began_ns: u64,
    /// Whether a write to the key, or the renewal or revocation of its lease, has failed. Such a call may or may not
    /// have been applied, so the key's final state is uncertain.
    has_failed_write: bool,
}

/// A set of revisions. They are mostly consecutive, so the set maps `revision / 64` to a bitmap of 64 revisions.
#[derive(Debug, Default)]
struct Revisions(BTreeMap<u64, u64>);

impl Revisions {
    /// Adds a revision, and returns whether it was not in the set before.
    fn insert(&mut self, revision: u64) -> bool {
        let (word, bit) = (
            self.0.entry(revision / 64).or_default(),
            1 << (revision % 64),
        );
        std::mem::replace(word, *word | bit) & bit == 0
    }
}

/// What is known about the store: the newest version of each key, indexed by key number, and the revisions seen so far.
#[derive(Debug)]
pub(super) struct Ledger {
    keys: Vec<Version>,
    /// Whether the keys are written with leases, and must therefore be gone at the end.
    are_leased: bool,
    newest: u64,
    written_revisions: Revisions,
    replaced_revisions: Revisions,
    checked_count: u64,
}

impl Ledger {
    pub(super) fn new(options: &Etcd) -> Self {
        Self::of(options.keys, options.op == Op::Lease)
    }

    fn of(key_count: u32, are_leased: bool) -> Self {
        Self {
            keys: vec![Version::default(); key_count as usize],
            are_leased,
            newest: 0,
            written_revisions: Revisions::default(),
            replaced_revisions: Revisions::default(),
            checked_count: 0,
        }
    }

    /// Returns the highest revision of any acknowledged write.
    pub(super) const fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) fn revision_of(&self, key: u32) -> u64 {
        self.keys[key as usize].revision
    }

    pub(super) const fn checked_count(&self) -> u64 {
        self.checked_count
    }

    pub(super) fn written_keys(&self) -> Vec<u32> {
        let all = (0..).zip(&self.keys);
        all.filter(|(_, it)| it.revision > 0)
            .map(|(key, _)| key)
            .collect()
    }

    /// Stores a version of `key` if it is newer than the known one, and counts the response as checked.
    fn record_version(&mut self, key: u32, revision: u64, began_ns: u64) {
        let known = &mut self.keys[key as usize];
        if revision > known.revision {
            (known.revision, known.began_ns) = (revision, began_ns);
        }
        self.checked_count += 1;
    }

    /// Records and checks an acknowledged write. `floor` is the value of [`Self::newest`] at the time when the write
    /// was sent.
    pub(super) fn on_write(
        &mut self,
        (key, began_ns): (u32, u64),
        floor: u64,
        revision: u64,
    ) -> CheckResult {
        self.record_version(key, revision, began_ns);
        self.newest = self.newest.max(revision);
        if revision <= floor {
            return Err(format!(
                "a write got revision {revision}, after {floor} was acknowledged"
            ));
        }
        self.written_revisions
            .insert(revision)
            .ok_or_else(|| format!("two writes got revision {revision}"))
    }

    pub(super) fn on_failed_write(&mut self, key: u32) {
        self.keys[key as usize].has_failed_write = true;
    }

    /// Records that a transaction has replaced the version with this revision. Fails if another transaction has
    /// replaced the same version.
    pub(super) fn on_replaced(&mut self, revision: u64) -> CheckResult {
        self.replaced_revisions
            .insert(revision)
            .ok_or_else(|| format!("two transactions replaced revision {revision}"))
    }

    /// Checks the response to a read. `floor` is the lowest revision that the key may have.
    pub(super) fn on_read(&mut self, key: u32, floor: u64, pair: Option<&KeyValue>) -> CheckResult {
        let found = pair.and_then(|it| Some((it.mod_revision, decode_value_header(&it.value)?)));
        let Some((revision, (_, began_ns))) = found.filter(|(_, (value_key, _))| *value_key == key)
        else {
            return Err(format!("key {key} is missing, or has the value of another"));
        };
        self.record_version(key, revision, began_ns);
        (revision >= floor).ok_or_else(|| {
            format!("a read got revision {revision} of key {key}, after {floor} was acknowledged")
        })
    }

    /// Checks the final read of a key, after all writes have ended.
    pub(super) fn on_read_back(&mut self, key: u32, pair: Option<&KeyValue>) -> CheckResult {
        let known = self.keys[key as usize];
        let found = pair.map(|it| (it.mod_revision, decode_value_header(&it.value)));
        let expected = (!self.are_leased).then_some((known.revision, Some((key, known.began_ns))));
        match (known.has_failed_write, self.are_leased) {
            (true, true) => Ok(()),
            (true, false) => self.on_read(key, known.revision, pair),
            (false, _) if found == expected => Ok(()),
            (false, true) => Err(format!("key {key} has outlived its lease")),
            (false, false) => Err(format!(
                "key {key} does not have its last write, of revision {}",
                known.revision
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: u32, began_ns: u64, mod_revision: u64) -> KeyValue {
        KeyValue {
            mod_revision,
            value: [&key.to_le_bytes()[..], &began_ns.to_le_bytes()].concat(),
        }
    }

    #[test]
    fn each_violation_is_reported_with_its_cause() {
        let mut ledger = Ledger::of(2, false);
        assert_eq!(
            (ledger.on_write((0, 7), 0, 6), ledger.on_write((0, 8), 0, 5)),
            (Ok(()), Ok(()))
        );
        assert_eq!(
            (
                ledger.on_replaced(5),
                ledger.on_read_back(0, Some(&pair(0, 7, 6)))
            ),
            (Ok(()), Ok(()))
        );
        for (result, cause) in [
            (ledger.on_write((1, 9), 0, 5), "two writes"),
            (ledger.on_write((1, 9), 6, 4), "after 6"),
            (ledger.on_replaced(5), "two transactions"),
            (
                ledger.on_read(0, 6, Some(&pair(0, 8, 5))),
                "revision 5 of key 0",
            ),
            (ledger.on_read(0, 6, Some(&pair(1, 7, 6))), "of another"),
            (ledger.on_read(0, 6, None), "missing"),
            (ledger.on_read_back(0, Some(&pair(0, 8, 6))), "last write"),
            (
                Ledger::of(1, true).on_read_back(0, Some(&pair(0, 8, 6))),
                "outlived",
            ),
        ] {
            assert!(
                result.as_ref().is_err_and(|it| it.contains(cause)),
                "{result:?}"
            );
        }
    }

    #[test]
    fn a_write_that_failed_may_have_been_applied() {
        let mut ledger = Ledger::of(1, false);
        ledger.on_write((0, 7), 0, 6).unwrap();
        ledger.on_failed_write(0);
        assert!(ledger.on_read_back(0, Some(&pair(0, 5, 5))).is_err());
        assert_eq!(ledger.on_read_back(0, Some(&pair(0, 8, 9))), Ok(()));
    }
}
