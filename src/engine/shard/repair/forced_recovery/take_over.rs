//! An operator lets a group continue with the replica of this node, or without it, because its quorum is lost.
//!
//! A damaged replica can be kept, too. Its log then ends before the first gap.
//!
//! A command line of an older version names no ballot. The replica then draws one, so two such runs at once make a
//! fork, in which neither side is erased.

use super::survivors::survivor_of;
use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::{OtherHistories, Replicas};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::recovery::GroupStatus;
use crate::storage::{Sequence, record};
use margay_raft::{Member, Standing};
use margay_types::{Ballot, GroupId, Index, NodeId, Random, ReplicaNumber, Rules};
use margay_wire::admin::{
    LogEnd, RecoverStep, RecoveryAction, RecoveryAnswer, RecoveryStep, RemainsState,
    ReplicaRecover, ReplicaRecovered, Survivor,
};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);

/// What operators have told the replicas of a shard. They repeat each request until it is done.
#[derive(Debug, Default)]
pub(crate) struct TakeOvers {
    /// Damaged replicas that are being read, and take over as soon as they start.
    taking_over: BTreeMap<GroupId, TakeOver>,
    /// The last take-over that each replica has accepted, so that a repeated request is recognised.
    accepted: BTreeMap<GroupId, TakeOver>,
    /// Replicas that an operator has deleted, and has not been told so yet.
    dropped: BTreeSet<GroupId>,
    /// Replicas that an operator has told to stand aside, with the batch that says so.
    standing_aside: BTreeMap<GroupId, Sequence>,
}

/// What comes of a step of a run.
pub(crate) enum StepOutcome {
    Answer(RecoveryAnswer),
    /// The shard must delete the replica. The request is repeated until that is durable.
    Discard,
}

/// An operator's word that a group continues with the replica of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TakeOver {
    /// `None` if an older command line asks.
    ballot: Option<Ballot>,
    /// The last entry of the replica, as the operator has seen it.
    last: LogEnd,
    /// New replicas get numbers above this one.
    greatest: ReplicaNumber,
    /// The first of the kept entries that are given up.
    lost: Option<Index>,
}

impl TakeOvers {
    /// The replica has ended, or is repaired.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.taking_over.remove(&group);
        self.accepted.remove(&group);
    }

    /// The shard has deleted the replica, as [`StepOutcome::Discard`] asked.
    pub(crate) fn on_discarded(&mut self, group: GroupId) {
        self.dropped.insert(group);
    }

    /// A replica stands aside by this batch, unless an earlier one says so. Returns whether that is durable.
    fn on_standing_aside(&mut self, group: GroupId, batch: Sequence, durable: Sequence) -> bool {
        let is_durable = *self.standing_aside.entry(group).or_insert(batch) <= durable;
        if is_durable {
            self.standing_aside.remove(&group);
        }
        is_durable
    }

    /// What an operator has asked of this replica, if it is still being read.
    pub(crate) fn pending_take_over(&self, group: GroupId) -> Option<TakeOver> {
        self.taking_over.get(&group).copied()
    }

    /// What the node has of a group, or does about it, for a run with a ballot. `greater` is the ballot that outvotes
    /// the run, if there is one.
    ///
    /// # Errors
    /// If the replica is being read, or what it did is not durable yet. Ask again.
    pub(crate) fn on_step<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        histories: &OtherHistories,
        request: RecoveryStep,
        greater: Option<Ballot>,
    ) -> Result<StepOutcome, Refusal> {
        use StepOutcome::Answer;
        let id = request.group;
        // A new replica may be here already.
        if self.dropped.remove(&id) && request.action == RecoveryAction::Drop {
            return Ok(Answer(DONE));
        }
        let Some(survivor) = survivor_of(replicas, self, histories, id) else {
            return Ok(Answer(RecoveryAnswer::Step(ReplicaRecovered::NoReplica)));
        };
        if request.action == RecoveryAction::Step(RecoverStep::Look) {
            return Ok(Answer(RecoveryAnswer::Found(Box::new(survivor))));
        }
        if survivor.stamp.is_some_and(|stamp| stamp != request.stamp) {
            return Ok(Answer(RecoveryAnswer::OtherGroup));
        }
        let ballot = Some(request.run.ballot);
        if let Some(answer) = self.answer_repeated(replicas, id, ballot, request.action) {
            return answer.map(Answer);
        }
        let answer = match (request.action, greater) {
            (RecoveryAction::Drop, _) if !survivor.is_aside => RecoveryAnswer::InUse,
            (RecoveryAction::Drop, _) => return Ok(StepOutcome::Discard),
            (_, Some(greater)) => RecoveryAnswer::Outvoted(greater),
            (RecoveryAction::Step(step), None) => {
                self.take_recover_step(replicas, id, &survivor, step, ballot, None)?
            }
            (RecoveryAction::StepWithout(lost, step), None) => {
                self.take_recover_step(replicas, id, &survivor, step, ballot, Some(lost))?
            }
            (_, None) => return Err(Refusal::BadRequest),
        };
        Ok(Answer(answer))
    }

    /// The same for a command line without ballots.
    ///
    /// # Errors
    /// As for [`Self::on_step`].
    pub(crate) fn on_step_without_ballot<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        histories: &OtherHistories,
        ReplicaRecover { group: id, step }: ReplicaRecover,
    ) -> Result<ReplicaRecovered, Refusal> {
        if replicas.context.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        if !replicas.context.format.knows(Rules::HEALING) {
            return Ok(ReplicaRecovered::RulesNeeded(Rules::HEALING));
        }
        let Some(survivor) = survivor_of(replicas, self, histories, id).filter(|it| !it.is_unknown)
        else {
            return Ok(ReplicaRecovered::NoReplica);
        };
        let repeated = self.answer_repeated(replicas, id, None, RecoveryAction::Step(step));
        let answer = repeated
            .unwrap_or_else(|| self.take_recover_step(replicas, id, &survivor, step, None, None))?;
        let RecoveryAnswer::Step(answer) = answer else {
            // Its history is full. No older answer comes nearer.
            return Ok(ReplicaRecovered::TooDamaged);
        };
        Ok(answer)
    }

    /// The answer to a take-over that was accepted already. It is done when the new configuration is committed. Only
    /// then are lost entries given up.
    fn answer_repeated<S: Environment>(
        &self,
        replicas: &mut Replicas<'_, S>,
        id: GroupId,
        ballot: Option<Ballot>,
        action: RecoveryAction,
    ) -> Option<Result<RecoveryAnswer, Refusal>> {
        let (RecoveryAction::Step(RecoverStep::TakeOver { last, .. })
        | RecoveryAction::StepWithout(_, RecoverStep::TakeOver { last, .. })) = action
        else {
            return None;
        };
        let accepted = self.accepted.get(&id);
        let lost = accepted
            .filter(|it| (it.ballot, it.last) == (ballot, last))?
            .lost;
        let group = replicas.groups.get_mut(&id)?;
        let replica = &group.replica;
        // The first entry of its term comes before the configuration.
        let configuration = last.index.next().next();
        let is_led = replica.leader().is_some() && !replica.is_leader();
        Some(if replica.is_taking_over() {
            Err(NOT_READY)
        } else if is_led && !group.was_recovered_at(last) {
            Ok(RecoveryAnswer::Step(ReplicaRecovered::Led))
        } else if replica.commit_index() < configuration
            || lost.is_some_and(|entry| !group.continue_without_entry(replicas.context, entry))
        {
            Err(NOT_READY)
        } else {
            Ok(DONE)
        })
    }

    fn take_recover_step<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        id: GroupId,
        survivor: &Survivor,
        step: RecoverStep,
        ballot: Option<Ballot>,
        lost: Option<Index>,
    ) -> Result<RecoveryAnswer, Refusal> {
        let remains = &survivor.remains;
        let is_alone = remains.voters == [(remains.replica.unwrap_or_default(), remains.node)]
            && remains.outgoing.is_empty();
        let to_give_up = lost.zip(replicas.groups.get(&id));
        // The one that is kept waits until no other replica leads it.
        let may_ignore_leader = to_give_up.is_some_and(|(_, group)| {
            group.replica.is_leader() || matches!(step, RecoverStep::StandAside { .. })
        });
        let answer = match step {
            RecoverStep::Look => ReplicaRecovered::Found(remains.clone()),
            _ if !replicas.context.format.knows(Rules::HEALING) => {
                ReplicaRecovered::RulesNeeded(Rules::HEALING)
            }
            _ if survivor.is_unknown => ReplicaRecovered::NoReplica,
            _ if survivor.is_taking_over => return Err(NOT_READY),
            // It took over in an earlier life of the process.
            RecoverStep::TakeOver { .. }
                if is_alone && remains.state == RemainsState::Whole && ballot.is_none() =>
            {
                ReplicaRecovered::Done
            }
            _ if to_give_up.is_some_and(|(entry, group)| {
                !group.may_give_up_entry(replicas.context, entry, step)
            }) =>
            {
                return Ok(RecoveryAnswer::NotLost);
            }
            _ if !may_ignore_leader && remains.leader.is_some() => ReplicaRecovered::Led,
            _ if !may_ignore_leader && may_back_lease(replicas.groups, replicas.context, id) => {
                return Err(NOT_READY);
            }
            RecoverStep::StandAside { kept } => {
                return self.stand_aside_durably(replicas, id, kept);
            }
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                ReplicaRecovered::Changed(remains.clone())
            }
            RecoverStep::TakeOver { last, greatest } => {
                let take_over = TakeOver {
                    ballot,
                    last,
                    greatest,
                    lost: to_give_up.map(|(entry, _)| entry),
                };
                return match replicas.groups.contains_key(&id) {
                    true => self.take_over(replicas.groups, replicas.context, id, take_over),
                    false => {
                        self.take_over_damaged(replicas.context, replicas.repairs, id, take_over)
                    }
                };
            }
        };
        Ok(RecoveryAnswer::Step(answer))
    }

    /// The kept replica takes over after this answer. No crash may bring the vote back then.
    fn stand_aside_durably<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        id: GroupId,
        kept: ReplicaNumber,
    ) -> Result<RecoveryAnswer, Refusal> {
        if !stand_aside(replicas, id, kept) {
            return Err(NOT_READY);
        }
        let (newest, durable) = (
            replicas.context.log.newest(),
            replicas.context.log.durable(),
        );
        let is_durable = self.on_standing_aside(id, newest, durable);
        is_durable.then_some(DONE).ok_or(NOT_READY)
    }

    /// Continues the group alone, with new replicas in the places of all others. Its sessions end: others may have had
    /// commands of theirs that were answered.
    pub(crate) fn take_over<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        id: GroupId,
        request: TakeOver,
    ) -> Result<RecoveryAnswer, Refusal> {
        let group = groups.get_mut(&id).ok_or(NOT_READY)?;
        // A new replica may lack anything until it has the entry that names it.
        let (configuration, own) = (group.replica.configuration(), group.replica.number());
        let is_named =
            configuration.is_voter(own) || request.ballot.is_some() && configuration.is_member(own);
        // A restored one may not campaign without its state, so its take-over would never end.
        if !is_named || group.replica.lacks_first_state() {
            return Ok(RecoveryAnswer::Step(ReplicaRecovered::NoVote));
        }
        if !context
            .log
            .make_space_using_reserve(record::record_bytes(0))
        {
            return Err(NOT_READY);
        }
        let mut history = group.full_history();
        let last = group.entry_at(group.replica.last_index());
        if context.format.knows(Rules::MEMBERS) {
            let random = Random::new(context.facts.seed ^ context.now_ns).next_number();
            let ballot = request.ballot.unwrap_or(Ballot::default().next(random));
            let Some(longer) = history.and_at(ballot, last.term, last.index) else {
                return Ok(RecoveryAnswer::HistoryFull);
            };
            history = longer;
        } else {
            let number = group.recovery_number() + 1;
            let written = context.log.recover_group(id, number);
            context.fail_on_error(written);
            group.identity.on_recovered(number);
        }
        group.evict_listeners(context, &Refusal::UnknownAttachment, |_| true);
        context.attachments.on_replica_ended(id);
        context.notices.push(Notice::of_taking_over(id));
        let learners = successors(group, context.node, request.greatest);
        group.step(context, |core, effects| {
            core.take_over(learners, history, effects)
        });
        self.accepted.insert(id, request);
        Err(NOT_READY)
    }

    fn take_over_damaged<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        repairs: &mut Repairs,
        group: GroupId,
        request: TakeOver,
    ) -> Result<RecoveryAnswer, Refusal> {
        const TOO_DAMAGED: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::TooDamaged);
        if !context.log.make_space_using_reserve(0) {
            return Err(NOT_READY);
        }
        let Some(damage) = repairs.take_damage(group) else {
            return Ok(TOO_DAMAGED);
        };
        match damage.accept_losses(&mut context.log) {
            Ok(found) if found.status == GroupStatus::Serves => {
                self.taking_over.insert(group, request);
                repairs.read_repaired(context, &found);
                Err(NOT_READY)
            }
            Ok(_) => Ok(TOO_DAMAGED),
            Err(error) => {
                context.fail_on_error::<()>(Err(error));
                Err(NOT_READY)
            }
        }
    }

    /// No order of an operator outlasts the replica that it was given to.
    pub(crate) fn check_invariants(&self, groups: &Groups, repairs: &Repairs) {
        for id in self.taking_over.keys() {
            assert!(
                repairs.is_reading(*id),
                "group {id} takes over when it is read, but nobody reads it"
            );
        }
        for id in self.accepted.keys() {
            assert!(
                groups.contains_key(id),
                "group {id} has accepted a take-over, and has no replica here"
            );
        }
    }
}

/// May a leader that the operator takes for lost still have a lease that rests on the replica here?
fn may_back_lease<S: Environment>(groups: &Groups, context: &ShardContext<S>, id: GroupId) -> bool {
    match groups.get(&id).filter(|group| !group.is_set_aside()) {
        // Ticks that it has not counted yet only make the wait longer.
        Some(group) => group.replica.may_back_lease(),
        // A damaged replica may have been whole before the start.
        None => context.alarms.tick() < context.timing.election_ticks(),
    }
}

/// Makes sure that a replica does not vote again, even if it is damaged and others repair it. Returns whether that
/// could be written now.
pub(crate) fn stand_aside<S: Environment>(
    replicas: &mut Replicas<'_, S>,
    id: GroupId,
    kept: ReplicaNumber,
) -> bool {
    if let Some(group) = replicas.groups.get_mut(&id) {
        if group.replica.standing() != Standing::Split && !group.is_set_aside() {
            let context = &mut *replicas.context;
            group.step(context, |core, effects| core.stand_aside(kept, effects));
        }
        return true;
    }
    if replicas.repairs.is_reading(id) || !replicas.context.log.make_space_using_reserve(0) {
        return false;
    }
    if let Some(mut damage) = replicas.repairs.take_damage(id) {
        let written = damage.give_up_vote(&mut replicas.context.log);
        replicas.context.fail_on_error(written);
        replicas.repairs.restore_damage(id, damage);
    }
    true
}

/// A new replica for each other node that has one.
fn successors(group: &Group, own: NodeId, greatest: ReplicaNumber) -> Vec<Member> {
    let members: Vec<Member> = group.replica.configuration().members().collect();
    let mut nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.retain(|node| *node != own);
    let free = greatest
        .max(group.replica.configuration().greatest_number())
        .number();
    let free = free.saturating_add(1)..;
    let new = free.zip(nodes).map(|(number, node)| Member {
        number: ReplicaNumber::new(number),
        node,
    });
    new.collect()
}
