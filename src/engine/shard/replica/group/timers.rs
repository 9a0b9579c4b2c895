//! Timers fire when entries are applied. If none comes when a timer is due, the leader appends a tick.
//!
//! Log time since the last entry is lost with its leader. So while timers or sessions wait, a quiet leader also writes
//! the time down: one second after its election, then at doubling intervals, and before it hands over. A leader that
//! fails later than that loses at most half of its term, so changes of leader cannot put a deadline off for ever.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_raft::EntryKind;
use margay_types::mutant::{self, Mutant};
use margay_types::{LogTime, Rules};

/// The first of the doubling intervals.
const TICK_PAUSE_NS_MIN: u64 = 1_000_000_000;

/// The last of them.
const TICK_PAUSE_NS_MAX: u64 = 60_000_000_000;

impl Group {
    /// When this replica must append a tick. `None` while its last one is not applied.
    pub(crate) fn tick_due(&self) -> Option<LogTime> {
        if mutant::is(Mutant::NoTicks) {
            return None;
        }
        let time_due = self.time_due()?;
        let timer_due = self.machine.host.tick_due();
        let due = timer_due.map_or(time_due, |due| due.min(time_due));
        let is_free = self.leader_state()?.tick <= self.machine.host.applied_index();
        let serves =
            self.has_applied_own_term() && self.machine.state.is_running() && !self.is_set_aside();
        (is_free && serves).then_some(due)
    }

    /// The log time that an entry would get now. Only a leader knows it.
    pub(crate) fn log_time_now<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Option<LogTime> {
        self.leader_state().map(|it| it.clock.now(context.observed))
    }

    /// When this leader must write the time down. `None` if nothing waits for time to pass.
    fn time_due(&self) -> Option<LogTime> {
        let (host, last) = (&self.machine.host, self.tail.time_max);
        let led_ns = last.since_ns(self.leader_state()?.clock.inherited());
        let are_sessions_waiting = host.rules() >= Rules::READERS && host.session_count() > 0;
        (are_sessions_waiting || host.tick_due().is_some())
            .then(|| last.plus_ns(led_ns.clamp(TICK_PAUSE_NS_MIN, TICK_PAUSE_NS_MAX)))
    }

    /// Appends a tick if one is due. Without room, timers wait like commands, unless they free some: see `freeing`. The
    /// few ticks that write the time down do not.
    pub(super) fn append_due_tick<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let now = self.log_time_now(context);
        if self.tick_due().is_none_or(|due| Some(due) > now) {
            return;
        }
        self.advance_ticks(context);
        // Time must not pass in the log for sessions whose keep-alives find no room there.
        let refresh_due = self.leader_state().and_then(|it| it.keep_alives.due_at());
        let is_for_time = self.time_due() <= now && refresh_due.is_none_or(|due| Some(due) > now);
        if let Some(mut leader) = self.as_leader()
            && (is_for_time || leader.take_tick_for_timer(context))
        {
            leader.append_tick(context);
        }
    }

    /// Writes the time down for the next leader. Not if space is short: the successor would have to take the entry.
    pub(crate) fn tick_before_hand_over<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.advance_ticks(context);
        if self.tick_due().is_some()
            && !context.peers.is_any_full()
            && let Some(mut leader) = self.as_leader()
            && leader.state.clock.now(context.observed) > leader.tail.time_max
        {
            leader.append_tick(context);
        }
    }
}

impl Leader<'_> {
    fn append_tick<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.admit_housekeeping(context, 0).is_ok()
            && let Ok(index) = self.append(context, EntryKind::Tick, &[])
        {
            self.state.tick = index;
        }
    }
}
