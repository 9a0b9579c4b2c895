//! Timers fire when entries are applied. If none comes when a timer is due, the leader appends a tick.

use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::links::seams::Seams;
use margay_raft::EntryKind;
use margay_types::LogTime;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};

impl Group {
    /// When this replica must append a tick. `None` while its last one is not applied.
    pub(crate) fn tick_due(&self) -> Option<LogTime> {
        #[cfg(feature = "mutants")]
        if mutant::is(Mutant::NoTicks) {
            return None;
        }
        let due = self.machine.host.tick_due()?;
        let is_free = self.leader_state()?.tick <= self.machine.host.applied_index();
        let serves =
            self.has_applied_own_term() && self.machine.stopped.is_none() && !self.is_set_aside();
        (is_free && serves).then_some(due)
    }

    /// Appends a tick if one is due. On a full disk timers wait like commands, because they could go on for ever.
    pub(super) fn append_due_tick<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        let now = self.leader_state().map(|it| it.clock.now(context.observed));
        if self.tick_due().is_none_or(|due| Some(due) > now) {
            return;
        }
        self.advance_ticks(context);
        if let Some(mut leader) = self.as_leader()
            && leader.has_space_for_commands(context)
            && leader.admit_upkeep(context, 0).is_ok()
            && let Ok(index) = leader.append(context, EntryKind::Tick, &[])
        {
            leader.state.tick = index;
        }
    }
}
