//! Lets a state machine free space while its leader refuses commands for lack of disk space or memory.
//!
//! Without this, a full group could stay full, because freeing space also takes log entries. The leader appends two
//! kinds of entries on its own:
//!
//! * The machine's *cleanup* command, if the machine defines one. It is appended every two seconds once the shortage
//!   has lasted for three seconds, or without that delay if memory is very low.
//! * *Ticks*, which are empty entries that let the machine's timers fire. Machines use timers to finish a large
//!   deletion.
//!
//! Timers could also go on forever and fill the log, so ticks for timers are rationed. The leader grants a limited
//! number of ticks after each cleanup. It also grants them when it admits a client's command that needs no space, but
//! such a command does not top up an earlier grant.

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
        .on_shortage(tick, context.memory.is_tight())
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
    /// Returns whether a tick may be appended for a timer that is due. During a shortage of space, this uses up one of
    /// the rationed ticks.
    pub(super) fn take_tick_for_timer<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
    ) -> bool {
        let has_space = self.has_space_for_commands(context);
        context.log.space_level() < SpaceLevel::Hard
            && self.state.cleanup_budget.take_tick_entry(has_space)
    }
}
