//! Raises groups that an old release has left to `Rules::FLOOR`, the oldest version under which a group serves.
//!
//! A data directory cannot be converted offline: replicas stop with different log tails, and do not know which entries
//! are committed. So each group raises itself through its own log, with the `Settings` entry that an upgrade would
//! append. All earlier entries apply under their old rules, on every replica and at every replay.
//!
//! Until its machine has applied that entry, the leader serves no command and appends nothing for sessions or timers.
//! The rest of the shard can therefore assume the floor for whatever it proposes. Replication, checkpoints, repair and
//! forced recovery do not wait, so they also work for a group that has no quorum, or whose machine has stopped.
//!
//! Such groups keep appearing, for example when a node of the last release restores an old backup. The version of a
//! user's machine is never raised here, because the nodes may run different binaries.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::{Group, ShardContext, Task};
use margay_raft::EntryKind;
use margay_types::{GroupId, Rules};

/// The task with which a leader raises its group to the floor.
pub(crate) struct Floor;

impl Task for Floor {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.is_below_floor() && group.is_leading()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        if !group.is_below_floor() || !group.is_housekeeping_applied() {
            return;
        }
        let host = &group.machine.host;
        // The version of group 0's machine is the same number as the rules.
        let version = match group.id() {
            GroupId::SYSTEM => u32::from(Rules::FLOOR.number()),
            _ => host.machine().1,
        };
        // The entry may use the reserve of the leader's log, because nothing can be deleted before it.
        if let Some(settings) = host.raised_settings(Rules::FLOOR, version)
            && let Some(mut leader) = group.as_leader()
            && leader.admit_with_reserve(context, settings.len()).is_ok()
        {
            leader.append_admitted_housekeeping(context, EntryKind::Settings, &settings);
        }
    }
}

impl Group {
    /// Returns whether the machine runs under older rules than the floor. A group that is being restored does not
    /// count, because it must be opened first.
    #[inline]
    pub(crate) fn is_below_floor(&self) -> bool {
        let host = &self.machine.host;
        host.rules() < Rules::FLOOR && self.machine.state.is_running() && !host.is_closed()
    }
}

/// Returns a health notice if `group` leads, and serves nobody because it is below the floor. A leader that still
/// replays old entries does not count.
pub(crate) fn notice(group: &Group) -> Option<Notice> {
    (group.is_below_floor() && group.has_applied_own_term()).then(|| Notice {
        code: Code::GroupUpgrading,
        group: Some(group.id()),
        text: format!(
            "it serves again once its rules {} are raised to {}",
            group.machine.host.rules(),
            Rules::FLOOR
        ),
    })
}
