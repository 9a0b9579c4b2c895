//! Implements *forced recovery*: on an operator's command, a group that cannot regain its quorum continues with the log
//! of a single replica. That replica *takes over* the group. For example:
//!
//! ```text
//!   before:  voters 1, 2 and 3, of which 2 and 3 are lost or stuck
//!   after:   voter 1, and new learners 4 and 5 on the nodes of 2 and 3
//! ```
//!
//! The chosen replica becomes the leader of a new term without asking other replicas. It appends its no-op, and then a
//! configuration in which it is the only voter. New learners replace the other members. The code that drives Raft later
//! promotes these learners. Entries that only the other replicas had are lost.
//!
//! The old voters must not continue the group in parallel, so they *stand aside*: they stop counting towards quorums.
//! Reachable voters are told to do so before the recovery. The others do so when they learn of the recovery from the
//! group's *history*, the list of forced recoveries that is stored in the configuration.

use crate::interface::configuration::{Configuration, Member};
use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::plan::{LearnerIntent, Plan};
use crate::replica::Replica;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{History, ReplicaNumber};

impl Replica {
    /// Starts a forced recovery: makes this replica the only voter, so that it elects itself regardless of the other
    /// replicas' logs.
    ///
    /// `history` is the group's list of forced recoveries, including this one. `learners` are the new replicas that
    /// replace the other members. Once this replica is the leader, it appends a configuration entry with both. If the
    /// process ends before that entry is durable, the old configuration applies again after the restart.
    ///
    /// # Panics
    /// Panics if this replica is not a member of any configuration that it knows.
    pub fn take_over(
        &mut self,
        learners: Vec<Member>,
        history: History,
        effects: &mut Vec<Effect>,
    ) {
        let mut members = self.configurations.iter().flat_map(|(_, it)| it.members());
        let own = members.find(|member| member.number == self.number);
        assert!(own.is_some(), "{} is no member", self.number);
        let sole_voter = Configuration {
            voters: own.into_iter().collect(),
            history: self.configuration().history.clone(),
            ..Configuration::default()
        };
        drop(members);
        let new_configuration = Configuration {
            learners,
            history,
            ..sole_voter.clone()
        };
        self.memory.takeover_configuration =
            Some(Box::new(self.with_inherited_plan(new_configuration)));
        self.memory.evidence = None;
        self.memory.recall = None;
        self.listen_left_ticks = None;
        self.become_follower(self.hard_state.term, effects);
        // Keep only the first configuration, which is the committed one, and replace its members.
        self.configurations.truncate(1);
        if let Some((index, configuration)) = self.configurations.first_mut() {
            *configuration = sole_voter;
            effects.push(Effect::ConfigurationChanged { index: *index });
        }
        self.update_voter_flags();
        if !self.hard_state.standing.is_intact() {
            self.memory.standing_to_save = Some(self.hard_state.standing);
            self.hard_state.standing = Standing::Intact;
            let standing = Standing::Intact;
            effects.push(Effect::StandingChanged { standing });
        }
        self.finish_input(effects);
    }

    /// Returns whether `take_over` was called, and this replica is still waiting to become the leader.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        self.memory.takeover_configuration.is_some() && self.is_sole_voter
    }

    /// Carries the current configuration's `Plan` over into `new_configuration`:
    /// * Each new learner inherits the intent (to become a voter, or to stay passive) of the old learner on its node.
    ///   `Demoted` becomes `Passive`, because the new learner has never been a voter.
    /// * The greatest replica number used so far is kept, so that no number is reused.
    /// * A sealed group stays sealed.
    ///
    /// Adds no plan if both configurations fit version 1 of the encoding, which has no plans.
    fn with_inherited_plan(&self, new_configuration: Configuration) -> Configuration {
        let before = self.configuration();
        if before.fits_version_1() && new_configuration.fits_version_1() {
            return new_configuration;
        }
        let intent_of = |new: &Member| {
            let old = before.members().find(|old| old.node == new.node)?;
            match before.intent_of(old.number)? {
                LearnerIntent::Vote => Some((new.number, LearnerIntent::Vote)),
                LearnerIntent::Passive | LearnerIntent::Demoted => {
                    Some((new.number, LearnerIntent::Passive))
                }
            }
        };
        let plan = Plan {
            greatest_number: before.greatest_number(),
            intents: new_configuration
                .learners
                .iter()
                .filter_map(intent_of)
                .collect(),
            is_sealed: before.plan().is_sealed,
            ..Plan::default()
        };
        new_configuration.with_plan(plan)
    }

    /// Makes this replica a follower that knows no leader. Call this before the replica stops receiving inputs.
    pub fn resign(&mut self, effects: &mut Vec<Effect>) {
        self.become_follower(self.hard_state.term, effects);
        self.finish_input(effects);
    }

    /// Excludes this replica from all quorums, because an operator has chosen the replica `survivor` to take over. This
    /// replica is marked as `Standing::Split`, so that no leader lets it count again.
    pub fn stand_aside(&mut self, survivor: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.split(survivor, Position::ZERO, effects);
        self.finish_input(effects);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::effects::Role;
    use crate::interface::entry::{EntryKind, EntryView};
    use crate::tests::stage::*;
    use alloc::vec;

    /// No other member responds, and the replica's log ends with an uncommitted entry.
    #[test]
    fn a_replica_that_takes_over_leads_alone_and_keeps_its_whole_log() {
        let mut stage = Stage::started(voters(&[1, 2, 3]), &[1, 1]);
        let learners = members(&[4, 5]);
        stage
            .replica
            .take_over(learners.clone(), History::FIRST, &mut stage.effects);
        stage.tick(1);
        stage.write_all();
        stage.write_all();
        assert_eq!(stage.replica.role(), Role::Leader);
        assert_eq!(
            stage.replica.commit_index(),
            index(4),
            "and two entries of its own"
        );
        let configuration = stage.replica.configuration();
        assert_eq!(configuration.voters, members(&[1]));
        assert_eq!(configuration.learners, learners);
    }

    #[test]
    fn a_replica_that_stands_aside_campaigns_only_by_taking_over() {
        let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1]);
        stage.replica.stand_aside(number(3), &mut stage.effects);
        stage.write_all();
        stage.tick(10 * ELECTION_TICKS);
        assert_eq!(stage.replica.role(), Role::Follower);
        assert_eq!(stage.replica.standing(), Standing::Split);
        let evidence = stage.replica.evidence().expect("who goes on");
        assert_eq!(evidence.by, number(3));
        // A replica that has stood aside cannot win an election, but an operator may still choose it to take over.
        stage
            .replica
            .take_over(vec![], History::FIRST, &mut stage.effects);
        stage.tick(1);
        stage.write_all();
        assert_eq!(stage.replica.role(), Role::Leader);
    }

    #[test]
    fn intact_standing_is_saved_only_after_the_new_configuration() {
        let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1]);
        stage.replica.stand_aside(number(3), &mut stage.effects);
        stage.write_all();
        stage
            .replica
            .take_over(vec![], History::FIRST, &mut stage.effects);
        stage.tick(1);
        stage.write_all();
        assert_eq!(stage.replica.role(), Role::Leader);
        let is_intact = |it: &Effect| {
            matches!(it, Effect::SaveHardState { hard_state, .. }
                if hard_state.standing.is_intact() && hard_state.term.number() > 1)
        };
        let is_configuration_change =
            |it: &Effect| matches!(it, Effect::ConfigurationChanged { .. });
        let members = stage
            .effects
            .iter()
            .rposition(is_configuration_change)
            .unwrap();
        assert!(stage.effects.iter().position(is_intact).unwrap() > members);
    }

    /// Before the takeover completes, another leader changes the configuration. When the replica later wins an ordinary
    /// election, it must keep that configuration.
    #[test]
    fn another_leaders_configuration_cancels_a_takeover() {
        let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1, 1]);
        stage
            .replica
            .take_over(members(&[4, 5]), History::FIRST, &mut stage.effects);
        let next = with_learners(&[1, 2, 3], &[4]);
        let mut payload = vec![];
        next.encode(&mut payload);
        let change = EntryView {
            position: position(5, 3),
            kind: EntryKind::Configuration,
            size_bytes: 99,
            payload: &payload,
        };
        stage.on_append(2, append(5, position(1, 2), 3, 3), &[change]);
        stage.write_all();
        stage.campaign();
        stage.win();
        assert_eq!(*stage.replica.configuration(), next);
    }
}
