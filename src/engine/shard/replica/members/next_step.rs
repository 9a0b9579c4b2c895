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
pub(super) enum Next {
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
pub(super) struct Situation<'a> {
    pub(super) configuration: &'a Configuration,
    pub(super) leader: ReplicaNumber,
    pub(super) fitness: &'a dyn Fn(Member) -> Fitness,
}

/// Could a group have these members?
pub(super) fn are_valid(wishes: &Wishes) -> bool {
    let mut nodes = [&wishes.voters[..], &wishes.passive].concat();
    nodes.sort_unstable();
    (1..=VOTERS_MAX).contains(&wishes.voters.len())
        && nodes.len() <= MEMBERS_MAX
        && nodes.is_sorted_by(|a, b| a < b)
}

/// The number for a new replica, after this one.
pub(super) fn number_after(greatest: ReplicaNumber) -> Option<ReplicaNumber> {
    greatest.number().checked_add(1).map(ReplicaNumber::new)
}

impl Situation<'_> {
    /// Without wishes, only replacements go on.
    pub(super) fn next_step(&self, wishes: Option<&Wishes>) -> Next {
        let Some(wishes) = wishes else {
            return self.replacement().unwrap_or(Next::Done);
        };
        match self.with_learners_for(wishes) {
            Err(hold) => Next::Wait(Some(hold)),
            Ok(target) if target != TargetMembers::of(self.configuration) => Next::Change(target),
            Ok(_) => self.replacement().unwrap_or_else(|| self.voters(wishes)),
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

    fn is(&self, member: Member, fitness: Fitness) -> bool {
        (self.fitness)(member) == fitness
    }

    /// The member on a node that has made promises. Unlike other learners, it cannot be created again.
    fn promiser_at(&self, node: NodeId) -> Option<Member> {
        let has_voted =
            |it: &Member| self.configuration.intent_of(it.number) == Some(LearnerIntent::Demoted);
        match self.learner_at(node) {
            Some(learner) => Some(learner).filter(has_voted),
            None => self.voter_at(node),
        }
    }

    fn with_learners_for(&self, wishes: &Wishes) -> Result<TargetMembers, Hold> {
        let mut target = TargetMembers::of(self.configuration);
        target.wanted_at = wishes.wanted_at.clone();
        let voting = wishes
            .voters
            .iter()
            .map(|node| (*node, LearnerIntent::Vote));
        let passive = wishes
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
            let is_lost =
                |it: &Member| wishes.renew.contains(&node) && self.is(*it, Fitness::Silent);
            let lost = self.promiser_at(node).filter(is_lost);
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

    fn replacement(&self) -> Option<Next> {
        let learners = self.configuration.learners.iter().copied();
        let mut new = learners.filter(|it| self.configuration.intent_of(it.number).is_none());
        let newest = new.clone().next_back()?;
        if self.voter_at(newest.node).map(|it| it.number) == Some(self.leader) {
            let voters = self.configuration.voters.iter();
            return Some(Next::HandOver(voters.map(|it| it.number).collect()));
        }
        let ready = new.find(|it| self.is(*it, Fitness::UpToDate))?;
        let mut target = TargetMembers::of(self.configuration);
        if let Some(old) = self.voter_at(ready.node) {
            target.remove(old.number);
        }
        target.set_voter(ready);
        // A forced recovery in the middle of a change may leave more successors than can vote.
        (target.voters.len() <= VOTERS_MAX).then_some(Next::Change(target))
    }

    fn voters(&self, wishes: &Wishes) -> Next {
        let Configuration {
            voters, learners, ..
        } = self.configuration;
        // Its node may end such a voter at any moment, so no other change can count on it.
        let may_end =
            |it: &Member| self.learner_at(it.node).is_some() && !self.is(*it, Fitness::Silent);
        if voters.iter().any(may_end) {
            return self.wait(wishes);
        }
        let is_wanted = |it: &Member| wishes.voters.contains(&it.node);
        let joining = learners.iter().copied();
        let joining = joining.filter(|it| is_wanted(it) && self.voter_at(it.node).is_none());
        let (ready, unready): (Vec<_>, Vec<_>) =
            joining.partition(|it| self.is(*it, Fitness::UpToDate));
        let mut leaving: Vec<Member> = voters.iter().copied().filter(|it| !is_wanted(it)).collect();
        leaving.sort_by_key(|it| ((self.fitness)(*it), it.number == self.leader));
        let silent = leaving.partition_point(|it| self.is(*it, Fitness::Silent));
        if !unready.is_empty() {
            // A group that has lost a voter does not wait for all.
            let count = ready.len().min(silent);
            return self.exchange(wishes, &ready[..count], &leaving[..count]);
        }
        match self.exchange(wishes, &ready, &leaving) {
            // A voter that forgot counts again only when it has heard all voters, so the silent ones must go first.
            Next::Wait(Some(Hold::NoQuorum { .. })) if silent > 0 => {
                self.exchange(wishes, &[], &leaving[..silent])
            }
            next @ (Next::Done | Next::Wait(_) | Next::Change(_) | Next::HandOver(_)) => next,
        }
    }

    /// One joint step. If the leader is among those that leave, it is the last of them.
    fn exchange(&self, wishes: &Wishes, joining: &[Member], leaving: &[Member]) -> Next {
        if joining.is_empty() && leaving.is_empty() {
            return self.wait(wishes);
        }
        let mut target = TargetMembers::of(self.configuration);
        for member in leaving {
            target.remove(member.number);
            if wishes.passive.contains(&member.node) && self.learner_at(member.node).is_none() {
                target.set_learner(*member, Some(LearnerIntent::Demoted));
            }
        }
        let fit = target.voters.iter();
        let fit = fit.filter(|it| self.is(**it, Fitness::UpToDate));
        let fit: Vec<ReplicaNumber> = fit.map(|it| it.number).collect();
        joining.iter().for_each(|it| target.set_voter(*it));
        let (up_to_date, needed) = (fit.len() + joining.len(), target.voters.len() / 2 + 1);
        if up_to_date < needed {
            let count = |count| u16::try_from(count).expect("a group has few voters");
            let (up_to_date, needed) = (count(up_to_date), count(needed));
            return Next::Wait(Some(Hold::NoQuorum { up_to_date, needed }));
        }
        match leaving.split_last() {
            Some((last, _)) if last.number == self.leader && !fit.is_empty() => Next::HandOver(fit),
            // Only a voter can take over, so the leader stays for one more step.
            Some((last, others)) if last.number == self.leader => {
                let room = VOTERS_MAX + others.len() - self.configuration.voters.len();
                match (room, others) {
                    (0, []) => Next::Change(target),
                    _ => self.exchange(wishes, &joining[..joining.len().min(room)], others),
                }
            }
            Some(_) | None => Next::Change(target),
        }
    }

    /// No step is possible.
    fn wait(&self, wishes: &Wishes) -> Next {
        let learners = self.configuration.learners.iter().copied();
        let awaited = learners.filter(|it| {
            wishes.voters.contains(&it.node) || !self.configuration.is_passive(it.number)
        });
        let doubted = wishes.renew.iter().filter_map(|it| self.promiser_at(*it));
        let doubted = doubted.filter(|it| !self.is(*it, Fitness::UpToDate));
        match awaited.chain(doubted).min_by_key(|it| (self.fitness)(*it)) {
            None => Next::Done,
            Some(it) => Next::Wait(
                self.is(it, Fitness::Silent)
                    .then_some(Hold::Silent(it.node)),
            ),
        }
    }
}

#[cfg(test)]
#[path = "next_step_tests.rs"]
mod tests;
