//! The next step from the members that a group has to those that are wanted. It depends on nothing but its arguments,
//! so any leader continues where the last one ended.
//!
//! ```text
//!   1 learners      each wanted node gets a member; learners that nobody wants go
//!   2 replacements  a filled learner without an intent votes, in the place of the voter on its node
//!   3 voters        when all who join are filled: they vote and the others go, in one joint step
//!                   a leader that is to go hands over first
//! ```
//!
//! No voter goes before the one that takes its place is filled, and most of the next voters must be up to date.

use margay_raft::configuration::{MEMBERS_MAX, VOTERS_MAX};
use margay_raft::{Configuration, LearnerIntent, Member, TargetMembers};
use margay_types::{NodeId, ReplicaNumber};
use margay_wire::peer::{Hold, Wishes};

/// What a leader knows of a member, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    /// It has not answered for a while.
    Silent,
    /// It lacks entries, forgot promises, or has had no time to answer.
    Behind,
    /// It can be counted on.
    UpToDate,
}

/// What a leader does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Nothing: the members are as wanted.
    Done,
    /// Nothing yet. With a reason if that may not pass by itself.
    Wait(Option<Hold>),
    /// It changes the members.
    Change(TargetMembers),
    /// It lets one of these lead.
    HandOver(Vec<ReplicaNumber>),
}

/// A group whose configuration is committed, and not joint.
pub(super) struct StepPlanner<'a> {
    pub(super) configuration: &'a Configuration,
    pub(super) leader: ReplicaNumber,
    pub(super) fitness: &'a dyn Fn(Member) -> Fitness,
}

/// Could a group have these members?
pub(super) fn are_valid(request: &Wishes) -> bool {
    let mut nodes = [&request.voters[..], &request.passive].concat();
    nodes.sort_unstable();
    (1..=VOTERS_MAX).contains(&request.voters.len())
        && nodes.len() <= MEMBERS_MAX
        && nodes.is_sorted_by(|a, b| a < b)
}

/// The number for a new replica, after this one.
pub(super) fn number_after(greatest: ReplicaNumber) -> Option<ReplicaNumber> {
    greatest.number().checked_add(1).map(ReplicaNumber::new)
}

impl StepPlanner<'_> {
    /// Without wishes, only replacements go on.
    pub(super) fn next_step(&self, request: Option<&Wishes>) -> NextStep {
        let Some(request) = request else {
            return self.replacement_step().unwrap_or(NextStep::Done);
        };
        match self.with_learners_for(request) {
            Err(hold) => NextStep::Wait(Some(hold)),
            Ok(target) if target != TargetMembers::of(self.configuration) => {
                NextStep::Change(target)
            }
            Ok(_) => self
                .replacement_step()
                .unwrap_or_else(|| self.voter_step(request)),
        }
    }

    fn voter_at(&self, node: NodeId) -> Option<Member> {
        let mut voters = self.configuration.voters.iter().copied();
        voters.find(|voter| voter.node == node)
    }

    fn learner_at(&self, node: NodeId) -> Option<Member> {
        let mut learners = self.configuration.learners.iter().copied();
        learners.find(|learner| learner.node == node)
    }

    fn has_fitness(&self, member: Member, fitness: Fitness) -> bool {
        (self.fitness)(member) == fitness
    }

    /// The member on a node that has made promises. Unlike other learners, it cannot be created again.
    fn voter_or_demoted_at(&self, node: NodeId) -> Option<Member> {
        let has_voted =
            |it: &Member| self.configuration.intent_of(it.number) == Some(LearnerIntent::Demoted);
        match self.learner_at(node) {
            Some(learner) => Some(learner).filter(has_voted),
            None => self.voter_at(node),
        }
    }

    fn with_learners_for(&self, request: &Wishes) -> Result<TargetMembers, Hold> {
        let mut target = TargetMembers::of(self.configuration);
        target.wanted_at = request.wanted_at.clone();
        let voting = request
            .voters
            .iter()
            .map(|node| (*node, LearnerIntent::Vote));
        let passive = request
            .passive
            .iter()
            .map(|node| (*node, LearnerIntent::Passive));
        let wanted: Vec<(NodeId, LearnerIntent)> = voting.chain(passive).collect();
        for learner in &self.configuration.learners {
            if wanted.iter().all(|(node, _)| *node != learner.node) {
                target.remove(learner.number);
            }
        }
        let mut greatest = self.configuration.greatest_number();
        for (node, intent) in wanted {
            let (voter, learner) = (self.voter_at(node), self.learner_at(node));
            let is_lost = |it: &Member| {
                request.renew.contains(&node) && self.has_fitness(*it, Fitness::Silent)
            };
            let lost = self.voter_or_demoted_at(node).filter(is_lost);
            if lost.is_some() || (voter, learner) == (None, None) {
                greatest = number_after(greatest).ok_or(Hold::NoNumbers)?;
                if let Some(lost) = learner {
                    target.remove(lost.number);
                }
                let number = greatest;
                target.set_learner(Member { number, node }, voter.is_none().then_some(intent));
            } else if let (None, Some(learner)) = (voter, learner) {
                // A passive member that shall vote needs no other intent: it is promoted once it is up to date.
                let known = self.configuration.intent_of(learner.number);
                if intent == LearnerIntent::Passive && known != Some(LearnerIntent::Demoted) {
                    target.set_learner(learner, Some(intent));
                }
            }
        }
        match target.voters.len() + target.learners.len() <= MEMBERS_MAX {
            true => Ok(target),
            false => Err(Hold::Invalid),
        }
    }

    fn replacement_step(&self) -> Option<NextStep> {
        let learners = self.configuration.learners.iter().copied();
        let mut new = learners.filter(|it| self.configuration.intent_of(it.number).is_none());
        let newest = new.clone().next_back()?;
        if self.voter_at(newest.node).map(|it| it.number) == Some(self.leader) {
            let voters = self.configuration.voters.iter();
            return Some(NextStep::HandOver(voters.map(|it| it.number).collect()));
        }
        let ready = new.find(|it| self.has_fitness(*it, Fitness::UpToDate))?;
        let mut target = TargetMembers::of(self.configuration);
        if let Some(old) = self.voter_at(ready.node) {
            target.remove(old.number);
        }
        target.set_voter(ready);
        // A forced recovery in the middle of a change may leave more successors than can vote.
        (target.voters.len() <= VOTERS_MAX).then_some(NextStep::Change(target))
    }

    fn voter_step(&self, request: &Wishes) -> NextStep {
        let Configuration {
            voters, learners, ..
        } = self.configuration;
        // Its node may end such a voter at any moment, so no other change can count on it.
        let may_end = |it: &Member| {
            self.learner_at(it.node).is_some() && !self.has_fitness(*it, Fitness::Silent)
        };
        if voters.iter().any(may_end) {
            return self.wait_step(request);
        }
        let is_wanted = |it: &Member| request.voters.contains(&it.node);
        let joining = learners.iter().copied();
        let joining = joining.filter(|it| is_wanted(it) && self.voter_at(it.node).is_none());
        let (ready, unready): (Vec<_>, Vec<_>) =
            joining.partition(|it| self.has_fitness(*it, Fitness::UpToDate));
        let mut leaving: Vec<Member> = voters.iter().copied().filter(|it| !is_wanted(it)).collect();
        leaving.sort_by_key(|it| ((self.fitness)(*it), it.number == self.leader));
        let silent = leaving.partition_point(|it| self.has_fitness(*it, Fitness::Silent));
        if !unready.is_empty() {
            // A group that has lost a voter does not wait for all.
            let count = ready.len().min(silent);
            return self.joint_step(request, &ready[..count], &leaving[..count]);
        }
        match self.joint_step(request, &ready, &leaving) {
            // A voter that forgot counts again only when it has heard all voters, so the silent ones must go first.
            NextStep::Wait(Some(Hold::NoQuorum { .. })) if silent > 0 => {
                self.joint_step(request, &[], &leaving[..silent])
            }
            next @ (NextStep::Done
            | NextStep::Wait(_)
            | NextStep::Change(_)
            | NextStep::HandOver(_)) => next,
        }
    }

    /// One joint step. If the leader is among those that leave, it is the last of them.
    fn joint_step(&self, request: &Wishes, joining: &[Member], leaving: &[Member]) -> NextStep {
        if joining.is_empty() && leaving.is_empty() {
            return self.wait_step(request);
        }
        let mut target = TargetMembers::of(self.configuration);
        for member in leaving {
            target.remove(member.number);
            if request.passive.contains(&member.node) && self.learner_at(member.node).is_none() {
                target.set_learner(*member, Some(LearnerIntent::Demoted));
            }
        }
        let fit = target.voters.iter();
        let fit = fit.filter(|it| self.has_fitness(**it, Fitness::UpToDate));
        let fit: Vec<ReplicaNumber> = fit.map(|it| it.number).collect();
        joining.iter().for_each(|it| target.set_voter(*it));
        let (up_to_date, needed) = (fit.len() + joining.len(), target.voters.len() / 2 + 1);
        if up_to_date < needed {
            let count = |count| u16::try_from(count).expect("a group has few voters");
            let (up_to_date, needed) = (count(up_to_date), count(needed));
            return NextStep::Wait(Some(Hold::NoQuorum { up_to_date, needed }));
        }
        match leaving.split_last() {
            Some((last, _)) if last.number == self.leader && !fit.is_empty() => {
                NextStep::HandOver(fit)
            }
            // Only a voter can take over, so the leader stays for one more step.
            Some((last, others)) if last.number == self.leader => {
                let free_slots = VOTERS_MAX + others.len() - self.configuration.voters.len();
                match (free_slots, others) {
                    (0, []) => NextStep::Change(target),
                    _ => {
                        self.joint_step(request, &joining[..joining.len().min(free_slots)], others)
                    }
                }
            }
            Some(_) | None => NextStep::Change(target),
        }
    }

    /// No step is possible.
    fn wait_step(&self, request: &Wishes) -> NextStep {
        let learners = self.configuration.learners.iter().copied();
        let awaited = learners.filter(|it| {
            request.voters.contains(&it.node) || !self.configuration.is_passive(it.number)
        });
        let suspected = request
            .renew
            .iter()
            .filter_map(|it| self.voter_or_demoted_at(*it));
        let suspected = suspected.filter(|it| !self.has_fitness(*it, Fitness::UpToDate));
        match awaited
            .chain(suspected)
            .min_by_key(|it| (self.fitness)(*it))
        {
            None => NextStep::Done,
            Some(it) => NextStep::Wait(
                self.has_fitness(it, Fitness::Silent)
                    .then_some(Hold::Silent(it.node)),
            ),
        }
    }
}

#[cfg(test)]
#[path = "next_step_tests.rs"]
mod tests;
