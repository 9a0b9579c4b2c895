//! Tracks the *backlog*: the entries that a newly created state machine, or a new leader, must apply before it can
//! serve clients.
//!
//! Sessions and timers run on *log time*, the clock with which the leader stamps its entries. While a leader works
//! through its backlog, it cannot serve its clients, so their sessions could expire through no fault of theirs. Log
//! time is therefore stopped during that work. It keeps running while the entries wait for a quorum or for memory,
//! because timers may be the only way to free the missing space.
//!
//! A replica that is replaying its log also avoids being the leader.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::{Index, Rules};
use margay_wire::peer::KeptSays;

/// The index up to which the machine must apply entries before it can serve, and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backlog {
    None,
    /// The machine was just created or restored from a checkpoint, and the log has later entries.
    Replay(Index),
    /// The replica has just been elected leader, and must apply its log as it was at the election.
    Term(Index),
}

impl Backlog {
    /// Extends the backlog to `term_start`, the end of the log at the election. A replay still counts as a replay.
    pub(super) const fn on_elected(&mut self, term_start: Index) {
        *self = match self {
            Self::Replay(_) => Self::Replay(term_start),
            Self::None | Self::Term(_) => Self::Term(term_start),
        };
    }

    /// Returns the backlog of a new machine that has applied the entries up to `applied`, if the log ends at `last`.
    pub(super) fn of_new_machine(applied: Index, last: Index) -> Self {
        match applied < last {
            true => Self::Replay(last),
            false => Self::None,
        }
    }
}

impl Group {
    /// Returns whether the machine is working through a backlog, and is not held up by a lack of committed entries, a
    /// lack of memory, or a rebuild of its state.
    pub(super) fn is_applying_backlog(&self) -> bool {
        self.machine.backlog != Backlog::None
            && self.machine.state.is_running()
            && matches!(self.load_state, LoadState::Idle | LoadState::Loading)
            && self.machine.host.applied_index() < self.replica.commit_index()
    }

    pub(crate) fn is_replaying(&self) -> bool {
        matches!(self.machine.backlog, Backlog::Replay(_)) && self.is_applying_backlog()
    }

    /// Called after each round of applying while there is a backlog. Clears the backlog once its last entry is applied.
    /// On a follower, the backlog also lasts while the machine is far behind the commit index, because more entries may
    /// have arrived meanwhile.
    #[cold]
    pub(super) fn update_backlog<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Backlog::Replay(end) | Backlog::Term(end) = self.machine.backlog
            && self.machine.host.applied_index() >= end.min(self.tail.last)
            && (self.is_leading() || !self.is_far_behind(self.replica.commit_index()))
        {
            self.machine.backlog = Backlog::None;
        }
        self.sync_log_clock(context);
    }

    /// Keeps leadership away from this replica while it replays its log, or while its shard rewrites a damaged log
    /// segment. Called by periodic housekeeping.
    ///
    /// A follower reports to its leader that its machine is being rebuilt, even if it is not. The leader then prefers
    /// other successors. A leader that is replaying tries to transfer its leadership to a member that can serve.
    pub(super) fn avoid_leading<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let is_rewriting = context.log.has_damaged_segments() && self.machine.state.is_running();
        if !(self.is_replaying() || is_rewriting) || context.versions.rules() < Rules::KEEPING {
            return;
        }
        if let Some(leader) = self.replica.leader() {
            self.send_kept(context, leader, &KeptSays::Rebuilds(u64::MAX));
        }
        if self.is_replaying() && !self.tenure.is_new(context.alarms.tick()) {
            let ready = self
                .replica
                .progress()
                .filter(|it| self.can_serve(it, context.now_ns));
            let ready: Vec<_> = ready.map(|it| it.number).collect();
            self.hand_over(context, |it| ready.contains(&it.number));
        }
    }

    /// Returns whether `member` could serve clients immediately if it became the leader. Only a leader knows that, so
    /// this returns `false` on other replicas.
    pub(crate) fn can_serve(&self, member: &MemberProgress, now_ns: u64) -> bool {
        let state = self.leader_state();
        member.applies && state.is_some_and(|it| !it.kept.is_rebuilding(member.number, now_ns))
    }

    /// Returns a message for operators if the machine is replaying the log.
    pub(crate) fn replay_notice(&self) -> Option<Notice> {
        self.is_replaying().then(|| Notice {
            code: Code::MemberBehind,
            group: Some(self.id()),
            text: "its machine replays the log".to_owned(),
        })
    }
}
