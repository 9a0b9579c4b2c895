//! Checks whether the disk has enough free space for the next checkpoints (snapshots) of a shard's groups.
//!
//! A group's old entries can be freed only after a checkpoint, which is written while those entries are still on disk.
//! So the log may be unable to shrink once the free space is smaller than the checkpoints. If the next checkpoints are
//! larger than one segment (log file), this file acts on the ratio of the free space to their size:
//!
//! * Below 1.5, checkpoints are taken early, while they still fit.
//! * Below 1.25, the node's health report shows a warning, and no checkpoints are taken to defragment memory.
//!
//! If the setting `log.reserve_checkpoints` is on, the log also sets aside space for the checkpoints, plus a margin. It
//! refuses ordinary commands rather than use that space for them.

use crate::codes::Code;
use crate::limits::HEADROOM_POLL_TICKS;
use crate::shard::capacity::disk;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::{Disk, Log, SpaceLevel};
use margay_types::{GroupId, Index};
use margay_wire::admin::HealthReason;

/// The space that the next checkpoints of a shard need, and the space that its disk has.
#[derive(Debug, Default)]
pub(crate) struct Headroom {
    /// The estimated total size of the next checkpoints of all groups.
    needed_bytes: u64,

    /// The bytes by which the log could grow, according to the last measurement of the disk.
    free_bytes: Option<u64>,
    /// The tick of the last update, and the total bytes that the log had written by then.
    last_update: (u64, u64),
}

impl Headroom {
    /// Updates the estimated size of the next checkpoints. Called periodically, but acts only if the log has grown by
    /// half a segment, or `HEADROOM_POLL_TICKS` have passed since the last update.
    pub(crate) fn update<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
    ) {
        let (log, tick) = (&mut context.log, context.alarms.tick());
        let grown_bytes = log.written_bytes() - self.last_update.1;
        let has_grown = grown_bytes >= log.segment_bytes() / 2;
        if !has_grown && tick - self.last_update.0 < HEADROOM_POLL_TICKS {
            return;
        }
        self.last_update = (tick, log.written_bytes());
        self.needed_bytes = groups.values().map(|it| it.next_checkpoint_bytes()).sum();
        log.reserve_for_checkpoints(disk::reserve_bytes(self.needed_bytes, grown_bytes));
        // Every log keeps a segment in reserve, which is enough for checkpoints of up to one segment. For those, skip
        // measuring the disk and report unlimited space, unless the log sets aside further space for checkpoints.
        if self.needed_bytes > log.segment_bytes() || log.checkpoint_reserve_bytes() > 0 {
            measure_free_bytes(context);
        } else {
            log.on_free_bytes(u64::MAX);
        }
    }

    /// Records a new measurement of the bytes by which the log can grow.
    pub(crate) fn on_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = Some(bytes);
    }

    /// Returns the space that is available for checkpoints, if it is below `percent` percent of `needed_bytes`.
    ///
    /// Always returns `None` if the checkpoints fit into one segment, the log is already full, or the disk has not been
    /// measured.
    fn space_if_below<D: Disk>(&self, log: &Log<D>, percent: u64) -> Option<u64> {
        let space_bytes =
            disk::usable_bytes(self.free_bytes? + log.spare_bytes(), log.segment_bytes());
        let is_large = self.needed_bytes > log.segment_bytes();
        (is_large
            && log.space_level() == SpaceLevel::Free
            && space_bytes < self.needed_bytes / 100 * percent)
            .then_some(space_bytes)
    }

    /// Returns whether there is enough space for optional checkpoints, which are not needed to shrink the log.
    pub(crate) fn is_ample<D: Disk>(&self, log: &Log<D>) -> bool {
        log.space_level() == SpaceLevel::Free && self.space_if_below(log, 125).is_none()
    }

    /// Returns the groups that should take a checkpoint now, because a later one may not fit.
    pub(crate) fn groups_for_early_checkpoint<D: Disk>(
        &self,
        groups: &Groups,
        log: &Log<D>,
    ) -> Vec<GroupId> {
        let Some(space_bytes) = self.space_if_below(log, 150) else {
            return Vec::new();
        };
        let is_worth_checkpoint = |group: &Group| {
            let bytes = group.next_checkpoint_bytes();
            disk::is_early_checkpoint_useful(bytes, group.bytes_since_checkpoint(), space_bytes)
                && !group.is_writing_checkpoint()
                && group.can_take_checkpoint(u64::MAX)
        };
        // Ask the log which groups could free an old segment with a checkpoint at their applied index. `Index::ZERO`
        // excludes a group.
        log.entry_holders(|id| {
            let group = groups.get(&id).filter(|it| is_worth_checkpoint(it));
            group.map_or(Index::ZERO, |it| it.machine.host.applied_index())
        })
    }

    /// Returns a warning for the health report if the next checkpoints may soon not fit on the disk.
    pub(crate) fn reason<S: Environment>(&self, context: &ShardContext<S>) -> Option<HealthReason> {
        let space_bytes = self.space_if_below(&context.log, 125)?;
        let text = format!(
            "the next checkpoints need about {} MiB, and there is room for {} MiB",
            self.needed_bytes >> 20,
            space_bytes >> 20
        );
        Some(reason(
            context.facts.shard,
            Code::LittleHeadroom,
            None,
            text,
        ))
    }
}

/// Starts to measure in the background by how much the log can grow. The result is passed to
/// [`Headroom::on_free_bytes`].
pub(crate) fn measure_free_bytes<S: Environment>(context: &ShardContext<S>) {
    let (free, inbox) = (context.log.free_bytes(), context.cold.clone());
    context.log.disk().spawn(Box::pin(async move {
        if let Ok(bytes) = free.await {
            inbox.push(ColdResult::FreeBytes(bytes));
        }
    }));
}
