//! Transactions: which way one takes, whether it may, and its changes.

use super::bounds::{KEY_BYTES_MAX, KEYS_AT_ONCE_MAX, STEPS_MAX};
use super::commands::{Committed, Compare, Field, Put, Refused, Relation, Step, Txn};
use super::keys::{Keys, Position};
use super::machine::Kv;
use super::past::Version;
use super::versions::version_bytes;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::cmp::Ordering;

/// A step that is taken, and whether it is an `If` that held.
pub(super) type Taken<'t, 'a> = (&'t Step<'a>, bool);

/// What the steps so far need.
#[derive(Default)]
struct Needs {
    keys: usize,
    bytes: u64,
    attachments: usize,
}

impl Needs {
    const fn count_key(&mut self) -> Result<(), Refused> {
        self.keys += 1;
        match self.keys > KEYS_AT_ONCE_MAX {
            true => Err(Refused::TooLarge),
            false => Ok(()),
        }
    }
}

impl Kv {
    /// Checks a transaction against the state before it, and returns the steps that it takes.
    pub(super) fn plan<'t, 'a>(&self, txn: &'t Txn<'a>) -> Result<Vec<Taken<'t, 'a>>, Refused> {
        if txn.steps.len() > STEPS_MAX {
            return Err(Refused::TooLarge);
        }
        let (mut taken, mut needs, mut next) = (Vec::new(), Needs::default(), 0_usize);
        // The second branches that lie ahead and are not taken, the nearest last.
        let mut skipped: Vec<(usize, usize)> = Vec::new();
        while let Some(step) = txn.steps.get(next) {
            if let Some((_, end)) = skipped.pop_if(|(start, _)| *start <= next) {
                next = next.max(end);
                continue;
            }
            next += 1;
            let mut has_held = false;
            match step {
                Step::Put(put) => self.check_put(put, &taken, &mut needs)?,
                Step::Delete(keys) => {
                    let mut living = self.state.versions.living(*keys, &[]);
                    living.try_for_each(|_| needs.count_key())?;
                }
                Step::Read(0) => {}
                Step::Read(revision) => self.state.history.check_revision(*revision)?,
                Step::If {
                    compares,
                    then_steps,
                    else_steps,
                } => {
                    has_held = self.all_hold(compares, &mut needs)?;
                    let second = next.saturating_add(*then_steps as usize);
                    match has_held {
                        true => skipped.push((second, second.saturating_add(*else_steps as usize))),
                        false => next = second,
                    }
                }
            }
            taken.push((step, has_held));
        }
        self.check_room(needs.bytes)?;
        Ok(taken)
    }

    /// Makes the changes of a transaction. The caller announces the revision.
    pub(super) fn transact(&mut self, txn: &Txn<'_>) -> Result<Committed, Refused> {
        let taken = self.plan(txn)?;
        let mut next = Position::after(self.state.history.revision());
        let mut steps = Vec::with_capacity(taken.len());
        for (step, has_held) in taken {
            let first = next.change;
            match step {
                Step::Put(put) => self.put(put, &mut next),
                Step::Delete(keys) => self.delete(*keys, &mut next),
                Step::Read(_) | Step::If { .. } => {}
            }
            steps.push(next.change - first + u32::from(has_held));
        }
        if next.change > 0 {
            self.state.history.advance();
        }
        Ok(Committed {
            revision: self.state.history.revision(),
            changes: next.change,
            steps,
        })
    }

    /// Deletes the keys of a lease in one revision, and the lease. Returns the number of keys.
    pub(super) fn end_lease(&mut self, id: i64) -> usize {
        let keys: Vec<SharedBytes> = self.state.leases.keys(id, &[]).cloned().collect();
        self.delete_each(&keys, &mut Position::after(self.state.history.revision()));
        self.state.leases.remove(id);
        if !keys.is_empty() {
            self.state.history.advance();
        }
        keys.len()
    }

    fn all_hold(&self, compares: &[Compare<'_>], needs: &mut Needs) -> Result<bool, Refused> {
        for compare in compares {
            let mut living = self.state.versions.living(compare.keys, &[]).peekable();
            if living.peek().is_none() {
                needs.count_key()?;
                if !holds(compare, None) {
                    return Ok(false);
                }
            }
            for (_, version) in living {
                needs.count_key()?;
                if !holds(compare, Some(version)) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn check_put(
        &self,
        put: &Put<'_>,
        earlier: &[Taken<'_, '_>],
        needs: &mut Needs,
    ) -> Result<(), Refused> {
        if put.key.len() > KEY_BYTES_MAX {
            return Err(Refused::TooLarge);
        }
        let old = || self.state.versions.get(put.key);
        if let Some(lease) = put.lease.filter(|it| *it != 0) {
            let key_count = self.state.leases.key_count(lease).ok_or(Refused::NoLease)?;
            if old().is_none_or(|old| old.lease != lease) {
                needs.attachments += 1;
                if key_count + needs.attachments > KEYS_AT_ONCE_MAX {
                    return Err(Refused::TooLarge);
                }
            }
        }
        let value = match (put.value, put.lease) {
            (Some(value), Some(_)) => value,
            (value, _) => {
                let kept = old().and_then(|old| value_after(earlier, put.key, old.value()));
                value.unwrap_or(kept.ok_or(Refused::NoKey)?)
            }
        };
        needs.bytes += version_bytes(put.key.len(), value.len());
        Ok(())
    }

    fn put(&mut self, put: &Put<'_>, next: &mut Position) {
        let key = SharedBytes::from(put.key);
        let (from, to) = self.state.versions.put(&key, put.value, put.lease, *next);
        self.state.leases.attach(&key, from, to);
        next.change += 1;
    }

    fn delete(&mut self, keys: Keys<'_>, next: &mut Position) {
        let living = self.state.versions.living(keys, &[]);
        let keys: Vec<SharedBytes> = living.map(|(key, _)| key.clone()).collect();
        self.delete_each(&keys, next);
    }

    fn delete_each(&mut self, keys: &[SharedBytes], next: &mut Position) {
        for key in keys {
            let lease = self.state.versions.delete(key, *next);
            self.state.leases.attach(key, lease, 0);
            next.change += 1;
        }
    }
}

/// What these steps make of a key's value; `None` if they leave the key deleted.
fn value_after<'a>(steps: &[Taken<'_, 'a>], key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let last = steps.iter().rev().find_map(|(step, _)| match step {
        Step::Put(put) if put.key == key => put.value.map(Some),
        Step::Delete(keys) => keys.contains(key).then_some(None),
        Step::Put(_) | Step::Read(_) | Step::If { .. } => None,
    });
    last.unwrap_or(Some(value))
}

fn holds(compare: &Compare<'_>, version: Option<&Version>) -> bool {
    let number = |field: fn(&Version) -> u64, given: i64| {
        i128::from(version.map_or(0, field)).cmp(&i128::from(given))
    };
    let order = match (compare.field, version) {
        (Field::Version(given), _) => number(|it| it.number, given),
        (Field::Created(given), _) => number(|it| it.created, given),
        (Field::Modified(given), _) => number(|it| it.revision, given),
        (Field::Lease(given), _) => version.map_or(0, |it| it.lease).cmp(&given),
        (Field::Value(given), Some(version)) => version.value().cmp(given),
        (Field::Value(_), None) => return false,
    };
    match compare.relation {
        Relation::Equal => order == Ordering::Equal,
        Relation::Greater => order == Ordering::Greater,
        Relation::Less => order == Ordering::Less,
        Relation::NotEqual => order != Ordering::Equal,
    }
}
