//! The entries that a new machine, or a new leader, must apply before it can serve.
//!
//! Meanwhile no client is heard, so a leader's log time stands still. It runs while the entries wait for a quorum or
//! for memory, because only timers may be able to free the room.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::{Index, Rules};
use margay_wire::peer::KeptSays;

/// Up to where a machine must apply, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backlog {
    None,
    /// It was made from a checkpoint or a creation, and the log has entries behind that.
    Replay(Index),
    /// Its replica was elected.
    Term(Index),
}

impl Backlog {
    pub(super) const fn on_elected(&mut self, term_start: Index) {
        *self = match self {
            Self::Replay(_) => Self::Replay(term_start),
            Self::None | Self::Term(_) => Self::Term(term_start),
        };
    }

    /// That of a machine which has applied so much of a log.
    pub(super) fn of_new_machine(applied: Index, last: Index) -> Self {
        match applied < last {
            true => Self::Replay(last),
            false => Self::None,
        }
    }
}

impl Group {
    /// Is the machine at work on its backlog?
    pub(super) fn is_applying_backlog(&self) -> bool {
        self.machine.backlog != Backlog::None
            && self.machine.state.is_running()
            && matches!(self.load_state, LoadState::Idle | LoadState::UnderWay)
            && self.machine.host.applied_index() < self.replica.commit_index()
    }

    pub(crate) fn is_replaying(&self) -> bool {
        matches!(self.machine.backlog, Backlog::Replay(_)) && self.is_applying_backlog()
    }

    /// Called after the machine has had its turn. A follower must also work off what has come meanwhile.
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

    /// Periodic: keeps leadership away from a replica that replays, or writes a lost segment again.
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

    /// Would this member serve at once as the next leader?
    pub(crate) fn can_serve(&self, member: &MemberProgress, now_ns: u64) -> bool {
        let state = self.leader_state();
        member.applies && state.is_some_and(|it| !it.kept.is_rebuilding(member.number, now_ns))
    }

    pub(crate) fn replay_notice(&self) -> Option<Notice> {
        self.is_replaying().then(|| Notice {
            code: Code::MemberBehind,
            group: Some(self.id()),
            text: "its machine replays the log".to_owned(),
        })
    }
}
