//! Defines the data that belongs to each Raft role, and is dropped when the role ends.
//!
//! A *round* is a sequence number that the leader puts in its heartbeats and appends, and that the members echo. It
//! shows the leader how recent a response is.

use crate::interface::configuration::{Configuration, VOTERS_MAX};
use crate::interface::effects::Role;
use crate::interface::message::Round;
use crate::state::progress::Progress;
use crate::state::quorum::{self, Tally};
use crate::state::waiting_reads::{ForwardedReads, LeaderReads};
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber};

/// A replica's current role, with the data of that role.
#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Follower(Follower),
    PreCandidate(Campaign),
    Candidate(Campaign),
    /// The leader's data is boxed, because it is large and most replicas are followers.
    Leader(Box<Leader>),
}

/// What a follower knows about its leader.
#[derive(Clone, Debug)]
pub(crate) struct Follower {
    pub(crate) leader: Option<ReplicaNumber>,
    /// The last index at which the log is proven to match that of the current term's leader.
    pub(crate) proven: Index,
    /// The latest round that this follower has received from its leader.
    pub(crate) round: Round,
    pub(crate) forwarded_reads: ForwardedReads,
}

/// The votes or pre-votes that a candidate or pre-candidate has received, including refusals.
#[derive(Clone, Debug, Default)]
pub(crate) struct Campaign {
    votes: Vec<(ReplicaNumber, bool)>,
}

/// The data of a leader.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// The progress of every other member, sorted by replica number.
    pub(crate) members: Vec<(ReplicaNumber, Progress)>,
    /// The index of the no-op that begins this leader's term. Earlier entries are not committed merely because a quorum
    /// has them (thesis 3.6.2).
    pub(crate) term_start: Index,
    /// The latest round that this leader has started.
    pub(crate) round: Round,
    /// Ticks since the latest round started.
    pub(crate) ticks_since_round: u32,
    /// Whether the latest round was started by append requests, which then took the place of heartbeats.
    pub(crate) is_append_round: bool,
    /// For how many more ticks append requests may take the place of heartbeats. Sending real heartbeats restarts this
    /// countdown.
    pub(crate) append_rounds_left_ticks: u32,
    pub(crate) reads: LeaderReads,
    pub(crate) transfer: Option<Transfer>,
    /// Whether this leader has sent `TimeoutNow` in this term, to transfer its leadership. The receiver could then be
    /// elected at any moment, so this leader can no longer serve reads under a lease.
    pub(crate) has_sent_timeout_now: bool,
    /// The members that voted for this leader.
    pub(crate) elected_by: Vec<ReplicaNumber>,
}

impl RoleState {
    pub(crate) fn kind(&self) -> Role {
        match self {
            Self::Follower(_) => Role::Follower,
            Self::PreCandidate(_) => Role::PreCandidate,
            Self::Candidate(_) => Role::Candidate,
            Self::Leader(_) => Role::Leader,
        }
    }
}

impl Follower {
    /// Creates a follower that knows no leader yet. Its committed entries count as proven, because every future leader
    /// has them (leader completeness, thesis 3.6.3).
    pub(crate) fn new(commit_index: Index) -> Self {
        Self {
            leader: None,
            proven: commit_index,
            round: Round(0),
            forwarded_reads: ForwardedReads::default(),
        }
    }
}

impl Campaign {
    /// Records a member's vote or refusal. Only the first response of each member counts.
    pub(crate) fn record(&mut self, from: ReplicaNumber, granted: bool) {
        if !self.votes.iter().any(|(number, _)| *number == from) {
            self.votes.push((from, granted));
        }
        let count = self.votes.len();
        assert!(
            count <= 2 * VOTERS_MAX,
            "{count} votes of two halves of {VOTERS_MAX}"
        );
    }

    /// Forgets the vote or refusal of `member`.
    pub(crate) fn reset_member(&mut self, member: ReplicaNumber) {
        self.votes.retain(|(number, _)| *number != member);
    }

    /// Returns the members that voted for this replica.
    pub(crate) fn granted(&self) -> Vec<ReplicaNumber> {
        let granted = self.votes.iter().filter(|(_, granted)| *granted);
        granted.map(|(number, _)| *number).collect()
    }

    pub(crate) fn tally(&self, configuration: &Configuration) -> Tally {
        let vote_of = |number| {
            self.votes
                .iter()
                .find(|(voter, _)| *voter == number)
                .map(|(_, granted)| *granted)
        };
        quorum::tally(configuration, vote_of)
    }
}

impl Leader {
    /// Discards the match index and the pending read requests of a member that has restarted or reconnected.
    pub(crate) fn reset_member(&mut self, member: ReplicaNumber) {
        self.reads.forget(member);
        self.append_rounds_left_ticks = 0;
        if let Some(progress) = self.progress_mut(member) {
            progress.on_member_restart();
        }
    }

    /// Starts a new round. All requests from now on carry its number.
    pub(crate) fn start_round(&mut self) {
        self.round = Round(self.round.0 + 1);
        self.ticks_since_round = 0;
    }

    pub(crate) fn progress(&self, number: ReplicaNumber) -> Option<&Progress> {
        self.members
            .iter()
            .find(|(member, _)| *member == number)
            .map(|(_, progress)| progress)
    }

    pub(crate) fn progress_mut(&mut self, number: ReplicaNumber) -> Option<&mut Progress> {
        self.members
            .iter_mut()
            .find(|(member, _)| *member == number)
            .map(|(_, progress)| progress)
    }

    /// Updates `members` to match `configuration`, leaving out the leader itself (`own`). Members that stay keep their
    /// progress. New members are first sent the entries after `last_index`.
    pub(crate) fn sync_members(
        &mut self,
        configuration: &Configuration,
        own: ReplicaNumber,
        last_index: Index,
    ) {
        self.members
            .retain(|(number, _)| configuration.is_member(*number));
        for member in configuration
            .members()
            .filter(|member| member.number != own)
        {
            if self.progress(member.number).is_none() {
                self.members
                    .push((member.number, Progress::new(last_index)));
            }
        }
        for (number, progress) in &mut self.members {
            progress.is_passive = configuration.is_passive(*number);
        }
        self.members.sort_unstable_by_key(|(number, _)| *number);
        assert!(
            self.progress(own).is_none(),
            "{own} leads, and follows itself"
        );
        let others = configuration.members().filter(|it| it.number != own);
        let (known, others) = (self.members.len(), others.count());
        assert!(
            known == others,
            "{known} members are sent to, and there are {others}"
        );
    }
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: ReplicaNumber,
    /// The number of ticks until the transfer is abandoned.
    pub(crate) left_ticks: u32,
    /// Whether the target has been asked to campaign.
    pub(crate) is_timeout_now_sent: bool,
}

impl Transfer {
    /// Counts down `ticks`, and returns the updated transfer. Returns `None` if the transfer has timed out.
    pub(crate) fn count_down(self, ticks: u32) -> Option<Self> {
        let left_ticks = self.left_ticks.saturating_sub(ticks);
        (left_ticks > 0).then_some(Self { left_ticks, ..self })
    }
}
