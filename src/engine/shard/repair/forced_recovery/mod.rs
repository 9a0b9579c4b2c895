//! Forced recovery: an operator lets a group that has lost its quorum continue with a single replica.
//!
//! This breaks Raft's rule that a quorum decides, and can lose committed entries. So each recovery is added to the
//! group's *history*, by which the replicas that were left behind recognise that they are outdated.
//!
//! | module | job |
//! | --- | --- |
//! | `survivors` | reports the remains of a replica, so that the operator can choose the one to keep |
//! | `take_over` | makes the other replicas stop voting, and the chosen replica the only voter |
//! | `histories` | afterwards, decides whether a replica of another history is replaced or retained |
//!
//! The state is in [`TakeOvers`] and [`OtherHistories`]. `control::recovery` has the parts that concern the whole node.
//!
//! Invariants:
//!
//! * Replicas exchange Raft messages only within one history.
//! * A replica with entries that the new history lacks is retained until an operator drops it.
//! * The code here creates and deletes no replicas. It returns a value that tells the shard to do so: [`StepOutcome`]
//!   or [`Succession`].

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
    pub(crate) fn of(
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
