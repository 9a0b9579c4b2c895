//! Forced recovery: an operator lets a group that has lost its quorum continue with a single replica.
//!
//! This breaks Raft's rule that a quorum decides, and can lose committed entries. So each group has a *history*: the
//! list of its forced recoveries. A replica that missed a recovery compares histories, and thus learns that it is
//! outdated.
//!
//! | module | job |
//! | --- | --- |
//! | `survivors` | describes each surviving replica, so that the operator can choose the one to keep |
//! | `take_over` | makes the other replicas stop voting, and makes the chosen replica the only voter |
//! | `histories` | afterwards, decides whether a replica of another history is replaced or retained |
//!
//! A shard keeps its recovery state in [`TakeOvers`] and [`OtherHistories`]. `control::recovery` has the parts that
//! concern the whole node.
//!
//! Invariants:
//!
//! * Two replicas exchange Raft messages only if they have the same history.
//! * A replica with entries that the new history lacks is retained until an operator drops it.
//! * The code here neither creates nor deletes replicas. It leaves that to the shard, by returning a [`StepOutcome`] or
//!   a [`Succession`].

pub(crate) mod histories;
pub(crate) mod survivors;
mod take_over;

use crate::shard::parts::Environment;
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};

pub(crate) use histories::{OtherHistories, Succession};
pub(crate) use survivors::survivor_of_damaged;
pub(crate) use take_over::{StepOutcome, TakeOvers};

/// Borrows a shard's context and its replicas, both intact and damaged. A recovery may concern either kind.
pub(crate) struct Replicas<'a, S: Environment> {
    groups: &'a mut Groups,
    context: &'a mut ShardContext<S>,
    repairs: &'a mut Repairs,
}

impl<'a, S: Environment> Replicas<'a, S> {
    pub(crate) fn new(
        groups: &'a mut Groups,
        context: &'a mut ShardContext<S>,
        repairs: &'a mut Repairs,
    ) -> Self {
        Self {
            groups,
            context,
            repairs,
        }
    }
}
