//! Queues the transfers that wait for the allowance for background I/O, or for a read slot. A *transfer* sends old log
//! entries or a checkpoint from a leader to one member.
//!
//! A transfer that ends does not leave its queue, because finding it there would need a linear search. A later transfer
//! to the same member has the same identifier, and could then be queued a second time. Each of the two entries would
//! resume that transfer and queue it again, so the duplicates would never go away. The queue therefore ignores an
//! identifier that it already contains.

use margay_types::{GroupId, ReplicaNumber, Term};
use std::collections::{BTreeSet, VecDeque};

/// The data that a transfer sends. A member can receive both kinds at once, for example if its state machine has
/// stopped and its log is far behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TransferKind {
    /// Old log entries, which a catch-up sends.
    Entries,
    /// The chunks of a checkpoint, which a stream sends.
    Checkpoint,
}

/// Identifies a waiting transfer. If the group's term is no longer `term`, the transfer has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransferId {
    pub(super) group: GroupId,
    pub(super) to: ReplicaNumber,
    pub(super) term: Term,
    pub(super) kind: TransferKind,
}

/// A first-in, first-out queue that contains each transfer at most once.
#[derive(Debug, Default)]
pub(crate) struct TransferQueue {
    order: VecDeque<TransferId>,
    /// The same transfers as in `order`.
    queued: BTreeSet<TransferId>,
}

impl TransferQueue {
    /// Appends a transfer. A transfer that is already queued keeps its position.
    pub(crate) fn push(&mut self, transfer: TransferId) {
        if self.queued.insert(transfer) {
            self.order.push_back(transfer);
        }
    }

    /// Removes and returns the transfer that has waited longest.
    pub(crate) fn pop(&mut self) -> Option<TransferId> {
        let transfer = self.order.pop_front()?;
        self.queued.remove(&transfer);
        Some(transfer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Returns all transfers, beginning with the one that has waited longest.
    pub(super) fn into_transfers(self) -> impl Iterator<Item = TransferId> {
        self.order.into_iter()
    }

    /// Asserts that no transfer is queued twice.
    pub(crate) fn check_invariants(&self) {
        assert!(
            self.order.len() == self.queued.len(),
            "a queue has {} entries for {} transfers",
            self.order.len(),
            self.queued.len()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer(kind: TransferKind) -> TransferId {
        TransferId {
            group: GroupId::new(1),
            to: ReplicaNumber::new(2),
            term: Term::new(1),
            kind,
        }
    }

    #[test]
    fn a_transfer_that_is_queued_again_keeps_its_one_position() {
        let [entries, checkpoint] = [TransferKind::Entries, TransferKind::Checkpoint].map(transfer);
        let mut queue = TransferQueue::default();
        for queued in [checkpoint, entries, checkpoint] {
            queue.push(queued);
        }
        let popped = [(); 3].map(|()| queue.pop());
        assert_eq!(popped, [Some(checkpoint), Some(entries), None]);

        queue.push(checkpoint);
        assert_eq!(queue.pop(), Some(checkpoint));
    }
}
