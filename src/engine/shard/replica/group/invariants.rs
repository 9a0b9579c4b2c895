//! Asserts the invariants of a replica that must hold between two iterations of the shard's event loop.

use crate::limits::{WAITERS_MAX, WAITING_READS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::{Group, ShardContext};

impl Group {
    /// Panics if an invariant of this replica does not hold.
    pub(crate) fn check<S: Environment>(&self, context: &ShardContext<S>) {
        self.replica.check();
        self.machine.host.check();
        self.check_indexes();
        self.check_leader();
        self.check_applying(context);
        self.check_alarm(context);
        self.check_housekeeping(context);
        self.check_lease(context);
        self.check_lineage();
        self.check_stamps();
        self.check_cleaning(context);
        assert!(
            self.reads.count() <= WAITING_READS_MAX,
            "{} reads of group {} wait",
            self.reads.count(),
            self.id()
        );
    }

    /// Asserts that the state machine, the Raft core and the log agree. For example, the machine must not be ahead of
    /// the commit index, and the log must not have dropped an unapplied entry.
    fn check_indexes(&self) {
        let group = self.id();
        let (applied, commit) = (
            self.machine.host.applied_index(),
            self.replica.commit_index(),
        );
        assert!(
            applied <= commit,
            "group {group} applied {applied}, and {commit} is committed"
        );
        assert!(
            self.tail.last == self.replica.last_index(),
            "the log of group {group} ends at {}, and its core says {}",
            self.tail.last,
            self.replica.last_index()
        );
        assert!(
            self.machine.host.log_time() <= self.tail.time_max,
            "the machine of group {group} is at {}, behind all entries",
            self.machine.host.log_time()
        );
        assert!(
            self.machine.applied_configuration.0 <= applied,
            "the configuration at {} of group {group} is not applied",
            self.machine.applied_configuration.0
        );
        assert!(
            self.replica.log_floor().index <= applied,
            "entries of group {group} went that are not applied"
        );
    }

    /// Asserts that the leader's state exists exactly while the Raft core leads. Also asserts that the leader's waiting
    /// requests are bounded in number, and refer to unapplied entries of the log. While the machine runs, their
    /// sessions must be open.
    fn check_leader(&self) {
        let group = self.id();
        let leader_term = self.replica.is_leader().then(|| self.replica.term());
        assert!(
            self.leader_state().map(|state| state.term) == leader_term,
            "group {group} is led in {leader_term:?}, and has no state of a leader"
        );
        let Some(state) = &self.leader else { return };
        assert!(
            state.waiters.count() <= WAITERS_MAX,
            "{} requests wait for entries of group {group}",
            state.waiters.count()
        );
        if self.machine.state.is_running() {
            let mut sessions = state.waiters.sessions();
            let ended = sessions.find(|session| self.machine.host.session(*session).is_none());
            assert!(
                ended.is_none(),
                "somebody waits for a command of session {ended:?} of group {group}, which has ended"
            );
        }
        assert!(
            state.last_housekeeping <= self.tail.last,
            "the housekeeping of group {group} is at {}, behind its log",
            state.last_housekeeping
        );
        let (Some(first), Some(last)) = (state.waiters.first(), state.waiters.last()) else {
            return;
        };
        assert!(
            last <= self.tail.last,
            "somebody waits for entry {last} of group {group}, which is not there"
        );
        assert!(
            first > self.machine.host.applied_index(),
            "entry {first} of group {group} was applied, and somebody waits for it"
        );
    }

    /// Asserts that applying is not stuck:
    ///
    /// * A group that can apply entries is scheduled to do so.
    /// * If the group waits for entries from disk, the shard has a read in progress.
    /// * The group waits for a rebuild of its machine exactly while a rebuild is in progress.
    fn check_applying<S: Environment>(&self, context: &ShardContext<S>) {
        let group = self.id();
        assert!(
            !self.can_apply() || self.ready_flags.applies(),
            "group {group} has committed entries, and nobody applies them"
        );
        assert!(
            !self.is_loading() || context.loads.count() > 0,
            "group {group} waits for entries that nobody reads"
        );
        assert!(
            (self.load_state == LoadState::Rebuilding) == self.is_rebuilding(),
            "group {group} is {:?}, and its rebuild says otherwise",
            self.load_state
        );
    }

    /// Asserts that the group's alarm (its wake-up timer) fires no later than the next deadline of the Raft core. Three
    /// kinds of group are exempt:
    ///
    /// * A group that is scheduled to send, because sending sets the alarm.
    /// * A group that is *set aside* (quarantined).
    /// * A *quiescent* group, which is idle and sends no heartbeats. It must have committed all its entries.
    fn check_alarm<S: Environment>(&self, context: &ShardContext<S>) {
        if self.ready_flags.sends() || self.is_set_aside() {
            return;
        }
        let (group, now) = (self.id(), context.alarms.tick());
        if self.quiescence.is_quiescent() {
            let is_all_committed = self.replica.last_index() == self.replica.commit_index();
            assert!(
                is_all_committed,
                "group {group} is quiescent, and has entries to commit"
            );
            return;
        }
        assert!(
            self.alarm_tick > now && self.alarm_tick != u64::MAX,
            "the alarm of group {group} is set to {}, and it is {now}",
            self.alarm_tick
        );
        let due = self.processed_tick + u64::from(self.replica.ticks_until_due());
        assert!(
            self.alarm_tick <= due,
            "the alarm of group {group} is set to {}, and its core is due at {due}",
            self.alarm_tick
        );
    }

    /// Asserts that the group will check its sessions in time, and that the shard will visit the group if a periodic
    /// task is due that prevents quiescence. Asserts nothing while the group has unapplied entries or is scheduled to
    /// apply.
    fn check_housekeeping<S: Environment>(&self, context: &ShardContext<S>) {
        if self.ready_flags.applies() || self.machine.host.applied_index() < self.tail.last {
            return;
        }
        let group = self.id();
        let due_ns = self.sessions_due(context.observed_time.ns());
        assert!(
            self.sessions_due_ns <= due_ns,
            "sessions of group {group} are due at {due_ns} ns, and looked at {}",
            self.sessions_due_ns
        );
        assert!(
            !self.needs_housekeeping(context) || context.housekeeping.is_periodic(group),
            "group {group} has a due task, and is not visited"
        );
    }
}
