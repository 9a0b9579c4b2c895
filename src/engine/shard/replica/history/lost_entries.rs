//! An operator gives up kept entries that no member has.
//!
//! ```text
//!   all machines have stopped ──> the others stand aside ──> one leads alone ──> it is rebuilt without the entries
//!                                                                            ──> checkpoint ──> new replicas
//! ```
//!
//! The machine then differs from every other one, so this is a forced recovery. The group usually has a leader all the
//! same, because a stopped replica leads if no other can. Such a leader answers nothing, so no lease is in the way.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::Index;
use margay_wire::admin::RecoverStep;

impl Group {
    /// May this replica take a step by which the entry is given up? Not if it has the entry or its effect, or leads a
    /// member that may have them. The replica whose log is kept must have asked all members for the entry in vain.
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

    /// Goes on without the entry and all others that are lost. Returns whether there is nothing left to wait for: a
    /// restart would not need it, or the machine has stopped for another reason.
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
