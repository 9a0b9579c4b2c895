//! What a leader appends by itself while it refuses commands for lack of room, so that they can go on.
//!
//! ```text
//!   a command that frees room is admitted ─────────────────────────┬──> timers get some ticks
//!   no room for three seconds ──> the machine's cleanup, every 2 s ┘
//! ```
//!
//! Machines finish a large deletion in timers. But timers could also go on for ever, so their ticks are counted.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Groups, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::EntryKind;

/// Periodic: lets the machines free room where there is none.
pub(crate) fn clean_up_full_groups<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    let may_lack_space = context.log.space_level() > SpaceLevel::Free
        || context.memory.may_block_a_group()
        || context.peers.is_any_full();
    if may_lack_space {
        groups
            .values_mut()
            .for_each(|group| clean_up(group, context));
    }
}

fn clean_up<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    let may_append = group.may_maintain() && context.log.space_level() < SpaceLevel::Hard;
    let Some(mut leader) = group
        .as_leader()
        .filter(|it| !it.has_space_for_commands(context))
    else {
        return;
    };
    let tick = context.alarms.tick();
    if leader
        .state
        .cleanup_budget
        .on_full(tick, context.memory.is_tight())
        && may_append
        && let Some(payload) = leader.machine.host.cleanup()
        && leader.admit_housekeeping(context, payload.len()).is_ok()
        && leader
            .append(context, EntryKind::CommandPlain, &payload)
            .is_ok()
    {
        leader
            .state
            .cleanup_budget
            .on_cleanup(tick, context.log.segment_bytes());
    }
}

impl Leader<'_> {
    /// Returns whether a timer that is due gets its tick.
    pub(super) fn take_tick_for_timer<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
    ) -> bool {
        let has_space = self.has_space_for_commands(context);
        context.log.space_level() < SpaceLevel::Hard
            && self.state.cleanup_budget.take_tick(has_space)
    }
}
