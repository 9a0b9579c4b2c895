//! Computes the next step that takes a Raft group from its current members towards the requested members (`Wishes`).
//!
//! A change takes several steps, and the leader may fail between any two. The computation keeps no state of its own, so
//! a new leader continues where the previous leader stopped.
//!
//! A *learner* is a member without a vote. Its *intent* is `Vote` if it is to become a voter, `Passive` if it is to
//! stay a learner, or `Demoted` if it is a former voter that stays as a learner. A learner without an intent is a
//! *replacement*: it is to take the place of the voter on its own node.
//!
//! The steps are tried in this order:
//!
//! 1. Add a learner on each requested node that has no member, and remove the learners that are not requested.
//! 2. Let a replacement that has caught up take over the vote of the voter on its node.
//! 3. When all joining learners have caught up, promote them and remove the leaving voters, in one step of joint
//!    consensus. A majority of the resulting voters must be up to date. If the leader is leaving, it normally transfers
//!    its leadership first.
//!
//! Leaving voters that have stopped responding may be removed earlier; see `voter_step`.

use margay_raft::configuration::{MEMBERS_MAX, VOTERS_MAX};
use margay_raft::{Configuration, LearnerIntent, Member, TargetMembers};
use margay_types::{NodeId, ReplicaNumber};
use margay_wire::peer::{Hold, Wishes};

/// The leader's assessment of a member, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    /// The member has not responded for an election timeout.
    Silent,
    /// The member is neither silent nor up to date. For example, it lacks entries, has lost data in a disk rollback, or
    /// has not had time to respond.
    Behind,
    /// The member responds and has caught up, so a quorum can rely on it.
    UpToDate,
}

/// The next action of the leader in a membership change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Do nothing, because the members are as requested. If there is no request, this only means that no replacement
    /// can advance now.
    Done,
    /// Wait. The `Hold`, if any, names an obstacle that may not go away by itself.
    Wait(Option<Hold>),
    /// Change the configuration to these members.
    Change(TargetMembers),
    /// Transfer leadership to one of these members.
    HandOver(Vec<ReplicaNumber>),
}

/// The inputs for planning a step. `configuration` must be committed, and must not be joint.
pub(super) struct StepPlanner<'a> {
    pub(super) configuration: &'a Configuration,
    pub(super) leader: ReplicaNumber,
    pub(super) fitness: &'a dyn Fn(Member) -> Fitness,
}

/// Returns whether the requested members are valid: there is at least one voter, there are not too many voters or
/// members, and no node appears twice.
pub(super) fn is_valid_request(request: &Wishes) -> bool {
    let mut nodes = [&request.voters[..], &request.passive].concat();
    nodes.sort_unstable();
    (1..=VOTERS_MAX).contains(&request.voters.len())
        && nodes.len() <= MEMBERS_MAX
        && nodes.is_sorted_by(|a, b| a < b)
}

/// Returns the replica number that follows `greatest`, or `None` if the numbers are exhausted.
pub(super) fn number_after(greatest: ReplicaNumber) -> Option<ReplicaNumber> {
    greatest.number().checked_add(1).map(ReplicaNumber::new)
}

impl StepPlanner<'_> {
    /// Returns the next step towards `request`. Without a request, only replacements that have already begun are
    /// continued.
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

    /// Returns the member on `node` that may have voted, and so must not be created again under the same replica
    /// number. If the node has a learner, only that learner is considered, and it is returned if it is `Demoted`.
    /// Otherwise returns the node's voter, if any.
    fn voter_or_demoted_at(&self, node: NodeId) -> Option<Member> {
        let is_demoted =
            |it: &Member| self.configuration.intent_of(it.number) == Some(LearnerIntent::Demoted);
        match self.learner_at(node) {
            Some(learner) => Some(learner).filter(is_demoted),
            None => self.voter_at(node),
        }
    }

    /// Plans step 1: returns the current members, with learners added and removed as `request` requires.
    ///
    /// `request.renew` lists the nodes whose data directories were replaced. Such a node gets a new learner if its
    /// voter or demoted voter is silent.
    fn with_learners_for(&self, request: &Wishes) -> Result<TargetMembers, Hold> {
        let mut target = TargetMembers::of(self.configuration);
        target.revision = request.wanted_at.clone();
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
                // Change the intent only to `Passive`. A passive learner that is to become a voter needs no new intent,
                // because `voter_step` promotes any up-to-date learner on a node in `request.voters`.
                let current_intent = self.configuration.intent_of(learner.number);
                if intent == LearnerIntent::Passive
                    && current_intent != Some(LearnerIntent::Demoted)
                {
                    target.set_learner(learner, Some(intent));
                }
            }
        }
        match target.voters.len() + target.learners.len() <= MEMBERS_MAX {
            true => Ok(target),
            false => Err(Hold::Invalid),
        }
    }

    /// Plans step 2: moves a vote to a replacement that has caught up. If the newest replacement is for the leader
    /// itself, hands over leadership first. Returns `None` if no replacement can advance.
    fn replacement_step(&self) -> Option<NextStep> {
        let learners = self.configuration.learners.iter().copied();
        let mut replacements =
            learners.filter(|it| self.configuration.intent_of(it.number).is_none());
        let newest = replacements.clone().next_back()?;
        if self.voter_at(newest.node).map(|it| it.number) == Some(self.leader) {
            let voters = self.configuration.voters.iter();
            return Some(NextStep::HandOver(voters.map(|it| it.number).collect()));
        }
        let ready = replacements.find(|it| self.has_fitness(*it, Fitness::UpToDate))?;
        let mut target = TargetMembers::of(self.configuration);
        if let Some(old) = self.voter_at(ready.node) {
            target.remove(old.number);
        }
        target.set_voter(ready);
        // Check the limit of voters. If an operator has forced the group to continue without its quorum in the middle
        // of a change, there may be more replacements than the limit allows.
        (target.voters.len() <= VOTERS_MAX).then_some(NextStep::Change(target))
    }

    /// Plans step 3: promotes the joining learners, and removes the leaving voters.
    fn voter_step(&self, request: &Wishes) -> NextStep {
        let Configuration {
            voters, learners, ..
        } = self.configuration;
        // A node shuts down its voter when it creates the replacement, which can happen at any moment. So wait while a
        // responsive voter has a replacement, because no other change can rely on that voter.
        let may_shut_down = |it: &Member| {
            self.learner_at(it.node).is_some() && !self.has_fitness(*it, Fitness::Silent)
        };
        if voters.iter().any(may_shut_down) {
            return self.wait_or_done(request);
        }
        let is_wanted = |it: &Member| request.voters.contains(&it.node);
        let joining = learners.iter().copied();
        let joining = joining.filter(|it| is_wanted(it) && self.voter_at(it.node).is_none());
        let (ready, unready): (Vec<_>, Vec<_>) =
            joining.partition(|it| self.has_fitness(*it, Fitness::UpToDate));
        let mut leaving: Vec<Member> = voters.iter().copied().filter(|it| !is_wanted(it)).collect();
        // Silent voters come first. The leader counts as up to date, so it comes last.
        leaving.sort_by_key(|it| ((self.fitness)(*it), it.number == self.leader));
        let silent_count = leaving.partition_point(|it| self.has_fitness(*it, Fitness::Silent));
        if !unready.is_empty() {
            // Some learners are not ready, but do not let that delay the removal of failed voters. Swap silent voters
            // for ready learners, one for one.
            let count = ready.len().min(silent_count);
            return self.joint_step(request, &ready[..count], &leaving[..count]);
        }
        match self.joint_step(request, &ready, &leaving) {
            // Too few of the resulting voters are up to date. The silent voters may be the cause: a voter that has lost
            // data counts as up to date only after it has heard from all other voters. So remove the silent voters
            // first.
            NextStep::Wait(Some(Hold::NoQuorum { .. })) if silent_count > 0 => {
                self.joint_step(request, &[], &leaving[..silent_count])
            }
            next @ (NextStep::Done
            | NextStep::Wait(_)
            | NextStep::Change(_)
            | NextStep::HandOver(_)) => next,
        }
    }

    /// Plans one step of joint consensus that promotes `joining` and removes `leaving`. If the leader is in `leaving`,
    /// it must be the last element.
    fn joint_step(&self, request: &Wishes, joining: &[Member], leaving: &[Member]) -> NextStep {
        if joining.is_empty() && leaving.is_empty() {
            return self.wait_or_done(request);
        }
        let mut target = TargetMembers::of(self.configuration);
        for member in leaving {
            target.remove(member.number);
            if request.passive.contains(&member.node) && self.learner_at(member.node).is_none() {
                target.set_learner(*member, Some(LearnerIntent::Demoted));
            }
        }
        let successors = target.voters.iter();
        let successors = successors.filter(|it| self.has_fitness(**it, Fitness::UpToDate));
        let successors: Vec<ReplicaNumber> = successors.map(|it| it.number).collect();
        joining.iter().for_each(|it| target.set_voter(*it));
        let (up_to_date, needed) = (
            successors.len() + joining.len(),
            target.voters.len() / 2 + 1,
        );
        if up_to_date < needed {
            let count = |count| u16::try_from(count).expect("a group has few voters");
            let (up_to_date, needed) = (count(up_to_date), count(needed));
            return NextStep::Wait(Some(Hold::NoQuorum { up_to_date, needed }));
        }
        match leaving.split_last() {
            Some((last, _)) if last.number == self.leader && !successors.is_empty() => {
                NextStep::HandOver(successors)
            }
            // The leader is leaving, but no other current voter that stays is up to date, so none can take over. Keep
            // the leader for one more step, and promote as many learners as fit. If that step would change nothing,
            // remove the leader anyway.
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

    /// Called when no step is possible. Returns `Wait` if the change still depends on some member, and otherwise
    /// `Done`.
    fn wait_or_done(&self, request: &Wishes) -> NextStep {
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
