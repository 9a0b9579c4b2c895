//! Lets a state machine free space during a *shortage*, when its leader refuses commands for lack of disk space or
//! memory.
//!
//! Freeing space takes log entries too, so a full group could stay full. To prevent that, the leader appends two kinds
//! of entries on its own:
//!
//! * The machine's *cleanup* command, if the machine supplies one. A leader's cleanups are at least two seconds apart.
//!   They begin after three seconds of shortage, or at once if memory is very low.
//! * *Tick entries*, which are empty and let the machine's timers fire. Machines use timers to finish a large deletion.
//!
//! Timers could keep firing and fill the log, so the tick entries for timers are rationed during a shortage. Each
//! cleanup refills the ration. A client's deletion can grant a first ration, but does not refill it. `CleanupBudget`
//! has the details.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Groups, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::EntryKind;

/// Appends a cleanup command in each group that this shard leads, if the group lacks space and a cleanup is due. Called
/// periodically.
pub(crate) fn clean_up_full_groups<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    let may_lack_space = context.log.space_level() > SpaceLevel::Free
        || context.memory.may_refuse_commands()
        || context.peers.is_any_full();
    if may_lack_space {
        groups
            .values_mut()
            .for_each(|group| clean_up(group, context));
    }
}

/// Appends the machine's cleanup command if this replica is the leader, has a shortage, and a cleanup is due. The log
/// must still have space for the entry.
fn clean_up<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    let may_append =
        group.may_append_housekeeping() && context.log.space_level() < SpaceLevel::Hard;
    let Some(mut leader) = group
        .as_leader()
        .filter(|it| !it.has_space_for_commands(context))
    else {
        return;
    };
    let now_tick = context.alarms.tick();
    if leader
        .state
        .cleanup_budget
        .on_shortage(now_tick, context.memory.is_tight())
        && may_append
        && let Some(payload) = leader.machine.host.cleanup()
        && leader.admit_entry(context, payload.len()).is_ok()
        && leader
            .append(context, EntryKind::CommandPlain, &payload)
            .is_ok()
    {
        leader
            .state
            .cleanup_budget
            .on_cleanup(now_tick, context.log.segment_bytes());
    }
}

impl Leader<'_> {
    /// Returns whether a tick entry may be appended for a timer that is due. During a shortage, the entry is deducted
    /// from the ration. No entry is allowed once the log is nearly full (`SpaceLevel::Hard`).
    pub(super) fn try_take_tick_entry<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
    ) -> bool {
        let has_space = self.has_space_for_commands(context);
        context.log.space_level() < SpaceLevel::Hard
            && self.state.cleanup_budget.take_timer_entry(has_space)
    }
}
