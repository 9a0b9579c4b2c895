//! The roles, each with its own data, which is dropped when the role ends.

use crate::interface::configuration::{Configuration, VOTERS_MAX};
use crate::interface::effects::Role;
use crate::interface::message::Round;
use crate::state::progress::Progress;
use crate::state::quorum::{self, Tally};
use crate::state::waiting_reads::{ForwardedReads, LeaderReads};
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber};

/// A role with its data.
#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Follower(Follower),
    PreCandidate(Campaign),
    Candidate(Campaign),
    /// In a box: it is large, and most replicas follow.
    Leader(Box<Leader>),
}

/// What a follower knows about its leader.
#[derive(Clone, Debug)]
pub(crate) struct Follower {
    pub(crate) leader: Option<ReplicaNumber>,
    /// Last entry that is proven to agree with the log of this term's leader.
    pub(crate) proven: Index,
    /// The newest round that it has heard of.
    pub(crate) round: Round,
    pub(crate) forwarded_reads: ForwardedReads,
}

/// The answers to a candidate or a pre-candidate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Campaign {
    votes: Vec<(ReplicaNumber, bool)>,
}

/// The data of a leader.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// Every member but itself, sorted by number.
    pub(crate) members: Vec<(ReplicaNumber, Progress)>,
    /// The no-op of its term: nothing before it is committed by counting (thesis 3.6.2).
    pub(crate) term_start: Index,
    /// The newest round.
    pub(crate) round: Round,
    /// Ticks since it began.
    pub(crate) heartbeat_ticks: u32,
    /// Did it begin without heartbeats?
    pub(crate) is_round_of_append: bool,
    /// For how many more ticks appends may take the place of heartbeats.
    pub(crate) append_rounds_ticks: u32,
    pub(crate) reads: LeaderReads,
    pub(crate) transfer: Option<Transfer>,
    /// Was a member told to campaign in this term? It may do so at any later time, and stickiness does not bind then.
    pub(crate) has_sent_timeout_now: bool,
    /// Who voted for it.
    pub(crate) elected_by: Vec<ReplicaNumber>,
}

impl RoleState {
    pub(crate) fn name(&self) -> Role {
        match self {
            Self::Follower(_) => Role::Follower,
            Self::PreCandidate(_) => Role::PreCandidate,
            Self::Candidate(_) => Role::Candidate,
            Self::Leader(_) => Role::Leader,
        }
    }
}

impl Follower {
    /// Nobody leads; what is committed agrees with every leader to come (leader completeness, thesis 3.6.3).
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
    /// The first answer of a member counts; it does not change its mind.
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

    pub(crate) fn forget(&mut self, member: ReplicaNumber) {
        self.votes.retain(|(number, _)| *number != member);
    }

    /// Those that voted for this replica.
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
    /// A member must prove again what it has, and its requests need no answers.
    pub(crate) fn forget(&mut self, member: ReplicaNumber) {
        self.reads.forget(member);
        self.append_rounds_ticks = 0;
        if let Some(progress) = self.progress_mut(member) {
            progress.on_member_restart();
        }
    }

    /// Whatever is sent from now on belongs to the next round.
    pub(crate) fn start_round(&mut self) {
        self.round = Round(self.round.0 + 1);
        self.heartbeat_ticks = 0;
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

    /// One entry of progress for each member but `own`; what is known of those that stay is kept.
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

/// Leadership on its way to another member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: ReplicaNumber,
    /// In how many ticks it is given up.
    pub(crate) left_ticks: u32,
    /// Was the member told to campaign?
    pub(crate) is_timeout_now_sent: bool,
}

impl Transfer {
    /// Counts ticks that passed. After an election timeout the transfer is over, and the leader continues.
    pub(crate) fn after(self, ticks: u32) -> Option<Self> {
        let left_ticks = self.left_ticks.saturating_sub(ticks);
        (left_ticks > 0).then_some(Self { left_ticks, ..self })
    }
}
