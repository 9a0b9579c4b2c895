//! Appends *tick entries*, which are empty log entries that only advance the group's log time. They are unrelated to
//! the Raft core's clock ticks, which `advance_ticks` processes.
//!
//! *Log time* is the timestamp that the leader gives to each entry. A state machine's timers run on it, so they can
//! only fire when an entry is applied. If no other entry arrives when a timer is due, the leader appends a tick entry.
//!
//! A new leader continues from the log time of the last entry, so the time since that entry is lost when a leader
//! fails. Frequent changes of leader could thus postpone a deadline forever. To prevent that, an idle leader also
//! appends *periodic* tick entries: one second after its election, and then at doubling intervals of up to a minute. A
//! leader also tries to append a tick entry before it transfers leadership.
//!
//! A leader that fails thus loses at most half of the time for which it has led, or one second if that is more. This
//! assumes that its tick entries were committed promptly.
//!
//! Tick entries are appended only while a timer exists or a session is open.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_raft::EntryKind;
use margay_types::LogTime;
use margay_types::mutant::{self, Mutant};

/// The shortest interval between periodic tick entries.
const TICK_INTERVAL_NS_MIN: u64 = 1_000_000_000;

/// The longest interval between periodic tick entries.
const TICK_INTERVAL_NS_MAX: u64 = 60_000_000_000;

impl Group {
    /// Returns the log time at which this leader must append its next tick entry. Returns `None` if none is needed, or
    /// if none may be appended now.
    ///
    /// Only a leader whose machine is running may append one. The machine must have applied an entry of the current
    /// term, and the previous tick entry.
    pub(crate) fn tick_entry_due(&self) -> Option<LogTime> {
        if mutant::is(Mutant::NoTicks) {
            return None;
        }
        let periodic_due = self.periodic_tick_due()?;
        let timer_due = self.machine.host.tick_due();
        let due = timer_due.map_or(periodic_due, |due| due.min(periodic_due));
        let is_previous_applied =
            self.leader_state()?.last_tick_entry <= self.machine.host.applied_index();
        let is_serving =
            self.has_applied_own_term() && self.machine.state.is_running() && !self.is_set_aside();
        (is_previous_applied && is_serving && !self.is_below_floor()).then_some(due)
    }

    /// Returns the log time that an entry would get now, or `None` if this replica is not the leader.
    pub(crate) fn log_time_now<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Option<LogTime> {
        self.leader_state()
            .map(|it| it.clock.now(context.observed_time))
    }

    /// Returns when the next periodic tick entry is due, or `None` if no timer or session needs it. If the leader
    /// appended its last entry after leading for 8 s, the tick entry is due another 8 s later. The interval is at least
    /// a second and at most a minute.
    fn periodic_tick_due(&self) -> Option<LogTime> {
        let (host, last_entry_time) = (&self.machine.host, self.tail.time_max);
        let led_ns = last_entry_time.since_ns(self.leader_state()?.clock.inherited());
        (host.session_count() > 0 || host.tick_due().is_some()).then(|| {
            last_entry_time.plus_ns(led_ns.clamp(TICK_INTERVAL_NS_MIN, TICK_INTERVAL_NS_MAX))
        })
    }

    /// Appends a tick entry if one is due.
    ///
    /// While disk space or memory is short, the number of tick entries for timers is limited, so that they do not fill
    /// the log (see the module `cleanup`). Periodic tick entries are rare, and normally do not count against the limit.
    pub(super) fn append_due_tick<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let now = self.log_time_now(context);
        if self.tick_entry_due().is_none_or(|due| Some(due) > now) {
            return;
        }
        self.advance_ticks(context);
        // Hold back a periodic tick entry if space is short and keep-alives are overdue to be logged (in a *refresh
        // entry*). Advancing log time would then bring the sessions of live clients closer to expiry. So in that case,
        // a periodic tick entry counts against the same limit as a tick entry for a timer.
        let refresh_due = self.leader_state().and_then(|it| it.keep_alives.due_at());
        let is_periodic =
            self.periodic_tick_due() <= now && refresh_due.is_none_or(|due| Some(due) > now);
        if let Some(mut leader) = self.as_leader()
            && (is_periodic || leader.try_take_tick_entry(context))
        {
            leader.append_tick(context);
        }
    }

    /// Appends a tick entry before a leadership transfer, so that the next leader continues from the current log time.
    /// Does nothing if `tick_entry_due` returns `None`, for example because no timer or session needs the entry. Also
    /// does nothing if a peer is short of space, because the successor would have to store the entry before it could
    /// take over.
    pub(crate) fn tick_before_hand_over<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.advance_ticks(context);
        if self.tick_entry_due().is_some()
            && !context.peers.is_any_full()
            && let Some(mut leader) = self.as_leader()
            && leader.state.clock.now(context.observed_time) > leader.tail.time_max
        {
            leader.append_tick(context);
        }
    }
}

impl Leader<'_> {
    fn append_tick<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.admit_entry(context, 0).is_ok()
            && let Ok(index) = self.append(context, EntryKind::Tick, &[])
        {
            self.state.last_tick_entry = index;
        }
    }
}
