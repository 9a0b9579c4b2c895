//! Timers fire when entries are applied. If none comes when a timer is due, the leader appends a tick.

use crate::limits::{CHECKPOINT_DELAY_BYTES_MAX, CHECKPOINT_DELAY_NS_MAX};
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::links::seams::Seams;
use crate::storage::Room;
use margay_raft::EntryKind;
use margay_types::LogTime;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};

impl Hosted {
    /// When this replica must append a tick. `None` while its last one is not applied.
    pub(crate) fn tick_due(&self) -> Option<LogTime> {
        #[cfg(feature = "mutants")]
        if mutant::is(Mutant::NoTicks) {
            return None;
        }
        let due = self.host.tick_due()?;
        let is_free = self.reign.as_ref()?.tick <= self.host.applied_index();
        let serves = self.has_applied_own_term() && self.stopped.is_none() && !self.kin.is_aside();
        (is_free && serves).then_some(due)
    }

    /// Appends a tick if one is due. On a full disk timers wait like commands, because they could go on for ever.
    pub(crate) fn append_due_tick<S: Seams>(&mut self, means: &mut Means<S>) {
        let now = self.reign.as_ref().map(|it| it.clock.now(means.observed));
        if self.tick_due().is_none_or(|due| Some(due) > now) {
            return;
        }
        self.catch_up(means);
        if self.has_room_for_commands(means)
            && self.admit_upkeep(means, 0).is_ok()
            && let Ok(index) = self.append(means, EntryKind::Tick, &[])
            && let Some(reign) = &mut self.reign
        {
            reign.tick = index;
        }
    }

    /// Lets a checkpoint that would only free room wait for a backlog of timers, and returns whether it does. It would
    /// write what is about to go, and make each timer copy its part of the state, when the core is busiest.
    pub(crate) fn delay_checkpoint<S: Seams>(&mut self, means: &Means<S>) -> bool {
        let now = self.host.log_time();
        let has_backlog = self.host.tick_due().is_some_and(|due| due <= now);
        let log = &means.log;
        let may_grow = log.room() == Room::Free
            && log.entry_bytes() < CHECKPOINT_DELAY_BYTES_MAX
            && log.used_segments() < log.segments_left();
        if !has_backlog || !may_grow || log.is_in_doubt(self.group()) {
            return false;
        }
        let since_ns = self
            .checkpoints
            .delayed_since_ns
            .get_or_insert(means.now_ns);
        means.now_ns - *since_ns < CHECKPOINT_DELAY_NS_MAX
    }
}
