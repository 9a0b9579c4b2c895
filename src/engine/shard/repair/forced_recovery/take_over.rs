//! Carries out the steps of a forced recovery, in which an operator lets a group continue without its quorum.
//!
//! The operator's command chooses one replica. It first tells the other replicas to *stand aside*, which means that
//! they stop voting. Only a later take-over gives such a replica its vote back. The command then tells the chosen
//! replica to *take over*: that replica becomes the only voter, and adds new replicas on the other nodes. The command
//! repeats each request as long as the answer is `NotReady`. A damaged replica can be chosen too. Its log is then cut
//! off at the first gap.
//!
//! Each run of the command has a unique number, its *ballot*. A take-over adds the ballot to the group's *history* (the
//! list of its recoveries). Older versions of the command send no ballot, so the replica draws a random one. If two
//! runs without a ballot overlap, the group can end up with two histories, and neither is erased.
//!
//! A state machine can keep log entries as part of its state. If all members have lost such a *kept entry*, a recovery
//! can *give up* that entry: the group continues without it.

use super::survivors::survivor_of;
use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::{OtherHistories, Replicas};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::recovery::GroupStatus;
use crate::storage::{Sequence, record};
use margay_raft::{Member, Standing};
use margay_types::{Ballot, GroupId, Index, NodeId, Random, ReplicaNumber};
use margay_wire::admin::{
    LogEnd, RecoverStep, RecoveryAction, RecoveryAnswer, RecoveryStep, ReplicaCondition,
    ReplicaRecover, ReplicaRecovered, Survivor,
};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);

/// The progress of the recovery requests that operators have sent to the replicas of a shard.
#[derive(Debug, Default)]
pub(crate) struct TakeOvers {
    /// The damaged replicas that are being read from disk, and that take over as soon as they start.
    pending: BTreeMap<GroupId, TakeOver>,
    /// The last take-over that each replica has accepted, so that a repeated request is recognised.
    accepted: BTreeMap<GroupId, TakeOver>,
    /// The groups whose replicas were deleted at an operator's request. A group stays here until the operator's next
    /// request for it.
    dropped: BTreeSet<GroupId>,
    /// The replicas that were told to stand aside, each with the log batch that must be durable before the answer.
    standing_aside: BTreeMap<GroupId, Sequence>,
}

/// The result of one step of a recovery.
pub(crate) enum StepOutcome {
    Answer(RecoveryAnswer),
    /// The shard must delete the replica. The operator repeats the request until the deletion is durable.
    Discard,
}

/// An operator's request that a group continue with the replica of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TakeOver {
    /// The ballot of the run, or `None` if the request comes from an older version of the command.
    ballot: Option<Ballot>,
    /// The last entry of the replica, as it was reported to the operator.
    last: LogEnd,
    /// The greatest replica number in use, according to the operator's command. New replicas get greater numbers.
    greatest_number: ReplicaNumber,
    /// The first kept entry that all members have lost, if the recovery gives up such entries.
    lost_entry: Option<Index>,
}

impl TakeOvers {
    /// Forgets the take-over of a replica. Called when the replica is deleted or replaced, and when a repaired replica
    /// has been read from disk or could not be read.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.pending.remove(&group);
        self.accepted.remove(&group);
    }

    /// Called when the shard has deleted the replica, as [`StepOutcome::Discard`] requested.
    pub(crate) fn on_discarded(&mut self, group: GroupId) {
        self.dropped.insert(group);
    }

    /// Returns whether a replica's decision to stand aside is durable. The first call remembers `batch`, the newest log
    /// batch at that time. Each call compares the remembered batch with `durable`, the newest durable batch.
    fn poll_stand_aside(&mut self, group: GroupId, batch: Sequence, durable: Sequence) -> bool {
        let is_durable = *self.standing_aside.entry(group).or_insert(batch) <= durable;
        if is_durable {
            self.standing_aside.remove(&group);
        }
        is_durable
    }

    /// Returns the take-over that a damaged replica will carry out once it has been read from disk.
    pub(crate) fn pending_take_over(&self, group: GroupId) -> Option<TakeOver> {
        self.pending.get(&group).copied()
    }

    /// Handles one step of a recovery that has a ballot. Depending on the request, the replica is described, stands
    /// aside, takes over, or is dropped.
    ///
    /// If this node has promised to obey a run with a greater ballot, `greater_ballot` is that ballot. The replica then
    /// neither stands aside nor takes over.
    ///
    /// # Errors
    /// Returns `NotReady` if the step has not finished, for example because the replica is being read or its change is
    /// not durable yet. The operator must then repeat the request. Returns `BadRequest` for an unknown action.
    pub(crate) fn on_step<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        histories: &OtherHistories,
        request: RecoveryStep,
        greater_ballot: Option<Ballot>,
    ) -> Result<StepOutcome, Refusal> {
        use StepOutcome::Answer;
        let id = request.group;
        // Answer a repeated `Drop` before looking at the replica, because a new replica may have replaced the deleted
        // one.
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
        let answer = match (request.action, greater_ballot) {
            (RecoveryAction::Drop, _) if !survivor.is_aside => RecoveryAnswer::InUse,
            (RecoveryAction::Drop, _) => return Ok(StepOutcome::Discard),
            (_, Some(greater_ballot)) => RecoveryAnswer::Outvoted(greater_ballot),
            (RecoveryAction::Step(step), None) => {
                self.run_step(replicas, id, &survivor, step, ballot, None)?
            }
            (RecoveryAction::StepWithout(lost_entry, step), None) => {
                self.run_step(replicas, id, &survivor, step, ballot, Some(lost_entry))?
            }
            (_, None) => return Err(Refusal::BadRequest),
        };
        Ok(Answer(answer))
    }

    /// Handles one step of a recovery from an older version of the command, which sends no ballot.
    ///
    /// # Errors
    /// Returns `NotReady` in the same cases as [`Self::on_step`], and `NotFormed` if the node belongs to no cluster.
    pub(crate) fn on_step_without_ballot<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        histories: &OtherHistories,
        ReplicaRecover { group: id, step }: ReplicaRecover,
    ) -> Result<ReplicaRecovered, Refusal> {
        if replicas.context.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        let Some(survivor) = survivor_of(replicas, self, histories, id).filter(|it| !it.is_unknown)
        else {
            return Ok(ReplicaRecovered::NoReplica);
        };
        let repeated = self.answer_repeated(replicas, id, None, RecoveryAction::Step(step));
        let answer =
            repeated.unwrap_or_else(|| self.run_step(replicas, id, &survivor, step, None, None))?;
        let RecoveryAnswer::Step(answer) = answer else {
            // The group's history cannot hold another recovery. `TooDamaged` is the closest answer that the older
            // protocol has.
            return Ok(ReplicaRecovered::TooDamaged);
        };
        Ok(answer)
    }

    /// Returns the answer to a take-over request that was already accepted, or `None` for any other request.
    ///
    /// The take-over is done when the new configuration is committed. Lost kept entries are given up only after that.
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
        let lost_entry = accepted
            .filter(|it| (it.ballot, it.last) == (ballot, last))?
            .lost_entry;
        let group = replicas.groups.get_mut(&id)?;
        let replica = &group.replica;
        // The new leader appends two entries after `last`: the first entry of its term, and then the configuration.
        let configuration = last.index.next().next();
        let follows_leader = replica.leader().is_some() && !replica.is_leader();
        Some(if replica.is_taking_over() {
            Err(NOT_READY)
        } else if follows_leader && !group.was_recovered_at(last) {
            Ok(RecoveryAnswer::Step(ReplicaRecovered::Led))
        } else if replica.commit_index() < configuration
            || lost_entry
                .is_some_and(|entry| !group.continue_without_entry(replicas.context, entry))
        {
            Err(NOT_READY)
        } else {
            Ok(DONE)
        })
    }

    /// Carries out `step` if the replica's state allows it, and otherwise answers with the obstacle. `lost_entry` is
    /// the first kept entry to give up, if any. The answer `Led` means that the group has a leader.
    fn run_step<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        id: GroupId,
        survivor: &Survivor,
        step: RecoverStep,
        ballot: Option<Ballot>,
        lost_entry: Option<Index>,
    ) -> Result<RecoveryAnswer, Refusal> {
        let remains = &survivor.remains;
        let is_only_voter = remains.voters == [(remains.replica.unwrap_or_default(), remains.node)]
            && remains.outgoing.is_empty();
        let to_give_up = lost_entry.zip(replicas.groups.get(&id));
        // A leader normally rules out a recovery, but not one that gives up kept entries. Even then, a replica that
        // follows another leader may only stand aside, and must not take over.
        let may_ignore_leader = to_give_up.is_some_and(|(_, group)| {
            group.replica.is_leader() || matches!(step, RecoverStep::StandAside { .. })
        });
        let answer = match step {
            RecoverStep::Look => ReplicaRecovered::Found(remains.clone()),
            _ if survivor.is_unknown => ReplicaRecovered::NoReplica,
            _ if survivor.is_taking_over => return Err(NOT_READY),
            // The replica is already the only voter, for example because it took over before the process restarted.
            RecoverStep::TakeOver { .. }
                if is_only_voter
                    && remains.state == ReplicaCondition::Whole
                    && ballot.is_none() =>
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
            _ if !may_ignore_leader && may_support_lease(replicas.groups, replicas.context, id) => {
                return Err(NOT_READY);
            }
            RecoverStep::StandAside { kept: chosen } => {
                return self.stand_aside_durably(replicas, id, chosen);
            }
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                ReplicaRecovered::Changed(remains.clone())
            }
            RecoverStep::TakeOver {
                last,
                greatest: greatest_number,
            } => {
                let take_over = TakeOver {
                    ballot,
                    last,
                    greatest_number,
                    lost_entry: to_give_up.map(|(entry, _)| entry),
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

    /// Makes the replica stand aside, and answers `DONE` only once that is durable. The chosen replica, `chosen`, takes
    /// over after this answer, so a crash must not give this replica its vote back.
    fn stand_aside_durably<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        id: GroupId,
        chosen: ReplicaNumber,
    ) -> Result<RecoveryAnswer, Refusal> {
        if !stand_aside(replicas, id, chosen) {
            return Err(NOT_READY);
        }
        let (newest, durable) = (
            replicas.context.log.newest(),
            replicas.context.log.durable(),
        );
        let is_durable = self.poll_stand_aside(id, newest, durable);
        is_durable.then_some(DONE).ok_or(NOT_READY)
    }

    /// Makes the replica the only voter of its group, with a new learner on each other node that had a member.
    ///
    /// Also detaches the group's client sessions from their connections, so that the clients must attach again. The
    /// recovery may have lost commands for which those clients already have an answer.
    ///
    /// # Errors
    /// Returns `NotReady` if the take-over cannot begin yet, and also once it has begun. The operator then repeats the
    /// request until the take-over is done.
    pub(crate) fn take_over<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        id: GroupId,
        request: TakeOver,
    ) -> Result<RecoveryAnswer, Refusal> {
        let group = groups.get_mut(&id).ok_or(NOT_READY)?;
        // A new replica must not take over before it has the configuration that names it, because until then it may
        // lack any part of the log.
        let (configuration, own) = (group.replica.configuration(), group.replica.number());
        let is_eligible =
            configuration.is_voter(own) || request.ballot.is_some() && configuration.is_member(own);
        // While a group is being restored from a backup, a replica cannot campaign until it has its first snapshot.
        // Without that snapshot, its take-over would never finish.
        if !is_eligible || group.replica.lacks_first_snapshot() {
            return Ok(RecoveryAnswer::Step(ReplicaRecovered::NoVote));
        }
        if !context
            .log
            .make_space_using_reserve(record::record_bytes(0))
        {
            return Err(NOT_READY);
        }
        let last = group.position_at(group.replica.last_index());
        let random = Random::new(context.facts.seed ^ context.now_ns).next_number();
        let ballot = request.ballot.unwrap_or(Ballot::default().next(random));
        let Some(history) = group.full_history().and_at(ballot, last.term, last.index) else {
            return Ok(RecoveryAnswer::HistoryFull);
        };
        group.evict_listeners(context, &Refusal::UnknownAttachment, |_| true);
        context.attachments.on_replica_ended(id);
        context.notices.push(Notice::of_forced_recovery(id));
        let learners = new_learners(group, context.node, request.greatest_number);
        group.step(context, |core, effects| {
            core.take_over(learners, history, effects)
        });
        self.accepted.insert(id, request);
        Err(NOT_READY)
    }

    /// Accepts the losses in a damaged replica's log, and starts to read the replica from disk. The take-over is
    /// carried out after that read.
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
                self.pending.insert(group, request);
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

    /// Asserts that each recorded take-over belongs to a replica that still exists or is being read.
    pub(crate) fn check_invariants(&self, groups: &Groups, repairs: &Repairs) {
        for id in self.pending.keys() {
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

/// Returns whether the old leader could still hold a read lease that relies on the local replica. The operator believes
/// that leader lost, but it may still be running.
fn may_support_lease<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    id: GroupId,
) -> bool {
    match groups.get(&id).filter(|group| !group.is_set_aside()) {
        // The replica may not have counted the latest ticks yet. That only lengthens the wait.
        Some(group) => group.replica.may_support_lease(),
        // A damaged replica may have been intact before this process started, so wait one election timeout.
        None => context.alarms.tick() < context.timing.election_ticks(),
    }
}

/// Takes the vote away from a replica. A damaged replica stays without a vote even if it is repaired later. `chosen` is
/// the replica with which the group continues. Returns `false` if the change cannot be written to the log now.
///
/// Changes nothing in these cases:
///
/// * The replica is running, and is already excluded from all quorums (`Standing::Split`).
/// * The replica is quarantined (`Group::is_set_aside`).
/// * The replica is damaged, and the details of the damage are unknown.
pub(crate) fn stand_aside<S: Environment>(
    replicas: &mut Replicas<'_, S>,
    id: GroupId,
    chosen: ReplicaNumber,
) -> bool {
    if let Some(group) = replicas.groups.get_mut(&id) {
        if group.replica.standing() != Standing::Split && !group.is_set_aside() {
            let context = &mut *replicas.context;
            group.step(context, |core, effects| core.stand_aside(chosen, effects));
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

/// Returns a new member, with an unused replica number, for each other node that has a member of the group.
fn new_learners(group: &Group, own: NodeId, greatest_number: ReplicaNumber) -> Vec<Member> {
    let members: Vec<Member> = group.replica.configuration().members().collect();
    let mut nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.retain(|node| *node != own);
    let unused = greatest_number
        .max(group.replica.configuration().greatest_number())
        .number();
    let unused = unused.saturating_add(1)..;
    let new = unused.zip(nodes).map(|(number, node)| Member {
        number: ReplicaNumber::new(number),
        node,
    });
    new.collect()
}
