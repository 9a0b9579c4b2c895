//! Room for the next checkpoints of large states. Only a checkpoint frees old entries, and it is written while they
//! are still there. So a log whose free space is smaller than its states cannot shrink.
//!
//! ```text
//!   room, in sizes of the states
//!   below 1.5     checkpoints come early, while they fit
//!   below 1.25    `health` has a reason
//!   below 1       with `log.reserve_checkpoints`, the log is at its soft mark
//! ```

use crate::codes::Code;
use crate::limits::HEADROOM_POLL_TICKS;
use crate::shard::capacity::disk;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::{Disk, Log, SpaceLevel};
use margay_types::{GroupId, Index};
use margay_wire::admin::HealthReason;

/// What the next checkpoints of a shard need, and what its disk has.
#[derive(Debug, Default)]
pub(crate) struct Headroom {
    needed_bytes: u64,

    /// By how much the log could grow when the disk was last asked.
    free_bytes: Option<u64>,
    /// The tick of the last look, and the bytes that the log had written then.
    last_update: (u64, u64),
}

impl Headroom {
    /// Periodic: weighs the states again, when the log has grown or some time has passed.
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
        // Smaller ones fit into the reserve that each log has.
        if self.needed_bytes > log.segment_bytes() || log.checkpoint_reserve_bytes() > 0 {
            ask_for_free_bytes(context);
        } else {
            log.on_free_bytes(u64::MAX);
        }
    }

    /// The log can grow by this many bytes.
    pub(crate) fn on_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = Some(bytes);
    }

    /// The bytes that checkpoints can take before the log refuses commands, if that is less than `percent` of what
    /// they need.
    fn space_below<D: Disk>(&self, log: &Log<D>, percent: u64) -> Option<u64> {
        let space_bytes =
            disk::usable_bytes(self.free_bytes? + log.spare_bytes(), log.segment_bytes());
        let is_large = self.needed_bytes > log.segment_bytes();
        (is_large
            && log.space_level() == SpaceLevel::Free
            && space_bytes < self.needed_bytes / 100 * percent)
            .then_some(space_bytes)
    }

    /// Is there room for checkpoints that the log does not need?
    pub(crate) fn is_ample<D: Disk>(&self, log: &Log<D>) -> bool {
        log.space_level() == SpaceLevel::Free && self.space_below(log, 125).is_none()
    }

    /// The groups that should take a checkpoint now, because a later one may not fit.
    pub(crate) fn early_holders<D: Disk>(&self, groups: &Groups, log: &Log<D>) -> Vec<GroupId> {
        let Some(space_bytes) = self.space_below(log, 150) else {
            return Vec::new();
        };
        let is_worth = |group: &Group| {
            let bytes = group.next_checkpoint_bytes();
            disk::is_early_checkpoint_useful(bytes, group.bytes_since_checkpoint(), space_bytes)
                && !group.is_writing_checkpoint()
                && group.can_take_checkpoint(u64::MAX)
        };
        log.entry_holders(|id| {
            let group = groups.get(&id).filter(|it| is_worth(it));
            group.map_or(Index::ZERO, |it| it.machine.host.applied_index())
        })
    }

    /// That the states have nearly outgrown the disk.
    pub(crate) fn reason<S: Environment>(&self, context: &ShardContext<S>) -> Option<HealthReason> {
        let space_bytes = self.space_below(&context.log, 125)?;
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

/// The answer comes to [`Headroom::on_free_bytes`].
pub(crate) fn ask_for_free_bytes<S: Environment>(context: &ShardContext<S>) {
    let (free, inbox) = (context.log.free_bytes(), context.cold.clone());
    context.log.disk().spawn(Box::pin(async move {
        if let Ok(bytes) = free.await {
            inbox.push(ColdResult::FreeBytes(bytes));
        }
    }));
}
