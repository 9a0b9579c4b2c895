//! The configuration in force, and how a leader changes it (joint consensus, thesis 4.3).
//!
//! ```text
//!   change_members ──> joint entry ──committed by both halves──> final entry ──committed──> done
//!                      (in force at append)                      (in force at append)        a leader that is
//!                                                                                            no voter steps down
//! ```
//!
//! A change of learners needs no joint entry, because it affects no votes. Every new voter was a learner before, and
//! has the entry that added it: until then it would not vote, and the group could be left without a quorum.
//!
//! Invariants:
//! * A configuration is in force as soon as its entry is appended. If that entry is deleted, the previous one is in
//!   force again.
//! * There is one change at a time, and none before the first entry of the term is committed. Otherwise two leaders
//!   could make changes that have no voter in common.
//! * Each configuration knows the greatest number that a member ever had, so that the host gives none twice.

use crate::interface::configuration::{Configuration, ConfigurationError, Member};
use crate::interface::effects::Effect;
use crate::interface::entry::EntryKind;
use crate::interface::message::Round;
use crate::interface::plan::{LearnerIntent, Plan};
use crate::replica::{ProposedEntry, Replica, in_force, write_not_leader};
use crate::state::progress::Progress;
use crate::state::quorum;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use core::fmt;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Revision};

/// The members as they shall be; each list sorted by number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetMembers {
    /// The new voters.
    pub voters: Vec<Member>,
    /// The new members that receive entries but do not vote.
    pub learners: Vec<Member>,
    /// What the learners are there for.
    pub intents: Vec<(ReplicaNumber, LearnerIntent)>,
    /// The version of the wishes that ask for it.
    pub wanted_at: Revision,
}

impl TargetMembers {
    /// The members as they are, to be changed.
    #[must_use]
    pub fn of(configuration: &Configuration) -> Self {
        Self {
            voters: configuration.voters.clone(),
            learners: configuration.learners.clone(),
            intents: configuration.plan().intents.clone(),
            wanted_at: configuration.plan().wanted_at.clone(),
        }
    }

    /// Takes a member out.
    pub fn remove(&mut self, number: ReplicaNumber) {
        self.voters.retain(|it| it.number != number);
        self.learners.retain(|it| it.number != number);
        self.intents.retain(|it| it.0 != number);
    }

    /// Makes it a voter, whatever it was.
    pub fn set_voter(&mut self, member: Member) {
        self.remove(member.number);
        self.voters.push(member);
        self.voters.sort_unstable();
    }

    /// Makes it a learner, whatever it was.
    pub fn set_learner(&mut self, member: Member, intent: Option<LearnerIntent>) {
        self.remove(member.number);
        self.learners.push(member);
        self.learners.sort_unstable();
        self.intents.extend(intent.map(|it| (member.number, it)));
        self.intents.sort_unstable_by_key(|it| it.0);
    }
}

/// Why a change of members did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// Ask the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// The configuration is another one than the caller expected: look again.
    Changed {
        /// Index of the one in force.
        configuration: Index,
    },
    /// Another change is not finished: wait.
    UnderWay,
    /// Nothing was committed in this term yet: wait.
    TooEarly,
    /// Leadership is being handed over; ask again soon.
    Transferring,
    /// Too many of the new voters forgot what they had promised: wait until they are whole again.
    Fenced,
    /// The members are so already.
    Unchanged,
    /// This new voter has not proven that it has the configuration in force: add it as a learner first, and wait.
    Behind {
        /// The replica that would vote.
        member: ReplicaNumber,
    },
    /// These members are no configuration.
    Invalid(ConfigurationError),
}

impl fmt::Display for ChangeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write_not_leader(formatter, *leader),
            Self::Changed { configuration } => {
                write!(
                    formatter,
                    "the members changed meanwhile, at index {configuration}"
                )
            }
            Self::UnderWay => write!(formatter, "another change of members is under way"),
            Self::TooEarly => write!(formatter, "the leader has not committed in its term yet"),
            Self::Transferring => write!(formatter, "leadership is being handed over"),
            Self::Fenced => write!(
                formatter,
                "too many of these voters forgot what they had promised, and are not whole again"
            ),
            Self::Unchanged => write!(formatter, "the members are so already"),
            Self::Behind { member } => write!(formatter, "replica {member} has not caught up"),
            Self::Invalid(error) => write!(formatter, "the members are not valid: {error}"),
        }
    }
}

impl core::error::Error for ChangeError {}

impl Replica {
    /// Starts a change of members. `expected` is the index of the configuration that the caller has seen. The leader
    /// appends the final configuration itself, and the change is complete when that is committed.
    ///
    /// # Errors
    /// If the change is not valid, or cannot start now. Nothing was appended.
    pub fn change_members(
        &mut self,
        expected: Index,
        target: TargetMembers,
        effects: &mut Vec<Effect>,
    ) -> Result<ProposedEntry, ChangeError> {
        let leader = self.leader();
        let RoleState::Leader(leading) = &self.role else {
            return Err(ChangeError::NotLeader { leader });
        };
        if leading.transfer.is_some() {
            return Err(ChangeError::Transferring);
        }
        let configuration = self.configuration_index();
        if expected != configuration {
            return Err(ChangeError::Changed { configuration });
        }
        if configuration > self.commit_index || self.configuration().is_joint() {
            return Err(ChangeError::UnderWay);
        }
        if !self.has_committed_in_term() {
            return Err(ChangeError::TooEarly);
        }
        let next = self.configuration_towards(target)?;
        let is_behind = |voter: &&Member| {
            let progress = leading.progress(voter.number);
            let proven = progress.map(Progress::match_index);
            !self.configuration().is_voter(voter.number) && proven < Some(configuration)
        };
        if let Some(behind) = next.voters.iter().find(is_behind) {
            let member = behind.number;
            return Err(ChangeError::Behind { member });
        }
        let counts = |number| !leading.progress(number).is_some_and(Progress::is_fenced);
        if !quorum::holds(&next, counts) {
            return Err(ChangeError::Fenced);
        }
        let proposed = self.append_configuration(next, effects);
        let (index, in_force) = (proposed.position.index, self.configuration_index());
        assert!(
            index == in_force,
            "the change at {index} begins, and {in_force} is in force"
        );
        Ok(proposed)
    }

    /// Asks the learners that have never answered again, without the usual pause: their nodes are creating them.
    pub fn probe_new_learners(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let configuration = in_force(&self.configurations);
        let mut has_probes = false;
        for (number, progress) in &mut leader.members {
            if !configuration.is_voter(*number) && progress.confirmed() == Round(0) {
                progress.become_probe(progress.next_index());
                has_probes = true;
            }
        }
        if has_probes {
            self.heartbeat_early(effects);
        }
    }

    fn configuration_towards(&self, target: TargetMembers) -> Result<Configuration, ChangeError> {
        let current = self.configuration();
        if target == TargetMembers::of(current) {
            return Err(ChangeError::Unchanged);
        }
        let (voters, learners) = (target.voters, target.learners);
        let moves = |member: &Member| {
            current
                .node_of(member.number)
                .is_some_and(|node| node != member.node)
        };
        if voters.iter().chain(&learners).any(moves) {
            return Err(ChangeError::Invalid(ConfigurationError::Contradiction));
        }
        let outgoing_voters = if voters == current.voters {
            Vec::new()
        } else {
            current.voters.clone()
        };
        let next = Configuration {
            voters,
            outgoing_voters,
            learners,
            ..current.clone()
        };
        let greatest = current.greatest_number();
        let greatest_number = match mutant::is(Mutant::NumberUsedAgain) {
            true => ReplicaNumber::new(0),
            false => greatest,
        };
        let next = next.with_plan(Plan {
            greatest_number,
            intents: target.intents,
            wanted_at: target.wanted_at,
        });
        next.check().map(|()| next).map_err(ChangeError::Invalid)
    }

    pub(crate) fn append_configuration(
        &mut self,
        configuration: Configuration,
        effects: &mut Vec<Effect>,
    ) -> ProposedEntry {
        let (current, known) = (self.configuration(), self.configurations.len());
        assert!(
            known == 1,
            "a change begins, and {known} configurations are in question"
        );
        assert!(
            configuration.is_joint()
                || current.is_joint()
                || configuration.voters == current.voters,
            "voters change without a joint step: {current:?} -> {configuration:?}"
        );
        let mut payload = Vec::new();
        configuration.encode(&mut payload);
        let proposed = self.append_own(EntryKind::Configuration, payload, effects);
        self.enter_configuration(proposed.position.index, configuration, effects);
        proposed
    }

    /// A configuration entry was appended: it is in force.
    pub(crate) fn enter_configuration(
        &mut self,
        index: Index,
        configuration: Configuration,
        effects: &mut Vec<Effect>,
    ) {
        assert!(
            index > self.configuration_index(),
            "configurations ascend: {index} is not newer"
        );
        let last_index = self.log.last_index();
        assert!(
            index <= last_index,
            "a configuration at {index}, and {last_index} is last"
        );
        if let RoleState::Leader(leader) = &mut self.role {
            leader.sync_members(&configuration, self.number, self.log.last_index());
        }
        self.configurations.push((index, configuration));
        self.update_voter_flags();
        effects.push(Effect::ConfigurationChanged { index });
    }

    /// The entries from `from` on were deleted. The configuration before them is in force again.
    pub(crate) fn roll_back_configurations(&mut self, from: Index, effects: &mut Vec<Effect>) {
        let kept = self
            .configurations
            .partition_point(|(index, _)| *index < from);
        assert!(
            kept > 0,
            "a truncation from {from} takes the committed configuration"
        );
        assert!(
            from > self.commit_index,
            "{from} goes, and {} is committed",
            self.commit_index
        );
        if kept < self.configurations.len() {
            self.configurations.truncate(kept);
            self.update_voter_flags();
            effects.push(Effect::ConfigurationChanged {
                index: self.configuration_index(),
            });
        }
    }

    /// Of the committed configurations only the newest is needed.
    pub(crate) fn forget_old_configurations(&mut self) {
        if self.all_vote {
            return;
        }
        let commit_index = self.commit_index;
        let committed = self
            .configurations
            .partition_point(|(index, _)| *index <= commit_index);
        if committed < 2 {
            return;
        }
        self.configurations.drain(..committed - 1);
        self.update_voter_flags();
        let oldest = self.configurations.first().map(|(index, _)| *index);
        assert!(
            oldest.is_some_and(|oldest| oldest <= commit_index),
            "the oldest configuration is at {oldest:?}, and {commit_index} is committed"
        );
    }

    /// The configurations changed.
    pub(crate) fn update_voter_flags(&mut self) {
        (self.alone, self.all_vote) = self.voter_flags();
        // Who is alone promises at once.
        if let Some(recall) = &mut self.memory.recall {
            recall.is_startup_check &= !self.alone;
        }
    }

    /// Is this replica the only voter of the only configuration, and do all members vote there, this one too?
    pub(crate) fn voter_flags(&self) -> (bool, bool) {
        let is_only = self.configurations.len() == 1;
        let (own, configuration) = (self.number, self.configuration());
        let alone = is_only && configuration.is_only_voter(own);
        let all_vote = is_only
            && !configuration.is_joint()
            && configuration.learners.is_empty()
            && configuration.is_voter(own);
        (alone, all_vote)
    }

    /// Does this replica vote, or would it if the newest configurations went back? While the entry that removes it
    /// is not committed, it may be the only one whose log can win; its own vote does not count (thesis 4.2.2).
    pub(crate) fn may_be_voter(&self) -> bool {
        self.configurations
            .iter()
            .any(|(_, configuration)| configuration.is_voter(self.number))
    }

    /// The next step of a change, when the last one is committed.
    pub(crate) fn continue_change(&mut self, effects: &mut Vec<Effect>) {
        if self.all_vote {
            return;
        }
        if self.configuration_index() > self.commit_index || !self.has_committed_in_term() {
            return;
        }
        if self.configuration().is_joint() {
            let last = self.configuration().without_outgoing();
            self.append_configuration(last, effects);
        } else if !self.configuration().is_voter(self.number) {
            self.hand_over(effects);
        }
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
