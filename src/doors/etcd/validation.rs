//! What is wrong with a request whatever the state is. Both branches of a transaction are looked at.

use super::failure::TOO_LARGE;
use super::failure::{
    DUPLICATE_KEY, EMPTY_KEY, Failure, INVALID_SORT, LEASE_PROVIDED, NO_KEY, Result,
    TOO_MANY_OPERATIONS, VALUE_PROVIDED,
};
use super::limits::TXN_OPERATIONS_MAX;
use super::protocol::messages::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use margay_resources::kv::{Keys, STEPS_MAX};
use std::collections::BTreeSet;

/// The one request of a [`RequestOp`].
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl<'a> Operation<'a> {
    pub(super) fn of(op: &'a RequestOp) -> Result<Self> {
        let range = op.request_range.as_deref().map(Self::Range);
        let put = op.request_put.as_deref().map(Self::Put);
        let delete = op.request_delete_range.as_deref().map(Self::Delete);
        let txn = op.request_txn.as_deref().map(Self::Txn);
        range.or(put).or(delete).or(txn).ok_or(NO_KEY)
    }

    pub(super) fn check(self) -> Result<()> {
        self.check_within(TXN_OPERATIONS_MAX, &mut 0)?;
        if let Self::Txn(txn) = self {
            writes_of(&txn.success)?;
            writes_of(&txn.failure)?;
        }
        Ok(())
    }

    fn check_within(self, operations_max: usize, steps: &mut usize) -> Result<()> {
        // The machine has this limit, too. Here it bounds the search for keys that are written twice.
        *steps += 1;
        refuse(*steps > STEPS_MAX, TOO_LARGE)?;
        match self {
            Self::Range(range) => {
                refuse(range.key.is_empty(), EMPTY_KEY)?;
                let is_known =
                    (0..3).contains(&range.sort_order) && (0..5).contains(&range.sort_target);
                refuse(!is_known, INVALID_SORT)
            }
            Self::Put(put) => {
                refuse(put.key.is_empty(), EMPTY_KEY)?;
                refuse(put.ignore_value && !put.value.is_empty(), VALUE_PROVIDED)?;
                refuse(put.ignore_lease && put.lease != 0, LEASE_PROVIDED)
            }
            Self::Delete(delete) => refuse(delete.key.is_empty(), EMPTY_KEY),
            Self::Txn(txn) => {
                let count = txn
                    .compare
                    .len()
                    .max(txn.success.len())
                    .max(txn.failure.len());
                let left = operations_max
                    .checked_sub(count)
                    .ok_or(TOO_MANY_OPERATIONS)?;
                refuse(txn.compare.iter().any(|it| it.key.is_empty()), EMPTY_KEY)?;
                let mut all = txn.success.iter().chain(&txn.failure);
                all.try_for_each(|op| Self::of(op)?.check_within(left, steps))
            }
        }
    }
}

fn refuse(is_wrong: bool, failure: Failure) -> Result<()> {
    if is_wrong { Err(failure) } else { Ok(()) }
}

/// The keys that a request means by `key` and `range_end`.
pub(super) fn keys<'a>(key: &'a [u8], range_end: &'a [u8]) -> Keys<'a> {
    match range_end {
        [] => Keys::One(key),
        [0] => Keys::From(key),
        end => Keys::Between(key, end),
    }
}

/// What a branch may put and delete.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletions: Vec<Keys<'a>>,
}

impl<'a> Writes<'a> {
    fn put(&mut self, key: &'a [u8]) -> Result<()> {
        let is_deleted = self.deletions.iter().any(|keys| keys.contains(key));
        refuse(is_deleted || !self.puts.insert(key), DUPLICATE_KEY)
    }
}

/// Refuses a key that is put twice, or put and deleted. Programs may rely on what etcd lets through, so this does too:
/// a deletion without an end, and one in a nested transaction after the one that puts.
fn writes_of(branch: &[RequestOp]) -> Result<Writes<'_>> {
    let mut writes = Writes::default();
    let deletions = branch
        .iter()
        .filter_map(|op| op.request_delete_range.as_deref());
    let bounded = deletions.filter(|it| it.range_end != [0].as_slice());
    writes
        .deletions
        .extend(bounded.map(|it| keys(&it.key, &it.range_end)));
    for op in branch {
        if let Operation::Txn(txn) = Operation::of(op)? {
            let (then, otherwise) = (writes_of(&txn.success)?, writes_of(&txn.failure)?);
            then.puts
                .union(&otherwise.puts)
                .try_for_each(|key| writes.put(key))?;
            writes
                .deletions
                .extend(then.deletions.into_iter().chain(otherwise.deletions));
        }
    }
    let mut puts = branch.iter().filter_map(|op| op.request_put.as_deref());
    puts.try_for_each(|put| writes.put(&put.key))?;
    Ok(writes)
}
