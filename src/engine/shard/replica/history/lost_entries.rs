//! Lets an operator give up *kept entries* that no member has any more. Kept entries are log entries that a state
//! machine keeps as part of its state. A machine normally cannot be restored from its checkpoint without them.
//!
//! A machine that continues without these entries differs from every other copy. So giving them up requires a *forced
//! recovery*, in which the group continues from a single replica:
//!
//! 1. The other replicas stop voting, and the chosen replica takes over as the only voter (the step `TakeOver`).
//! 2. That replica rebuilds its machine without the lost entries, and writes a checkpoint.
//! 3. New replicas get their state from it.
//!
//! Unlike in other forced recoveries, the group usually still has a leader, because a replica whose machine has stopped
//! leads if no other can. Such a leader answers no queries, so the recovery need not wait for its read lease to end.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::Index;
use margay_wire::admin::RecoverStep;

impl Group {
    /// Returns whether this replica may perform `step` of a recovery that gives up the entry with the index `entry`. It
    /// may not in these cases:
    ///
    /// * This replica still has the entry, or has a running machine that has applied it.
    /// * This replica is the leader, and some member is responsive, has a running machine, and has replicated the log
    ///   up to the entry.
    /// * The step is `TakeOver`, and the entry does not count as lost yet. It counts as lost once this replica's
    ///   requests to the other members have timed out.
    pub(crate) fn may_give_up_entry<S: Environment>(
        &self,
        context: &ShardContext<S>,
        entry: Index,
        step: RecoverStep,
    ) -> bool {
        let has_entry_effect = |member: MemberProgress| {
            // `sticky_ticks` is `None` until the member has reported it in a response to this leader.
            let is_responsive = member.sticky_ticks.is_some()
                && u64::from(member.silent.number()) < context.timing.election_ticks();
            is_responsive && member.applies && member.match_index >= entry
        };
        let is_lost = || self.is_rebuilding() && self.lost_entries(context.now_ns).contains(&entry);
        !self.has_entry_or_effect(context, entry)
            && !self.replica.progress().any(has_entry_effect)
            && (!matches!(step, RecoverStep::TakeOver { .. }) || is_lost())
    }

    /// Makes the machine continue without `entry` and all other lost entries. The caller repeats this call until it
    /// returns `true`, which happens in two cases:
    ///
    /// * A checkpoint that does not keep the entry is durable, so a restart would not need the entry.
    /// * The machine has stopped for another reason, so further calls are pointless.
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
