//! Tracks the group's configuration (its voters and learners), and lets the leader change it.
//!
//! If the voters were replaced in one step, the old and the new voters could each form a majority. A change therefore
//! passes through a joint configuration, which needs a majority of both sets (joint consensus, thesis 4.3):
//!
//! ```text
//!   change_members ──> joint entry ──committed by old and new voters──> final entry ──committed──> done
//! ```
//!
//! If the final configuration does not have the leader as a voter, the leader steps down once that configuration is
//! committed.
//!
//! A change that affects only learners needs no joint entry, because learners do not vote. A new voter must first join
//! as a learner, and receive the configuration entry that added it. Until it has that entry it would not vote, so
//! promoting it earlier could leave the group without a quorum.
//!
//! Invariants:
//! * A configuration is in force as soon as its entry is appended. If that entry is deleted, the previous configuration
//!   is in force again.
//! * Only one change is in progress at a time, and a leader starts none before it has committed an entry of its own
//!   term. Otherwise two leaders could create configurations whose quorums do not overlap. The exception is a forced
//!   recovery from a lost quorum, which replaces the voters at once (see `forced_recovery`).
//! * Each configuration records the greatest replica number that the group has ever used, so that no number is assigned
//!   twice.

use crate::interface::configuration::{Configuration, ConfigurationError, Member};
use crate::interface::effects::Effect;
use crate::interface::entry::EntryKind;
use crate::interface::message::Round;
use crate::interface::plan::{LearnerIntent, Plan};
use crate::replica::{ProposedEntry, Replica, current_configuration, write_not_leader};
use crate::state::progress::Progress;
use crate::state::quorum;
use crate::state::role::{Leader, RoleState};
use alloc::vec::Vec;
use core::fmt;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Revision};

/// The members that a group should have after a membership change. Each list is sorted by replica number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetMembers {
    /// The voters after the change.
    pub voters: Vec<Member>,
    /// The learners after the change. A learner receives entries but does not vote.
    pub learners: Vec<Member>,
    /// The intents of the learners that have one. An intent says whether the learner is meant to become a voter or to
    /// stay a non-voter.
    pub intents: Vec<(ReplicaNumber, LearnerIntent)>,
    /// The revision of the placement decision that this change carries out. It is stored in the new configuration.
    ///
    /// The cluster's metadata group decides which members each group should have, and gives each decision a revision.
    pub revision: Revision,
}

impl TargetMembers {
    /// Returns the members of `configuration`, as the starting point for a change.
    #[must_use]
    pub fn of(configuration: &Configuration) -> Self {
        Self {
            voters: configuration.voters.clone(),
            learners: configuration.learners.clone(),
            intents: configuration.plan().intents.clone(),
            revision: configuration.plan().wanted_at.clone(),
        }
    }

    /// Removes the member with this number, whether it is a voter or a learner.
    pub fn remove(&mut self, number: ReplicaNumber) {
        self.voters.retain(|it| it.number != number);
        self.learners.retain(|it| it.number != number);
        self.intents.retain(|it| it.0 != number);
    }

    /// Adds `member` as a voter, replacing any voter or learner with the same number.
    pub fn set_voter(&mut self, member: Member) {
        self.remove(member.number);
        self.voters.push(member);
        self.voters.sort_unstable();
    }

    /// Adds `member` as a learner with the given intent, replacing any voter or learner with the same number.
    pub fn set_learner(&mut self, member: Member, intent: Option<LearnerIntent>) {
        self.remove(member.number);
        self.learners.push(member);
        self.learners.sort_unstable();
        self.intents.extend(intent.map(|it| (member.number, it)));
        self.intents.sort_unstable_by_key(|it| it.0);
    }
}

/// The reason why a membership change did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// This replica is not the leader. Send the request to the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// The configuration in force is not the one that the caller expected. Read it again before retrying.
    Changed {
        /// The log index of the configuration in force.
        configuration: Index,
    },
    /// Another membership change is still in progress. Retry later.
    InProgress,
    /// The leader has not committed an entry of its own term yet. Retry later.
    NoCommitInTerm,
    /// A leadership transfer is in progress. Retry soon.
    Transferring,
    /// The new configuration would have no quorum, because too many voters are fenced (excluded from quorums after they
    /// lost data). Retry when they have been readmitted.
    Fenced,
    /// The configuration in force already equals the target.
    Unchanged,
    /// A new voter has not acknowledged the entry of the configuration in force. Add it as a learner first, and wait
    /// until it has caught up.
    Behind {
        /// The new voter that is behind.
        member: ReplicaNumber,
    },
    /// The target members do not form a valid configuration.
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
            Self::InProgress => write!(formatter, "another change of members is under way"),
            Self::NoCommitInTerm => {
                write!(formatter, "the leader has not committed in its term yet")
            }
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
    /// Starts a membership change, and returns the configuration entry that was appended. `expected` is the log index
    /// of the configuration on which the caller based `target`.
    ///
    /// If the voters change, this entry is a joint configuration, and the leader later appends the final configuration
    /// by itself. The change is complete when the final configuration is committed.
    ///
    /// # Errors
    /// Fails if the change is invalid or cannot start now. Nothing is appended in that case.
    pub fn change_members(
        &mut self,
        expected: Index,
        target: TargetMembers,
        effects: &mut Vec<Effect>,
    ) -> Result<ProposedEntry, ChangeError> {
        let leader_state = self.require_can_change(expected)?;
        let next = self.configuration_towards(target)?;
        let is_behind = |voter: &&Member| {
            let progress = leader_state.progress(voter.number);
            let matched = progress.map(Progress::match_index);
            !self.configuration().is_voter(voter.number) && matched < Some(expected)
        };
        if let Some(behind) = next.voters.iter().find(is_behind) {
            let member = behind.number;
            return Err(ChangeError::Behind { member });
        }
        let is_unfenced = |number| {
            !leader_state
                .progress(number)
                .is_some_and(Progress::is_fenced)
        };
        if !quorum::is_quorum(&next, is_unfenced) {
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

    /// Appends a configuration that has the same members, and seals the group (see [`Plan::is_sealed`]). Once that
    /// entry is committed, every future leader has it. The core itself treats a sealed group like any other.
    ///
    /// # Errors
    /// Fails if the group is sealed already, or if no configuration can be appended now.
    pub fn seal(&mut self, effects: &mut Vec<Effect>) -> Result<ProposedEntry, ChangeError> {
        self.require_can_change(self.configuration_index())?;
        let current = self.configuration();
        if current.plan().is_sealed {
            return Err(ChangeError::Unchanged);
        }
        let sealed = current.clone().with_plan(Plan {
            is_sealed: true,
            ..current.plan().clone()
        });
        Ok(self.append_configuration(sealed, effects))
    }

    /// Returns the leader's state if this replica may append a configuration that follows the one at index `expected`.
    fn require_can_change(&self, expected: Index) -> Result<&Leader, ChangeError> {
        let leader = self.leader();
        let RoleState::Leader(leader_state) = &self.role else {
            return Err(ChangeError::NotLeader { leader });
        };
        if leader_state.transfer.is_some() {
            return Err(ChangeError::Transferring);
        }
        let configuration = self.configuration_index();
        if expected != configuration {
            return Err(ChangeError::Changed { configuration });
        }
        if configuration > self.commit_index || self.configuration().is_joint() {
            return Err(ChangeError::InProgress);
        }
        if !self.has_committed_in_term() {
            return Err(ChangeError::NoCommitInTerm);
        }
        Ok(leader_state)
    }

    /// Makes the next `flush` probe each learner that has not responded to this leader yet. A probe is an append that
    /// tests where the logs match. Earlier probes may have been lost because the learner's node had not created the
    /// replica yet.
    pub fn probe_new_learners(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let configuration = current_configuration(&self.configurations);
        let mut has_probes = false;
        for (number, progress) in &mut leader.members {
            if !configuration.is_voter(*number) && progress.echoed_round() == Round(0) {
                progress.become_probe(progress.next_index());
                has_probes = true;
            }
        }
        if has_probes {
            self.heartbeat_early(effects);
        }
    }

    /// Returns the next configuration on the path to `target`, which is a joint configuration if the voters change.
    fn configuration_towards(&self, target: TargetMembers) -> Result<Configuration, ChangeError> {
        let current = self.configuration();
        if target == TargetMembers::of(current) {
            return Err(ChangeError::Unchanged);
        }
        let (voters, learners) = (target.voters, target.learners);
        let changes_node = |member: &Member| {
            current
                .node_of(member.number)
                .is_some_and(|node| node != member.node)
        };
        if voters.iter().chain(&learners).any(changes_node) {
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
            wanted_at: target.revision,
            is_sealed: current.plan().is_sealed,
        });
        next.check().map(|()| next).map_err(ChangeError::Invalid)
    }

    /// Appends `configuration` to the leader's log, and puts it in force.
    pub(crate) fn append_configuration(
        &mut self,
        configuration: Configuration,
        effects: &mut Vec<Effect>,
    ) -> ProposedEntry {
        let (current, count) = (self.configuration(), self.configurations.len());
        assert!(
            count == 1,
            "a change begins, and {count} configurations are in question"
        );
        assert!(
            configuration.is_joint()
                || current.is_joint()
                || configuration.voters == current.voters,
            "voters change without a joint step: {current:?} -> {configuration:?}"
        );
        let mut payload = Vec::new();
        configuration.encode(&mut payload);
        let proposed = self.append_internal(EntryKind::Configuration, payload, effects);
        self.enter_configuration(proposed.position.index, configuration, effects);
        proposed
    }

    /// Puts `configuration` in force. Called when its entry has been appended at `index`.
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

    /// Discards the configurations whose entries were truncated, from index `from` on. The newest remaining
    /// configuration is then in force.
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

    /// Discards all committed configurations except the newest, because no truncation can bring them back.
    pub(crate) fn forget_old_configurations(&mut self) {
        // Fast path: the cached flag `has_only_voters` is set only if there is a single configuration (see
        // `voter_flags`).
        if self.has_only_voters {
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

    /// Recomputes the cached flags `is_sole_voter` and `has_only_voters`. Must be called whenever `configurations`
    /// changes.
    pub(crate) fn update_voter_flags(&mut self) {
        (self.is_sole_voter, self.has_only_voters) = self.voter_flags();
        // After startup, a replica normally waits for the other members to confirm that its disk was not rolled back. A
        // sole voter skips this check.
        if let Some(recall) = &mut self.memory.recall {
            recall.is_startup_check &= !self.is_sole_voter;
        }
        if !self.configuration().is_only_voter(self.number) {
            self.listen_left_ticks = None;
        }
    }

    /// Computes the flags `(alone, all_vote)`:
    /// * `alone`: this replica is the only voter.
    /// * `all_vote`: this replica is a voter, there are no learners, and the configuration is not joint.
    ///
    /// Both flags are false while the configuration in force is uncommitted.
    pub(crate) fn voter_flags(&self) -> (bool, bool) {
        let is_committed = self.configurations.len() == 1;
        let (own, configuration) = (self.number, self.configuration());
        let alone = is_committed && configuration.is_only_voter(own);
        let all_vote = is_committed
            && !configuration.is_joint()
            && configuration.learners.is_empty()
            && configuration.is_voter(own);
        (alone, all_vote)
    }

    /// Returns whether this replica is a voter in the configuration in force, or in an earlier one that a truncation
    /// could bring back.
    ///
    /// Such a replica may campaign even while it is being removed. Until its removal is committed, it may be the only
    /// replica whose log is recent enough to win an election. It does not count its own vote then (thesis 4.2.2).
    pub(crate) fn may_be_voter(&self) -> bool {
        self.configurations
            .iter()
            .any(|(_, configuration)| configuration.is_voter(self.number))
    }

    /// Takes the next step of a membership change once the configuration in force is committed. The leader appends the
    /// final configuration after a joint one, or hands over leadership if it is no longer a voter.
    pub(crate) fn continue_change(&mut self, effects: &mut Vec<Effect>) {
        // Fast path: `has_only_voters` implies that the configuration is not joint, and that this replica is a voter.
        if self.has_only_voters {
            return;
        }
        if self.configuration_index() > self.commit_index || !self.has_committed_in_term() {
            return;
        }
        if self.configuration().is_joint() {
            let final_configuration = self.configuration().without_outgoing();
            self.append_configuration(final_configuration, effects);
        } else if !self.configuration().is_voter(self.number) {
            self.hand_over(effects);
        }
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
