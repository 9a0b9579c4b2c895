//! Keeps checkpoints within their allowances, so that one slows only its own group.

use crate::limits::MemoryUse;
use crate::shard::capacity::memory_allowance::{CheckpointPace, MemoryAllowance};
use crate::shard::replica::Groups;
use margay_types::GroupId;
use std::collections::BTreeMap;

/// The checkpoints that a shard is writing.
#[derive(Debug, Default)]
pub(super) struct CheckpointAllowances {
    is_any_slowed: bool,
    writing: BTreeMap<GroupId, (MemoryAllowance, CheckpointPace)>,
}

impl CheckpointAllowances {
    pub(super) fn begin(&mut self, group: GroupId, usage: MemoryUse) {
        let allowance = MemoryAllowance::new(usage);
        self.writing
            .entry(group)
            .or_insert((allowance, CheckpointPace::Usual))
            .0 = allowance;
    }

    pub(super) fn pace(&self, group: GroupId) -> CheckpointPace {
        self.writing
            .get(&group)
            .map_or(CheckpointPace::Usual, |it| it.1)
    }

    #[inline]
    pub(super) fn is_slowed(&self, group: GroupId) -> bool {
        self.is_any_slowed && self.pace(group) == CheckpointPace::Slowed
    }

    pub(super) fn take(&mut self, group: GroupId, payload_bytes: usize, now_ns: u64) -> bool {
        self.writing
            .get_mut(&group)
            .is_none_or(|it| it.0.take(payload_bytes as u64, now_ns))
    }

    /// Returns the groups that are slowed now, or no longer.
    pub(super) fn on_tick(&mut self, groups: &Groups, used_bytes: u64) -> Vec<GroupId> {
        let mut changed = Vec::new();
        self.writing.retain(|id, (allowance, pace)| {
            let group = groups.get(id).filter(|it| it.is_writing_checkpoint());
            let now = group.map_or(CheckpointPace::Usual, |it| {
                allowance.pace(used_bytes, it.memory_bytes())
            });
            // It stays slowed to the end, so that it does not waver at the bound.
            let now = if group.is_some() { now.max(*pace) } else { now };
            if (std::mem::replace(pace, now) == CheckpointPace::Slowed)
                != (now == CheckpointPace::Slowed)
            {
                changed.push(*id);
            }
            group.is_some()
        });
        self.is_any_slowed = self
            .writing
            .values()
            .any(|it| it.1 == CheckpointPace::Slowed);
        changed
    }
}
