//! A group has lost its quorum, and an operator lets it go on with one replica. That begins a new history of the group.
//!
//! ```text
//!   the operator's run   survivors ──> take_over ──> the group has a new history
//!   afterwards           histories: a replica meets another history, and ends or is set aside
//! ```
//!
//! The state is in [`TakeOvers`] and [`OtherHistories`]. Only the shard creates and deletes replicas, so
//! code that needs either returns a value: [`StepOutcome`], [`Succession`].
//! `control::recovery` has the part of the node.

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
