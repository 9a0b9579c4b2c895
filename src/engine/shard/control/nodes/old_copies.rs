//! Chooses between two node tables whose revisions do not tell which is right.
//!
//! An old copy of a disk may date from when its node was the whole cluster. If no member reaches it, the copy leads
//! alone, and an operator can change its table. That table may then have a higher revision than the real one. If the
//! members adopted it, they would lose their peers. If the copy kept it, the copy would refuse the members as
//! strangers, and serve its old data forever.
//!
//! Without a forced recovery, a table only gains rows, and never takes back a move or a departure. A table that breaks
//! this rule shows that one side has diverged.

use margay_types::Incarnation;
use margay_wire::admin::{NODE_ROWS_MAX, NodeRow, NodeState, NodeTable};

/// Returns whether `received`, which seems newer than `own`, comes from an old copy: it lacks the row of `this` node.
pub(super) fn is_from_old_copy(received: &NodeTable, own: &NodeTable, this: Incarnation) -> bool {
    received.revision.history == own.revision.history
        && own.row_of(this).is_some()
        && received.row_of(this).is_none()
}

/// Returns whether `this` node runs on an old copy: it is the only working member in its `own` table, which seems no
/// older than `received`, but has missed a change that `received` shows.
pub(super) fn is_on_old_copy(own: &NodeTable, received: &NodeTable, this: Incarnation) -> bool {
    let is_alone = own
        .members()
        .all(|it| it.incarnation == this || it.state == NodeState::Joining);
    let was_missed = |row: &NodeRow| match own.row_of(row.incarnation) {
        Some(known) => row.move_count > known.move_count || (row.is_gone() && !known.is_gone()),
        // A full table may have dropped the row as a tombstone.
        None => own.rows.len() < NODE_ROWS_MAX,
    };
    is_alone
        && received.revision.history == own.revision.history
        && received.row_of(this).is_some()
        && received.rows.iter().any(was_missed)
}
