//! A group has lost its quorum, and an operator lets it go on with one replica. That begins a new history of the group.
//!
//! ```text
//!   the operator's run   promises ──> survivors ──> take_over ──> the group has a new history
//!                                                   lost_entries: it gives up kept entries that nobody has
//!                                                   lost_groups:  no replica is left, so it starts empty
//!   afterwards           histories        a replica meets another history: it ends, or is set aside
//!                        lineages         replicas compare where their logs come from
//!                        system_history   group 0 was recovered: the node goes back with it
//! ```
//!
//! The state is in [`Promise`], [`TakeOvers`] and [`OtherHistories`]. Only the shard creates and deletes replicas, so
//! code that needs either returns a value: [`StepOutcome`], [`Succession`], [`SystemHistory`].

mod histories;
mod lineages;
mod lost_entries;
mod lost_groups;
mod promises;
mod survivors;
mod system_history;
mod take_over;

use crate::shard::context::ShardContext;
use crate::shard::group::Groups;
use crate::shard::links::seams::Seams;
use crate::shard::repair::Repairs;

pub(crate) use histories::{OtherHistories, Succession};
pub(crate) use lineages::on_lineage;
pub(crate) use lost_groups::{plan_restart, skip_group_numbers};
pub(crate) use promises::Promise;
pub(crate) use survivors::survivor_of_damaged;
pub(crate) use system_history::SystemHistory;
pub(crate) use take_over::{StepOutcome, TakeOvers};

/// Borrows a shard's context and its replicas, both intact and damaged. A recovery may concern either kind.
pub(crate) struct Replicas<'a, S: Seams> {
    groups: &'a mut Groups,
    context: &'a mut ShardContext<S>,
    repairs: &'a mut Repairs,
}

impl<'a, S: Seams> Replicas<'a, S> {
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
