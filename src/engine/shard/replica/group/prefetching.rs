//! Fetches the memory of groups before it is used, on a shard that has more of them than its core's cache holds.
//!
//! A visit to a cold group waits for memory about ten times, one wait after the other. Asked for together, the lines
//! arrive in the time of one or two. Where the next groups are known, they are fetched while the present one is served.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_machine::Host;
use margay_machine::shared::{prefetch, prefetch_ends};
use margay_types::GroupId;

/// Fewer groups stay in the cache, and fetching them would only cost instructions.
const COLD_GROUPS_MIN: usize = 128;

impl Group {
    /// What Raft needs for any input.
    fn prefetch_replica(&self) {
        prefetch(self);
        prefetch_ends(&self.listeners);
        prefetch_ends(&self.tail);
    }
}

impl Groups {
    /// Before an answer of a member, or a completed write.
    #[inline]
    pub(crate) fn prefetch_for_step(&self, id: GroupId) {
        if let Some(group) = self.cold_group(id) {
            group.prefetch_replica();
        }
    }

    /// Before entries from the leader.
    #[inline]
    pub(crate) fn prefetch_for_append<S: Environment>(
        &self,
        context: &ShardContext<S>,
        id: GroupId,
    ) {
        if let Some(group) = self.cold_group(id) {
            group.prefetch_replica();
            prefetch_log(context, id, group);
        }
    }

    /// Before a command of a client.
    #[inline]
    pub(crate) fn prefetch_for_command<S: Environment>(
        &self,
        context: &ShardContext<S>,
        id: GroupId,
    ) {
        if let Some(group) = self.cold_group(id) {
            group.prefetch_replica();
            group.machine.host.prefetch(0);
            prefetch(&group.leader);
            prefetch_log(context, id, group);
        }
    }

    /// Before these groups apply.
    #[inline]
    pub(crate) fn prefetch_for_apply<S: Environment>(
        &self,
        context: &ShardContext<S>,
        ids: &[GroupId],
    ) {
        if self.len() < COLD_GROUPS_MIN {
            return;
        }
        let groups = || ids.iter().filter_map(|id| Some((*id, self.get(id)?)));
        for (id, group) in groups() {
            prefetch_ends(&group.reads);
            prefetch_ends(&group.sessions_due_ns);
            prefetch_log(context, id, group);
        }
        for step in 0..Host::PREFETCH_STEPS {
            groups().for_each(|(_, group)| group.machine.host.prefetch(step));
        }
    }

    #[inline]
    fn cold_group(&self, id: GroupId) -> Option<&Group> {
        if self.len() < COLD_GROUPS_MIN {
            return None;
        }
        self.get(&id).map(|group| &**group)
    }
}

/// Takes the id apart from the group, because reading it there would wait.
fn prefetch_log<S: Environment>(context: &ShardContext<S>, id: GroupId, group: &Group) {
    prefetch_ends(&group.machine.triggers);
    if let Some(memory) = context.log.prefetch_target(id) {
        prefetch(memory);
    }
}
