//! Lets an operator give up *kept entries* that no member has any more. Kept entries are log entries that a state
//! machine keeps as part of its state, so the machines cannot be restored without them.
//!
//! A machine that continues without these entries differs from every other copy. So this is done as a *forced
//! recovery*, in which the group continues from a single replica:
//!
//! 1. The other replicas stop voting, and the chosen replica becomes the only voter.
//! 2. That replica rebuilds its machine without the lost entries, and writes a checkpoint.
//! 3. New replicas get their state from it.
//!
//! Unlike in other forced recoveries, the group usually still has a leader, because a replica whose machine has stopped
//! leads if no other can. Such a leader answers no queries, so its lease need not be waited for.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::Index;
use margay_wire::admin::RecoverStep;

impl Group {
    /// Returns whether this replica may take `step` in a recovery that gives up `entry`. It may not in these cases:
    ///
    /// * This replica still has the entry, or a running machine that has applied it.
    /// * This replica is the leader, and a responsive member with a running machine has replicated the log up to the
    ///   entry.
    /// * The step is `TakeOver`, and this replica has not yet asked all members for the entry without success.
    pub(crate) fn may_give_up_entry<S: Environment>(
        &self,
        context: &ShardContext<S>,
        entry: Index,
        step: RecoverStep,
    ) -> bool {
        let runs = |member: MemberProgress| {
            let is_heard = member.sticky_ticks.is_some()
                && u64::from(member.silent.number()) < context.timing.election_ticks();
            is_heard && member.applies && member.match_index >= entry
        };
        let is_lost = || self.is_rebuilding() && self.lost_entries(context.now_ns).contains(&entry);
        !self.has_entry_or_effect(context, entry)
            && !self.replica.progress().any(runs)
            && (!matches!(step, RecoverStep::TakeOver { .. }) || is_lost())
    }

    /// Makes the machine continue without `entry` and all other lost entries. Returns `true` once the caller need not
    /// wait any longer: either a restart would no longer need the entry, or the machine has stopped for another reason.
    pub(crate) fn continue_without_entry<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        entry: Index,
    ) -> bool {
        if self.kept.live_at_checkpoint().get(entry).is_none() {
            return context.log.checkpoint_covered(self.id()) >= self.checkpoints.index();
        }
        self.give_up_lost_entries(context);
        !self.is_rebuilding() && self.machine.has_stopped()
    }
}
