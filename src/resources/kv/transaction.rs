//! Runs a transaction of the `kv` machine in two phases. `plan` evaluates the comparisons and validates the steps that
//! are *taken*, which are those on the chosen branches. `execute` then makes the changes.
//!
//! The steps form a flat list, in which an `If` is followed by the steps of its `then` branch and then by those of its
//! `else` branch.
//!
//! A long transaction must not block its thread, so both phases work in slices, between which the machine can pause.
//! The size of a slice is given as *fuel*: one unit is about the work for one key.

use super::accounts::require;
use super::bounds::{KEY_BYTES_MAX, KEYS_AT_ONCE_MAX, LONG_KEY_BYTES_MAX, STEPS_MAX};
use super::commands::{Committed, Compare, Field, Put, Refused, Relation, Step, Txn};
use super::keys::{Keys, Position};
use super::past_versions::Version;
use super::state::State;
use super::versions::version_bytes;
use crate::shared_bytes::SharedBytes;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;

/// The normal fuel of a slice, which lasts for a few milliseconds. A transaction with very many steps gets more. This
/// number does not affect any result.
pub(super) const SLICE_KEYS: usize = 4_096;

/// Copying this many bytes of a value takes as long as changing one key, and so costs one unit of fuel.
const VALUE_BYTES_PER_KEY: usize = 2 << 10;

/// The limits of a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The maximum number of steps, counting all branches.
    steps: usize,
    /// The maximum total number of keys that are compared or deleted. It is also the maximum number of keys that a
    /// lease may have after the transaction has attached keys to it.
    keys: usize,
    /// The maximum length of a key that is put.
    key_bytes: usize,
}

impl Bounds {
    /// The limits of a bare `Txn`, which is not wrapped in a `Transaction`.
    pub(super) const PLAIN: Self = Self {
        steps: STEPS_MAX,
        keys: KEYS_AT_ONCE_MAX,
        key_bytes: KEY_BYTES_MAX,
    };
    /// The higher limits of a [`Transaction`](super::Transaction), which may have any number of steps and keys.
    pub(super) const EXTENDED: Self = Self {
        steps: usize::MAX,
        keys: usize::MAX,
        key_bytes: LONG_KEY_BYTES_MAX,
    };
}

/// The progress of a transaction. All taken steps are validated before the first change is made, so comparisons see the
/// state from before the transaction.
#[derive(Debug)]
pub(super) struct TransactionRun {
    bounds: Bounds,
    /// The index of the next step to validate.
    next_step: usize,
    /// The start and end indexes of the `else` branches that lie ahead and must be skipped. The nearest branch is last.
    branches_to_skip: Vec<(usize, usize)>,
    /// The progress within an `If`: the index of the comparison to evaluate next, and the key at which to resume it if
    /// the fuel ran out in the middle of its range.
    compare_progress: (usize, Option<SharedBytes>),
    /// The indexes of the steps that are taken.
    taken: Vec<usize>,
    /// The result so far of each step in `taken`: the number of keys that it changed, or for an `If`, 1 if its
    /// comparisons held.
    results: Vec<u32>,
    /// For each key, the index of the last taken step that sets the key's value or deletes that single key.
    /// `value_after` fills this map on demand.
    last_writes: BTreeMap<SharedBytes, usize>,
    /// The indexes of the taken steps that delete ranges. It is filled together with `last_writes`.
    range_deletions: Vec<usize>,
    /// The number of steps of `taken` that have been entered into `last_writes` and `range_deletions`.
    indexed_steps: usize,
    /// The number of keys that have counted towards `Bounds::keys` so far.
    key_count: usize,
    /// The number of puts so far that attach a key to a lease that the key did not have before.
    attachments: usize,
    /// The space that the puts validated so far need in the store.
    needed_bytes: u64,
    /// The number of taken steps that have made all their changes.
    executed_steps: usize,
    /// The position that the next change gets in the history: the new revision, and the number of the change within it.
    position: Position,
}

impl TransactionRun {
    pub(super) fn new(txn: &Txn<'_>, bounds: Bounds, revision: u64) -> Result<Self, Refused> {
        require(txn.steps.len() <= bounds.steps, Refused::TooLarge)?;
        Ok(Self {
            bounds,
            next_step: 0,
            branches_to_skip: Vec::new(),
            compare_progress: (0, None),
            taken: Vec::new(),
            results: Vec::new(),
            last_writes: BTreeMap::new(),
            range_deletions: Vec::new(),
            indexed_steps: 0,
            key_count: 0,
            attachments: 0,
            needed_bytes: 0,
            executed_steps: 0,
            position: Position::after(revision),
        })
    }

    /// Returns the space that the transaction's puts need in the store.
    pub(super) const fn needed_bytes(&self) -> u64 {
        self.needed_bytes
    }

    /// Returns whether `execute` has finished a step or made a change.
    pub(super) const fn has_begun(&self) -> bool {
        self.executed_steps > 0 || self.position.change > 0
    }

    /// Validates steps and evaluates comparisons until `fuel` runs out. Returns whether all steps are validated.
    pub(super) fn plan(
        &mut self,
        state: &State,
        txn: &Txn<'_>,
        fuel: &mut usize,
    ) -> Result<bool, Refused> {
        while let Some(step) = txn.steps.get(self.next_step) {
            if let Some((_, end)) = self
                .branches_to_skip
                .pop_if(|(start, _)| *start <= self.next_step)
            {
                self.next_step = self.next_step.max(end);
                continue;
            }
            let (mut next_step, mut has_held) = (self.next_step + 1, false);
            match step {
                _ if *fuel == 0 => return Ok(false),
                Step::Put(put) => self.check_put(state, txn, put)?,
                // The keys of a deletion are counted only if their number is limited.
                Step::Delete(_) if self.bounds.keys == usize::MAX => {}
                Step::Delete(keys) => state
                    .versions
                    .live_in(*keys, &[])
                    .try_for_each(|_| self.count_key())?,
                Step::Read(0) => {}
                Step::Read(revision) => state.history.check_revision(*revision)?,
                Step::If {
                    compares,
                    then_steps,
                    else_steps,
                } => {
                    let Some(holds) = self.all_hold(state, compares, fuel)? else {
                        return Ok(false);
                    };
                    let else_start = next_step.saturating_add(*then_steps as usize);
                    match holds {
                        true => self
                            .branches_to_skip
                            .push((else_start, else_start.saturating_add(*else_steps as usize))),
                        false => next_step = else_start,
                    }
                    (has_held, self.compare_progress) = (holds, (0, None));
                }
            }
            self.taken.push(self.next_step);
            self.results.push(has_held.into());
            (self.next_step, *fuel) = (next_step, fuel.saturating_sub(1));
        }
        Ok(true)
    }

    /// Makes changes until `fuel` runs out. Returns whether all changes are made.
    pub(super) fn execute(&mut self, state: &mut State, txn: &Txn<'_>, fuel: &mut usize) -> bool {
        while let Some(step) = self
            .taken
            .get(self.executed_steps)
            .map(|it| &txn.steps[*it])
        {
            let first_change = self.position.change;
            let is_done = match step {
                _ if *fuel == 0 => return false,
                Step::Put(put) => {
                    let key = SharedBytes::from(put.key);
                    let (from, to) = state
                        .versions
                        .put(&key, put.value, put.lease, self.position);
                    state.leases.move_key(&key, from, to);
                    self.position.change += 1;
                    *fuel = fuel
                        .saturating_sub(1 + put.value.map_or(0, <[u8]>::len) / VALUE_BYTES_PER_KEY);
                    true
                }
                Step::Delete(keys) => {
                    let detach = |key: &SharedBytes, lease| state.leases.move_key(key, lease, 0);
                    let count =
                        state
                            .versions
                            .delete_first(*keys, *fuel, &mut self.position, detach);
                    let is_done = count < *fuel;
                    *fuel -= count.max(1);
                    is_done
                }
                Step::Read(_) | Step::If { .. } => true,
            };
            self.results[self.executed_steps] += self.position.change - first_change;
            self.executed_steps += usize::from(is_done);
        }
        true
    }

    /// Returns the output of the transaction. `revision` is the current revision of the store.
    pub(super) fn into_output(self, revision: u64) -> Committed {
        Committed {
            revision,
            changes: self.position.change,
            steps: self.results,
        }
    }

    pub(super) const fn has_changes(&self) -> bool {
        self.position.change > 0
    }

    fn count_key(&mut self) -> Result<(), Refused> {
        self.key_count += 1;
        require(self.key_count <= self.bounds.keys, Refused::TooLarge)
    }

    /// Returns whether all comparisons hold, or `None` if the fuel ran out first.
    fn all_hold(
        &mut self,
        state: &State,
        compares: &[Compare<'_>],
        fuel: &mut usize,
    ) -> Result<Option<bool>, Refused> {
        while let Some(compare) = compares.get(self.compare_progress.0) {
            let from = self.compare_progress.1.take();
            let mut live_keys = state
                .versions
                .live_in(compare.keys, from.as_ref().map_or(&[], Borrow::borrow))
                .peekable();
            if live_keys.peek().is_none() {
                self.count_key()?;
                if !holds(compare, None) {
                    return Ok(Some(false));
                }
            }
            for (key, version) in live_keys {
                if *fuel == 0 {
                    self.compare_progress.1 = Some(key.clone());
                    return Ok(None);
                }
                *fuel -= 1;
                self.count_key()?;
                if !holds(compare, Some(version)) {
                    return Ok(Some(false));
                }
            }
            self.compare_progress.0 += 1;
        }
        Ok(Some(true))
    }

    /// Validates a put, and adds the space that it needs to `needed_bytes`. A put without a value or without a lease
    /// keeps the key's current one. Its key must therefore have existed before the transaction, and earlier steps must
    /// not have left it deleted.
    fn check_put(&mut self, state: &State, txn: &Txn<'_>, put: &Put<'_>) -> Result<(), Refused> {
        require(put.key.len() <= self.bounds.key_bytes, Refused::TooLarge)?;
        let old = || state.versions.get(put.key);
        if let Some(lease) = put.lease.filter(|it| *it != 0) {
            let key_count = state.leases.key_count(lease).ok_or(Refused::NoLease)?;
            if old().is_none_or(|old| old.lease != lease) {
                self.attachments += 1;
                require(
                    key_count + self.attachments <= self.bounds.keys,
                    Refused::TooLarge,
                )?;
            }
        }
        let value = match (put.value, put.lease) {
            (Some(value), Some(_)) => value,
            (value, _) => {
                let prior_value = old().and_then(|old| self.value_after(txn, put.key, old.value()));
                value.unwrap_or(prior_value.ok_or(Refused::NoKey)?)
            }
        };
        self.needed_bytes += version_bytes(put.key.len(), value.len());
        Ok(())
    }

    /// Returns the value that `key` will have after the steps taken so far, given its current `value`. Returns `None`
    /// if those steps leave the key deleted.
    fn value_after<'a>(&mut self, txn: &Txn<'a>, key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
        for &number in &self.taken[core::mem::replace(&mut self.indexed_steps, self.taken.len())..]
        {
            match txn.steps[number] {
                Step::Put(Put {
                    key,
                    value: Some(_),
                    ..
                })
                | Step::Delete(Keys::One(key)) => {
                    self.last_writes.insert(key.into(), number);
                }
                Step::Delete(_) => self.range_deletions.push(number),
                Step::Put(_) | Step::Read(_) | Step::If { .. } => {}
            }
        }
        let deletes_key =
            |it: &&usize| matches!(txn.steps[**it], Step::Delete(keys) if keys.contains(key));
        let last_write = self
            .range_deletions
            .iter()
            .rfind(deletes_key)
            .max(self.last_writes.get(key));
        match last_write.map(|it| &txn.steps[*it]) {
            Some(Step::Put(put)) => put.value,
            Some(_) => None,
            None => Some(value),
        }
    }
}

/// Returns whether a comparison holds for one key. `version` is `None` if the key does not exist. Its numeric fields
/// then count as 0, and any comparison of its value fails.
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
