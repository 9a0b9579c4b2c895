//! Limits the extra memory that a checkpoint (snapshot) takes while it is written. Without a limit, one group's
//! checkpoint could fill the node's memory, and so stall the other groups.
//!
//! While a checkpoint is written, every part of the state that changes exists twice. So a checkpoint gets an
//! *allowance* of memory when it begins, unless its state is tiny or is the cluster's metadata. It also has a *pace*:
//!
//! * `Usual`: no measures are needed.
//! * `Hurried`: the checkpoint is written faster.
//! * `Slowed`: memory use has grown by more than the allowance, and the group's state is large enough to be the cause.
//!   The checkpoint is still hurried, but its *group* is slowed down. A leader rate-limits commands that grow the
//!   state, and a follower pauses applying.
//!
//! `MemoryAllowance` has the arithmetic.

use crate::limits::MemoryUse;
use crate::shard::capacity::memory_allowance::{CheckpointPace, MemoryAllowance, StateChange};
use crate::shard::replica::Groups;
use margay_types::GroupId;
use std::collections::BTreeMap;

/// The allowance and the current pace of each checkpoint that a shard is writing.
#[derive(Debug, Default)]
pub(super) struct CheckpointAllowances {
    is_any_slowed: bool,
    checkpoints: BTreeMap<GroupId, (MemoryAllowance, CheckpointPace)>,
}

impl CheckpointAllowances {
    /// Gives the group's new checkpoint an allowance. A checkpoint that has ended is forgotten only at the next tick.
    /// If the new checkpoint begins before that, it inherits the pace.
    pub(super) fn begin(&mut self, group: GroupId, usage: MemoryUse) {
        let allowance = MemoryAllowance::new(usage);
        self.checkpoints
            .entry(group)
            .or_insert((allowance, CheckpointPace::Usual))
            .0 = allowance;
    }

    pub(super) fn pace(&self, group: GroupId) -> CheckpointPace {
        self.checkpoints
            .get(&group)
            .map_or(CheckpointPace::Usual, |it| it.1)
    }

    pub(super) fn is_any_hurried(&self) -> bool {
        let mut checkpoints = self.checkpoints.values();
        checkpoints.any(|(_, pace)| *pace > CheckpointPace::Usual)
    }

    #[inline]
    pub(super) fn is_slowed(&self, group: GroupId) -> bool {
        self.is_any_slowed && self.pace(group) == CheckpointPace::Slowed
    }

    /// Charges a command to the rate limit of a slowed group. Returns whether the command may be admitted.
    pub(super) fn try_charge(&mut self, group: GroupId, change: StateChange, now_ns: u64) -> bool {
        self.checkpoints
            .get_mut(&group)
            .is_none_or(|it| it.0.try_admit(change, now_ns))
    }

    /// Updates the pace of each checkpoint, and forgets the checkpoints that have ended. Returns the groups whose pace
    /// has changed to or from `Slowed`.
    pub(super) fn on_tick(&mut self, groups: &Groups, used_bytes: u64) -> Vec<GroupId> {
        let mut changed = Vec::new();
        self.checkpoints.retain(|id, (allowance, pace)| {
            let group = groups.get(id).filter(|it| it.is_writing_checkpoint());
            let new_pace = group.map_or(CheckpointPace::Usual, |it| {
                allowance.pace(used_bytes, it.memory_bytes())
            });
            // The pace only escalates (`Usual`, `Hurried`, `Slowed`) until the checkpoint ends, so that the group does
            // not flap around the limit.
            let new_pace = if group.is_some() {
                new_pace.max(*pace)
            } else {
                new_pace
            };
            if (std::mem::replace(pace, new_pace) == CheckpointPace::Slowed)
                != (new_pace == CheckpointPace::Slowed)
            {
                changed.push(*id);
            }
            group.is_some()
        });
        self.is_any_slowed = self
            .checkpoints
            .values()
            .any(|it| it.1 == CheckpointPace::Slowed);
        changed
    }
}
