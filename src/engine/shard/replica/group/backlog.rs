//! Tracks the *backlog*: the entries that a newly created state machine, or a new leader, must apply before it can
//! serve clients.
//!
//! Sessions and timers run on *log time*, the clock with which the leader stamps its entries. A leader cannot serve its
//! clients while it applies its backlog, so their sessions could expire through no fault of theirs. Log time is
//! therefore stopped during that work.
//!
//! Log time keeps running while the backlog is stuck, waiting for a quorum or for memory. Stopping it then could cause
//! a deadlock, because the wait may end only when one of the machine's timers fires and frees space.
//!
//! A replica that is replaying its log also avoids being the leader.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::Index;
use margay_wire::peer::KeptBody;

/// The reason for a backlog, with the index of the backlog's last entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backlog {
    None,
    /// The machine was just created or restored from a checkpoint, and the log has later entries.
    Replay(Index),
    /// The replica has just been elected leader, and must apply its log as it was at the election.
    Election(Index),
}

impl Backlog {
    /// Makes the backlog end at `term_start`. That is the last index that the log had when this replica was elected and
    /// its term as the leader started. A `Replay` stays a `Replay`.
    pub(super) const fn on_elected(&mut self, term_start: Index) {
        *self = match self {
            Self::Replay(_) => Self::Replay(term_start),
            Self::None | Self::Election(_) => Self::Election(term_start),
        };
    }

    /// Returns the backlog of a new machine. `applied` is the machine's applied index, and `last` is the last index of
    /// the log.
    pub(super) fn of_new_machine(applied: Index, last: Index) -> Self {
        match applied < last {
            true => Self::Replay(last),
            false => Self::None,
        }
    }
}

impl Group {
    /// Returns whether the machine has a backlog and can make progress on it. It cannot if it is stopped, has applied
    /// all committed entries, lacks memory, or is still rebuilding its state.
    pub(super) fn is_applying_backlog(&self) -> bool {
        self.machine.backlog != Backlog::None
            && self.machine.state.is_running()
            && matches!(self.load_state, LoadState::Idle | LoadState::Loading)
            && self.machine.host.applied_index() < self.replica.commit_index()
    }

    /// Returns whether the backlog is a `Replay`, and the machine can make progress on it.
    pub(crate) fn is_replaying(&self) -> bool {
        matches!(self.machine.backlog, Backlog::Replay(_)) && self.is_applying_backlog()
    }

    /// Clears the backlog once its last entry is applied, and stops or restarts log time to match. Called after
    /// applying, while there is a backlog.
    ///
    /// More entries may have arrived meanwhile. So a follower keeps its backlog for as long as its machine is far
    /// behind the commit index.
    #[cold]
    pub(super) fn update_backlog<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Backlog::Replay(end) | Backlog::Election(end) = self.machine.backlog
            && self.machine.host.applied_index() >= end.min(self.tail.last)
            && (self.is_leading() || !self.is_far_behind(self.replica.commit_index()))
        {
            self.machine.backlog = Backlog::None;
        }
        self.sync_log_clock(context);
    }

    /// Keeps leadership away from this replica while it replays its log, or while its shard rewrites a damaged log
    /// segment. Called periodically.
    ///
    /// * A follower sends its leader `KeptBody::Rebuilds`, which normally reports the progress of rebuilding a machine
    ///   from kept entries. The value `u64::MAX` stands for a replay or a rewrite. The leader then prefers other
    ///   members as its successor.
    /// * A replaying leader tries to transfer leadership to a member that can serve, unless it was only just elected.
    pub(super) fn avoid_leading<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let is_rewriting = context.log.has_damaged_segments() && self.machine.state.is_running();
        if !self.is_replaying() && !is_rewriting {
            return;
        }
        if let Some(leader) = self.replica.leader() {
            self.send_kept(context, leader, &KeptBody::Rebuilds(u64::MAX));
        }
        if self.is_replaying() && !self.tenure.is_new(context.alarms.tick()) {
            let successors = self
                .replica
                .progress()
                .filter(|it| self.can_serve(it, context.now_ns));
            let successors: Vec<_> = successors.map(|it| it.number).collect();
            self.hand_over(context, |it| successors.contains(&it.number));
        }
    }

    /// Returns whether `member` could serve clients immediately if it became the leader: its machine applies entries,
    /// and is not being rebuilt. Only a leader knows that, so other replicas return `false`.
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
