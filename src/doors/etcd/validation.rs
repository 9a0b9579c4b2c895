//! Validates etcd's range, put, delete and transaction requests, without looking at the stored data. Both branches of a
//! transaction are checked.

use super::failure::{
    DUPLICATE_KEY, EMPTY_KEY, Failure, INVALID_SORT, LEASE_PROVIDED, NO_KEY, Result,
    TOO_MANY_OPERATIONS, VALUE_PROVIDED,
};

use super::protocol::messages::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use margay_resources::kv::Keys;
use std::collections::BTreeSet;

/// The single request that a [`RequestOp`] contains.
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl<'a> Operation<'a> {
    /// Returns the request that `op` contains. Fails if it contains none. The decoders never leave several in it.
    pub(super) fn of(op: &'a RequestOp) -> Result<Self> {
        let range = op.request_range.as_deref().map(Self::Range);
        let put = op.request_put.as_deref().map(Self::Put);
        let delete = op.request_delete_range.as_deref().map(Self::Delete);
        let txn = op.request_txn.as_deref().map(Self::Txn);
        range.or(put).or(delete).or(txn).ok_or(NO_KEY)
    }

    /// Returns whether this is a transaction whose operations, in both branches, are all ranges that pass `test`.
    pub(super) fn has_only_ranges(self, test: fn(&RangeRequest) -> bool) -> bool {
        let Self::Txn(txn) = self else {
            return false;
        };
        let mut all = txn.success.iter().chain(&txn.failure);
        all.all(|op| op.request_range.as_deref().is_some_and(test))
    }

    /// Returns whether this is a transaction whose client accepts a stale answer, because it consists of serializable
    /// ranges. etcd also counts a transaction without operations. The door does not, because such a transaction checks
    /// a lock, for example, and its client has asked for nothing stale.
    pub(super) fn is_serializable(self) -> bool {
        self.has_only_ranges(|it| it.serializable) && !self.has_only_ranges(|_| false)
    }

    /// Validates the request. In a transaction, `operations_max` limits the length of each of the three lists: the
    /// comparisons, the success branch and the failure branch.
    pub(super) fn check(self, operations_max: usize) -> Result<()> {
        self.check_fields(operations_max)?;
        if let Self::Txn(txn) = self {
            check_writes(&txn.success)?;
            check_writes(&txn.failure)?;
        }
        Ok(())
    }

    /// Validates the fields and the list lengths, but does not look for conflicting writes. The limit for a nested
    /// transaction is `operations_max` minus the length of its parent's longest list.
    ///
    /// etcd defines three sort orders and five sort targets, both numbered from 0.
    fn check_fields(self, operations_max: usize) -> Result<()> {
        match self {
            Self::Range(range) => {
                fail_if(range.key.is_empty(), EMPTY_KEY)?;
                let is_valid_sort =
                    (0..3).contains(&range.sort_order) && (0..5).contains(&range.sort_target);
                fail_if(!is_valid_sort, INVALID_SORT)
            }
            Self::Put(put) => {
                fail_if(put.key.is_empty(), EMPTY_KEY)?;
                fail_if(put.ignore_value && !put.value.is_empty(), VALUE_PROVIDED)?;
                fail_if(put.ignore_lease && put.lease != 0, LEASE_PROVIDED)
            }
            Self::Delete(delete) => fail_if(delete.key.is_empty(), EMPTY_KEY),
            Self::Txn(txn) => {
                let count = txn
                    .compare
                    .len()
                    .max(txn.success.len())
                    .max(txn.failure.len());
                let nested_max = operations_max
                    .checked_sub(count)
                    .ok_or(TOO_MANY_OPERATIONS)?;
                fail_if(txn.compare.iter().any(|it| it.key.is_empty()), EMPTY_KEY)?;
                let mut all = txn.success.iter().chain(&txn.failure);
                all.try_for_each(|op| Self::of(op)?.check_fields(nested_max))
            }
        }
    }
}

fn fail_if(is_wrong: bool, failure: Failure) -> Result<()> {
    if is_wrong { Err(failure) } else { Ok(()) }
}

/// The keys that a branch of a transaction may put or delete.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// The deletions of single keys. Each put is checked against the deletions, and a set keeps that fast in a long
    /// transaction.
    deleted_keys: BTreeSet<&'a [u8]>,
    deleted_ranges: Vec<Keys<'a>>,
}

impl<'a> Writes<'a> {
    /// Records a put. Fails if the key was already put or deleted.
    fn put(&mut self, key: &'a [u8]) -> Result<()> {
        let is_deleted = self.deleted_keys.contains(key)
            || self.deleted_ranges.iter().any(|keys| keys.contains(key));
        fail_if(is_deleted || !self.puts.insert(key), DUPLICATE_KEY)
    }
}

/// Returns the writes of a branch. Fails if a key is put twice, or is both put and deleted.
///
/// etcd overlooks a put and a deletion of the same key in two cases. Programs may rely on that, so this function
/// accepts them too:
///
/// * The key is deleted by a range that has no upper bound (`range_end` is `[0]`).
/// * The key is put in one nested transaction, and deleted in a later nested transaction.
fn check_writes(branch: &[RequestOp]) -> Result<Writes<'_>> {
    let mut writes = Writes::default();
    let deletions = branch
        .iter()
        .filter_map(|op| op.request_delete_range.as_deref());
    for deletion in deletions {
        match *deletion.range_end {
            [] => _ = writes.deleted_keys.insert(&deletion.key),
            [0] => {}
            _ => writes
                .deleted_ranges
                .push(Keys::Between(&deletion.key, &deletion.range_end)),
        }
    }
    for op in branch {
        if let Operation::Txn(txn) = Operation::of(op)? {
            let (then, otherwise) = (check_writes(&txn.success)?, check_writes(&txn.failure)?);
            then.puts
                .union(&otherwise.puts)
                .try_for_each(|key| writes.put(key))?;
            for branch in [then, otherwise] {
                writes.deleted_keys.extend(branch.deleted_keys);
                writes.deleted_ranges.extend(branch.deleted_ranges);
            }
        }
    }
    let mut puts = branch.iter().filter_map(|op| op.request_put.as_deref());
    puts.try_for_each(|put| writes.put(&put.key))?;
    Ok(writes)
}
