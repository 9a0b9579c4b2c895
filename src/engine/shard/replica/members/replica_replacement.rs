//! Replaces a damaged, stopped or lost replica by a new replica on the same node.
//!
//! A replica that has lost data must not vote again under its old identity. So the node gets a new replica with the
//! next unused replica number:
//!
//! 1. At the request of an operator or of the node, the leader adds the new replica as a learner (a member without a
//!    vote).
//! 2. When that entry is committed, the leader sends the node an *invitation*. The node then shuts down the old
//!    replica, and creates the new replica.
//! 3. The leader sends the log, or a checkpoint and the log after it.
//! 4. Once the new replica has caught up, one step of joint consensus moves the vote from the old replica to the new
//!    replica.
//!
//! An ordinary learner has an *intent* (`LearnerIntent`, imported here as `Purpose`): to vote later, or to stay
//! passive. A learner without an intent replaces the voter on its node. The configuration itself thus shows that a
//! replacement is in progress, so any leader can finish it, even after the operator has disconnected. The type `Intent`
//! is unrelated: it says whether a request is a dry run.
//!
//! If the old replica is itself a learner, it is replaced in a single step. The new learner inherits its intent, except
//! that `Demoted` (a former voter) becomes `Passive`.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::Environment;
use crate::shard::replica::members::next_step::number_after;
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_raft::{
    ChangeError, Configuration, LearnerIntent as Purpose, Member, MemberProgress, ReplicationMode,
    TargetMembers,
};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, NodeId, ReplicaNumber};
use margay_wire::admin::{Intent, ReplaceRefusal, ReplaceStep, Replacement, ReplicaReplace};
use margay_wire::peer::Invitation;
use margay_wire::refusal::Refusal;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

/// A replacement in progress: the new replica, and the old replica on the same node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingReplacement {
    /// The replica that is being replaced. It is `None`, for example, in these cases:
    ///
    /// * A forced recovery, in which an operator lets the group continue without its quorum, has removed the old voter.
    /// * `new` is an ordinary learner that is being promoted.
    /// * The value was built by `invite_all`, which does not need this field.
    old: Option<Member>,
    new: Member,
}

impl PendingReplacement {
    /// Returns the replacements that are in progress in `configuration`. There can be several if a second voter was
    /// lost meanwhile, or if a forced recovery has reduced the group to one replica.
    ///
    /// In a joint configuration, the result has an item for every joining voter, even for an ordinary learner that is
    /// being promoted.
    fn all_of(configuration: &Configuration) -> Vec<Self> {
        let (from, to) = if configuration.is_joint() {
            (&configuration.outgoing_voters, &configuration.voters)
        } else {
            (&configuration.voters, &configuration.learners)
        };
        let new = to.iter().filter(|new| !from.contains(new)).copied();
        let new = new.filter(|new| configuration.intent_of(new.number).is_none());
        let replacements = new.map(|new| Self {
            old: from.iter().find(|old| old.node == new.node).copied(),
            new,
        });
        replacements.collect()
    }

    /// Returns the replacement that is in progress on `node`, if any.
    fn at(configuration: &Configuration, node: NodeId) -> Option<Self> {
        let all = Self::all_of(configuration);
        all.into_iter().find(|pending| pending.new.node == node)
    }

    /// Returns the number of the old replica, or the default number if `old` is `None`.
    fn old_number(&self) -> ReplicaNumber {
        self.old.map_or(ReplicaNumber::default(), |old| old.number)
    }
}

/// Returns whether `learner` is to replace a voter, but must wait for a newer replacement (one with a higher replica
/// number). While it waits, the voter on the learner's node must not be shut down.
pub(crate) fn waits_for_newer(configuration: &Configuration, learner: ReplicaNumber) -> bool {
    let all = PendingReplacement::all_of(configuration);
    let is_for_learner = |it: &PendingReplacement| it.new.number == learner && it.old.is_some();
    all.iter().any(is_for_learner) && all.iter().any(|it| it.new.number > learner)
}

/// The leader's decision on a request to replace a replica: either just respond, or begin a replacement.
enum Plan {
    Answer(Replacement),
    Begin(PendingReplacement),
}

impl Group {
    /// Handles an operator's request to replace the replica on a node. A repeated request returns the progress of the
    /// replacement.
    pub(crate) fn replace_replica<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        request: &ReplicaReplace,
    ) -> Result<Replacement, Refusal> {
        match self.require_leader()?.plan_replacement(request)? {
            Plan::Answer(answer) => Ok(answer),
            Plan::Begin(pending) => self.begin_replacing(context, pending),
        }
    }

    /// Handles a node's report that its replica of this group is damaged. If this replica is the leader, and the member
    /// on that node has been silent for an election timeout, tries to replace it. Refusals are ignored, because the
    /// node repeats its report.
    pub(crate) fn replace_damaged<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        replica: Option<ReplicaNumber>,
    ) {
        if self
            .as_leader()
            .is_some_and(|leader| leader.is_silent_at(node))
        {
            // The damaged log may name a replica that has since been replaced. So use the number only if it names a
            // current learner. Otherwise the request applies to the node's current replica.
            let learners = &self.replica.configuration().learners;
            let replica = replica.filter(|it| learners.iter().any(|learner| learner.number == *it));
            let request = ReplicaReplace {
                group: self.id(),
                node,
                replica,
                intent: Intent::Begin,
            };
            let _ = self.replace_replica(context, &request);
        }
    }

    /// Adds the new replica as a learner. If the old replica is this leader, hands over leadership instead, and tells
    /// the requester to retry.
    fn begin_replacing<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        pending: PendingReplacement,
    ) -> Result<Replacement, Refusal> {
        if pending.old_number() == self.replica.number() {
            self.hand_over_to_any(context, |_| true);
            return Err(NOT_READY);
        }
        let configuration = self.replica.configuration();
        let (mut target, old) = (TargetMembers::of(configuration), pending.old_number());
        if !configuration.is_voter(old) {
            target.remove(old);
        }
        let intent = configuration.intent_of(old).map(|intent| match intent {
            Purpose::Vote => Purpose::Vote,
            Purpose::Passive | Purpose::Demoted => Purpose::Passive,
        });
        target.set_learner(pending.new, intent);
        match self.change_members_to(context, target) {
            Ok(()) => Ok(self.require_leader()?.progress_of(pending)),
            Err(ChangeError::Invalid(_)) => {
                Ok(Replacement::Refused(ReplaceRefusal::TooManyMembers))
            }
            Err(_) => Err(NOT_READY),
        }
    }
}

impl Leader<'_> {
    /// Decides how to handle `request`, without changing anything. `request.replica`, if given, is the number of the
    /// replica to replace.
    fn plan_replacement(&self, request: &ReplicaReplace) -> Result<Plan, Refusal> {
        let configuration = self.replica.configuration();
        let pending = PendingReplacement::at(configuration, request.node);
        // If a replacement is in progress on that node, just report its progress. The exception is that the new replica
        // must itself be replaced, because the request names it or because `must_restart` holds.
        let only_reports_progress = |pending: &PendingReplacement| match request.replica {
            Some(replica) => replica < pending.new.number,
            None => !self.must_restart(pending),
        };
        if let Some(pending) = pending.filter(only_reports_progress) {
            return Ok(Plan::Answer(self.progress_of(pending)));
        }
        let pending_new = pending.map(|pending| pending.new);
        let member = || configuration.members().find(|it| it.node == request.node);
        let old = pending_new.or_else(member);
        let old = match old.map(|old| (old, request.replica.unwrap_or(old.number))) {
            Some((old, wanted)) if wanted == old.number => old,
            // The node already has a newer replica than the one that the request names.
            Some((old, wanted)) if wanted < old.number => {
                let replica = old.number;
                return Ok(Plan::Answer(Replacement::Done { replica }));
            }
            Some(_) | None => {
                return Ok(Plan::Answer(Replacement::Refused(
                    ReplaceRefusal::NoReplica,
                )));
            }
        };
        if let Err(refusal) = self.check_replaceable(request.node)? {
            return Ok(Plan::Answer(Replacement::Refused(refusal)));
        }
        let Some(number) = number_after(configuration.greatest_number()) else {
            return Ok(Plan::Answer(Replacement::Refused(
                ReplaceRefusal::TooManyMembers,
            )));
        };
        let new = Member {
            number,
            node: old.node,
        };
        if request.intent == Intent::Plan {
            let (old, new) = (old.number, number);
            return Ok(Plan::Answer(Replacement::Possible { old, new }));
        }
        let old = Some(old);
        Ok(Plan::Begin(PendingReplacement { old, new }))
    }

    /// Returns whether the replacement `pending` must be restarted under a new replica number. The pending replacement
    /// with the highest number goes first, so a restart gives it priority. A restart is needed if all of these hold:
    ///
    /// * It waits for a newer replacement.
    /// * Its new replica does not respond yet.
    /// * Its old voter no longer counts for a quorum.
    fn must_restart(&self, pending: &PendingReplacement) -> bool {
        let is_lost = |old: Member| !self.counts_for_quorum(&old, Index::ZERO);
        waits_for_newer(self.replica.configuration(), pending.new.number)
            && self.stage_of(*pending) == ReplaceStep::Creating
            && pending.old.is_some_and(is_lost)
    }

    fn is_silent_at(&self, node: NodeId) -> bool {
        self.replica.progress().any(|member| {
            let is_there = self.routing().node_of(member.number) == Some(node);
            is_there && member.silent >= self.replica.election_timeout()
        })
    }

    /// Checks that the group can do without the voter on `node` until its replacement votes. The inner error is the
    /// reason why it cannot. The outer error tells the requester to retry, because the leader cannot decide yet.
    fn check_replaceable(&self, node: NodeId) -> Result<Result<(), ReplaceRefusal>, Refusal> {
        let configuration = self.replica.configuration();
        // A pending replacement on another node normally blocks this request. It does not if the replica on `node` is
        // silent while the other node's old voter still counts for a quorum.
        let can_wait = |learner: &Member| {
            let mut voters = configuration.voters.iter();
            self.is_silent_at(node)
                && voters
                    .any(|it| it.node == learner.node && self.counts_for_quorum(it, Index::ZERO))
        };
        let has_intent = |it: &&Member| configuration.intent_of(it.number).is_some();
        // An ordinary learner has no vote, so replacing it does not endanger the quorum.
        let mut learners = configuration.learners.iter().filter(has_intent);
        if learners.any(|it| it.node == node) && !configuration.is_joint() {
            return Ok(Ok(()));
        }
        let others = configuration.learners.iter().filter(|it| !has_intent(it));
        let mut others = others.filter(|it| it.node != node);
        if !others.all(can_wait) || configuration.is_joint() {
            return Ok(Err(ReplaceRefusal::ChangeUnderWay));
        }
        // A newly elected leader does not know yet which members respond. `sticky_ticks` is `None` until a member's
        // first response.
        let is_status_unknown = |member: MemberProgress| {
            member.sticky_ticks.is_none()
                && member.silent < self.replica.election_timeout()
                && configuration.intent_of(member.number).is_none()
        };
        if self.replica.progress().any(is_status_unknown) {
            return Err(NOT_READY);
        }
        let (others, needed) = self.voters_without(node, Index::ZERO);
        if mutant::is(Mutant::ReplacedWithoutQuorum) {
            return Ok(Ok(()));
        }
        if others >= needed {
            return Ok(Ok(()));
        }
        // Too few other voters are up to date. But a voter that responds is only temporarily behind, for example during
        // a slow write. If enough voters respond, let the requester retry.
        let voters = configuration.voters.iter().filter(|it| it.node != node);
        let responsive = voters.filter(|voter| {
            let mut progress = self.replica.progress();
            let found = progress.find(|it| it.number == voter.number);
            found.is_none_or(|it| !it.is_fenced && it.silent < self.replica.election_timeout())
        });
        match responsive.count() >= usize::from(needed) {
            true => Err(NOT_READY),
            false => Ok(Err(ReplaceRefusal::QuorumLost { others, needed })),
        }
    }

    fn has_voter_at(&self, node: NodeId) -> bool {
        let voters = &self.replica.configuration().voters;
        voters.iter().any(|voter| voter.node == node)
    }

    /// Returns whether a quorum can rely on `voter`. This leader always counts. Another voter must be up to date, have
    /// the entry at `index`, and not be fenced (excluded from quorums, for example after a disk rollback).
    fn counts_for_quorum(&self, voter: &Member, index: Index) -> bool {
        let mut progress = self.replica.progress();
        let found = progress.find(|it| it.number == voter.number && !it.is_fenced);
        voter.number == self.replica.number()
            || found.is_some_and(|it| it.match_index >= index && self.is_up_to_date(&it))
    }

    /// Returns the number of voters outside `node` that satisfy `counts_for_quorum`, and the size of a quorum.
    fn voters_without(&self, node: NodeId, index: Index) -> (u16, u16) {
        let voters = &self.replica.configuration().voters;
        let others = voters.iter().filter(|voter| voter.node != node);
        let count = |count: usize| u16::try_from(count).expect("a group has few voters");
        (
            count(
                others
                    .filter(|it| self.counts_for_quorum(it, index))
                    .count(),
            ),
            count(voters.len() / 2 + 1),
        )
    }

    /// Returns whether `member` has responded recently, is in the normal mode of replication, and is not behind. It may
    /// lack entries that were committed only recently.
    pub(super) fn is_up_to_date(&self, member: &MemberProgress) -> bool {
        member.sticky_ticks.is_some()
            && member.silent < self.replica.election_timeout()
            && member.mode == ReplicationMode::Replicate
            && !self.state.is_member_behind(member.match_index)
    }

    fn progress_of(&self, pending: PendingReplacement) -> Replacement {
        let mut progress = self.replica.progress();
        let found = progress.find(|member| member.number == pending.new.number);
        Replacement::UnderWay {
            old: pending.old_number(),
            new: pending.new.number,
            step: self.stage_of(pending),
            match_index: found.map_or(Index::ZERO, |member| member.match_index),
            commit: self.replica.commit_index(),
        }
    }

    /// Describes the progress of a replacement for the health report. In a joint configuration, the ordinary promotion
    /// of a learner also counts as a replacement. Returns `None` if neither is in progress.
    pub(crate) fn describe_replacement(&self) -> Option<String> {
        let all = PendingReplacement::all_of(self.replica.configuration());
        let pending = *all.first()?;
        let PendingReplacement { old, new } = pending;
        let stage = match self.stage_of(pending) {
            ReplaceStep::Creating => "its node has not created it yet",
            ReplaceStep::Filling => "it receives the log",
            ReplaceStep::Voters => "it has the log, and is about to vote",
        };
        let role_text = match old {
            Some(old) => format!("takes the place of replica {}", old.number),
            None => "joins the group".to_owned(),
        };
        Some(format!(
            "replica {} on node {} {role_text}: {stage}",
            new.number, new.node
        ))
    }

    /// Returns the stage of a replacement: `Creating` while the new replica does not respond, `Filling` while it
    /// catches up, and `Voters` once it can be promoted or the configuration is joint.
    fn stage_of(&self, pending: PendingReplacement) -> ReplaceStep {
        let mut progress = self.replica.progress();
        let found = progress.find(|member| member.number == pending.new.number);
        let is_there = |member: &MemberProgress| {
            member.sticky_ticks.is_some() && member.silent < self.replica.election_timeout()
        };
        let has_entry =
            |member: &MemberProgress| member.match_index >= self.replica.configuration_index();
        match found {
            _ if self.replica.configuration().is_joint() => ReplaceStep::Voters,
            Some(member) if !is_there(&member) => ReplaceStep::Creating,
            Some(member) if has_entry(&member) && self.is_up_to_date(&member) => {
                ReplaceStep::Voters
            }
            Some(_) | None => ReplaceStep::Filling,
        }
    }

    /// Invites the nodes of unresponsive learners to create these replicas. Returns whether any learner needs an
    /// invitation.
    ///
    /// Skips former voters (`Demoted`), and learners that must let a newer replacement go first (see
    /// `waits_for_newer`).
    pub(super) fn invite_all<S: Environment>(&self, context: &mut ShardContext<S>) -> bool {
        let configuration = self.replica.configuration();
        let is_missing = |new: &&Member| {
            let pending = PendingReplacement {
                old: None,
                new: **new,
            };
            self.stage_of(pending) == ReplaceStep::Creating
                && configuration.intent_of(new.number) != Some(Purpose::Demoted)
                // Shut down only one voter at a time, so invite only for the newest replacement.
                && !waits_for_newer(configuration, new.number)
        };
        let missing = configuration.learners.iter().filter(is_missing);
        let missing: Vec<Member> = missing.copied().collect();
        missing.iter().for_each(|new| self.invite(context, *new));
        !missing.is_empty()
    }

    /// Invites the node of `new` to create that replica. If the node would shut down a voter for it, the invitation is
    /// sent only if the other voters form a quorum.
    fn invite<S: Environment>(&self, context: &mut ShardContext<S>, new: Member) {
        let node = new.node;
        // Check the quorum again, because another voter may have failed since `check_replaceable`. Count only voters
        // that have the entry of the current configuration. The old replica may have helped to commit that entry, and
        // its copy is about to be lost.
        let (others, needed) = self.voters_without(node, self.replica.configuration_index());
        if others < needed && self.has_voter_at(node) {
            return;
        }
        let created = self.identity.created();
        let invitation = Invitation {
            envelope: self.routing().envelope(new.number),
            recovery_number: created.recovery_number,
            configuration: self.replica.configuration_index(),
            machine: &created.machine,
            description: &created.description,
        };
        context.peers.invite(node, &invitation, &mut context.outbox);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(members: &[(u16, u16)]) -> Vec<Member> {
        let member = |(number, node): &(u16, u16)| Member {
            number: ReplicaNumber::new(*number),
            node: NodeId::new(*node),
        };
        members.iter().map(member).collect()
    }

    /// A new leader must recognize a replacement from the configuration alone.
    #[test]
    fn a_replacement_is_recognized_from_the_configuration() {
        let voters = members(&[(1, 1), (2, 2), (3, 3)]);
        let learners = members(&[(4, 3)]);
        let pending = PendingReplacement {
            old: Some(voters[2]),
            new: learners[0],
        };
        let mut configuration = Configuration {
            voters: voters.clone(),
            ..Configuration::default()
        };
        assert_eq!(PendingReplacement::all_of(&configuration), []);
        configuration.learners = learners;
        assert_eq!(PendingReplacement::all_of(&configuration), [pending]);
        let joint = Configuration {
            voters: members(&[(1, 1), (2, 2), (4, 3)]),
            outgoing_voters: voters,
            learners: Vec::new(),
            ..Configuration::default()
        };
        assert_eq!(PendingReplacement::all_of(&joint), [pending]);
        assert_eq!(PendingReplacement::all_of(&joint.without_outgoing()), []);
    }

    #[test]
    fn after_a_recovery_new_replicas_join_one_after_the_other() {
        let mut configuration = Configuration {
            voters: members(&[(1, 1)]),
            learners: members(&[(4, 2), (5, 3)]),
            ..Configuration::default()
        };
        let first = PendingReplacement::at(&configuration, NodeId::new(2)).unwrap();
        assert_eq!(first.old, None);
        configuration.voters.push(first.new);
        configuration.learners.remove(0);
        assert_eq!(configuration.voters, members(&[(1, 1), (4, 2)]));
        assert_eq!(PendingReplacement::all_of(&configuration).len(), 1);
    }
}
