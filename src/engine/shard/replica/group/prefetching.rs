//! Prefetches the memory of groups into the CPU cache, on a shard that has more groups than the cache can hold.
//!
//! Handling an input for an uncached group causes about ten cache misses, one after the other. If these cache lines are
//! requested together, they arrive in the time of one or two misses. When the shard knows which groups come next, it
//! prefetches them while it serves the current group.
//!
//! `prefetch` loads a value from its start, up to a size limit. `prefetch_ends` loads only the cache lines of a value's
//! first and last byte.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_machine::Host;
use margay_machine::shared::{prefetch, prefetch_ends};
use margay_types::GroupId;

/// A shard prefetches only if it has at least this many groups. Fewer groups stay in the cache, so prefetching would
/// only cost instructions.
const PREFETCH_GROUPS_MIN: usize = 128;

impl Group {
    /// Prefetches the parts of the group that every input to the Raft core needs.
    fn prefetch_for_core(&self) {
        prefetch(self);
        prefetch_ends(&self.listeners);
        prefetch_ends(&self.tail);
    }
}

impl Groups {
    /// Prefetches what a group needs for `Group::step`, when it handles a message from a member or a completed write.
    #[inline]
    pub(crate) fn prefetch_for_step(&self, id: GroupId) {
        if let Some(group) = self.group_to_prefetch(id) {
            group.prefetch_for_core();
        }
    }

    /// Prefetches what a group needs to handle entries from its leader.
    #[inline]
    pub(crate) fn prefetch_for_append<S: Environment>(
        &self,
        context: &ShardContext<S>,
        id: GroupId,
    ) {
        if let Some(group) = self.group_to_prefetch(id) {
            group.prefetch_for_core();
            prefetch_log(context, id, group);
        }
    }

    /// Prefetches what a group needs to handle a command from a client.
    #[inline]
    pub(crate) fn prefetch_for_command<S: Environment>(
        &self,
        context: &ShardContext<S>,
        id: GroupId,
    ) {
        if let Some(group) = self.group_to_prefetch(id) {
            group.prefetch_for_core();
            group.machine.host.prefetch(0);
            prefetch(&group.leader);
            prefetch_log(context, id, group);
        }
    }

    /// Prefetches what the groups in `ids` need to apply entries.
    #[inline]
    pub(crate) fn prefetch_for_apply<S: Environment>(
        &self,
        context: &ShardContext<S>,
        ids: &[GroupId],
    ) {
        if self.len() < PREFETCH_GROUPS_MIN {
            return;
        }
        let groups = || ids.iter().filter_map(|id| Some((*id, self.get(id)?)));
        for (id, group) in groups() {
            prefetch_ends(&group.reads);
            prefetch_ends(&group.sessions_due_ns);
            prefetch_log(context, id, group);
        }
        // Each step follows pointers that the previous step has fetched. So run a step for all groups before the next.
        for step in 0..Host::PREFETCH_STEPS {
            groups().for_each(|(_, group)| group.machine.host.prefetch(step));
        }
    }

    /// Returns the group if it is worth prefetching, because it is probably not in the CPU cache. Returns `None` if it
    /// does not exist or the shard has too few groups.
    #[inline]
    fn group_to_prefetch(&self, id: GroupId) -> Option<&Group> {
        if self.len() < PREFETCH_GROUPS_MIN {
            return None;
        }
        self.get(&id).map(|group| &**group)
    }
}

/// Prefetches what a group needs to access its log. `id` is a separate parameter, because reading it from `group` would
/// wait for a cache miss.
fn prefetch_log<S: Environment>(context: &ShardContext<S>, id: GroupId, group: &Group) {
    prefetch_ends(&group.machine.triggers);
    if let Some(log_state) = context.log.prefetch_target(id) {
        prefetch(log_state);
    }
}
