//! An operator lets a group continue with the replica of this node, or without it, because its quorum is lost.
//!
//! A damaged replica can be kept, too. Its log then ends before the first gap.
//!
//! A command line of an older version names no ballot. The replica then draws one, so two such runs at once make a
//! fork, in which neither side is erased.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::group::Group;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::record;
use crate::storage::recovery::{GroupStatus, Wound};
use margay_raft::{Member, Standing};
use margay_types::{Ballot, GroupId, Index, NodeId, Random, ReplicaNumber, Rules};
use margay_wire::admin::{
    LogEnd, RecoverStep, RecoveryAction, RecoveryAnswer, RecoveryStep, RemainsState,
    ReplicaRecover, ReplicaRecovered, Survivor,
};
use margay_wire::refusal::Refusal;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);

/// An operator's word that a group continues with the replica of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TakeOver {
    /// `None` if an older command line asks.
    ballot: Option<Ballot>,
    /// The last entry of the replica, as the operator has seen it.
    last: LogEnd,
    /// New replicas get numbers above this one.
    greatest: ReplicaNumber,
    /// The first of the kept entries that are given up.
    lost: Option<Index>,
}

/// Who tells a replica a step: the ballot of the run, and the first of the kept entries that it gives up.
type Order = (Option<Ballot>, Option<Index>);

impl<S: Seams> Shard<S> {
    /// What the node has of a group, or does about it, for a run with a ballot.
    ///
    /// # Errors
    /// If the replica is being read, or what it did is not durable yet. Ask again.
    pub(crate) fn recovery_step(&mut self, asked: RecoveryStep) -> Result<RecoveryAnswer, Refusal> {
        let id = asked.group;
        let greater = self.greater_ballot(asked.run)?;
        if self.is_in_flux(id) {
            return Err(NOT_READY);
        }
        // A new replica may be here already.
        if self.repairs.pending.dropped.remove(&id) && asked.action == RecoveryAction::Drop {
            return Ok(DONE);
        }
        let Some(survivor) = self.survivor_of(id) else {
            return Ok(RecoveryAnswer::Step(ReplicaRecovered::NoReplica));
        };
        if asked.action == RecoveryAction::Step(RecoverStep::Look) {
            return Ok(RecoveryAnswer::Found(Box::new(survivor)));
        }
        if survivor.stamp.is_some_and(|stamp| stamp != asked.stamp) {
            return Ok(RecoveryAnswer::OtherGroup);
        }
        if let Some(answer) = self.answer_again(id, Some(asked.run.ballot), asked.action) {
            return answer;
        }
        match (asked.action, greater) {
            (RecoveryAction::Drop, _) if !survivor.is_aside => Ok(RecoveryAnswer::InUse),
            (RecoveryAction::Drop, _) => {
                // The request is repeated until that is durable.
                if self.discard_replica(id) {
                    self.repairs.pending.dropped.insert(id);
                }
                Err(NOT_READY)
            }
            (_, Some(greater)) => Ok(RecoveryAnswer::Outvoted(greater)),
            (RecoveryAction::Step(step), None) => {
                self.take_recover_step(id, &survivor, step, (Some(asked.run.ballot), None))
            }
            (RecoveryAction::StepWithout(lost, step), None) => {
                self.take_recover_step(id, &survivor, step, (Some(asked.run.ballot), Some(lost)))
            }
            (_, None) => Err(Refusal::BadRequest),
        }
    }

    /// The same for a command line without ballots.
    ///
    /// # Errors
    /// As for [`Self::recovery_step`].
    pub(crate) fn recover_replica(
        &mut self,
        ReplicaRecover { group: id, step }: ReplicaRecover,
    ) -> Result<ReplicaRecovered, Refusal> {
        if self.membership.cluster().is_zero() {
            return Err(Refusal::NotFormed);
        }
        if !self.context.format.knows(Rules::HEALING) {
            return Ok(ReplicaRecovered::RulesNeeded(Rules::HEALING));
        }
        let Some(survivor) = self.survivor_of(id).filter(|it| !it.is_unknown) else {
            return Ok(ReplicaRecovered::NoReplica);
        };
        let again = self.answer_again(id, None, RecoveryAction::Step(step));
        let answer =
            again.unwrap_or_else(|| self.take_recover_step(id, &survivor, step, (None, None)))?;
        let RecoveryAnswer::Step(answer) = answer else {
            // Its history is full. No older answer comes nearer.
            return Ok(ReplicaRecovered::TooDamaged);
        };
        Ok(answer)
    }

    /// The answer to a take-over that was accepted already. It is done when the new configuration is committed. Only
    /// then are lost entries given up.
    fn answer_again(
        &mut self,
        id: GroupId,
        ballot: Option<Ballot>,
        action: RecoveryAction,
    ) -> Option<Result<RecoveryAnswer, Refusal>> {
        let (RecoveryAction::Step(RecoverStep::TakeOver { last, .. })
        | RecoveryAction::StepWithout(_, RecoverStep::TakeOver { last, .. })) = action
        else {
            return None;
        };
        let accepted = self.repairs.pending.accepted.get(&id);
        let lost = accepted
            .filter(|it| (it.ballot, it.last) == (ballot, last))?
            .lost;
        let group = self.groups.get_mut(&id)?;
        let replica = &group.replica;
        // The first entry of its term comes before the configuration.
        let configuration = last.index.next().next();
        let is_led = replica.leader().is_some() && !replica.is_leader();
        Some(if replica.is_taking_over() {
            Err(NOT_READY)
        } else if is_led && !group.was_recovered_at(last) {
            Ok(RecoveryAnswer::Step(ReplicaRecovered::Led))
        } else if replica.commit_index() < configuration
            || lost.is_some_and(|entry| !group.go_on_without(&mut self.context, entry))
        {
            Err(NOT_READY)
        } else {
            Ok(DONE)
        })
    }

    fn take_recover_step(
        &mut self,
        id: GroupId,
        survivor: &Survivor,
        step: RecoverStep,
        (ballot, lost): Order,
    ) -> Result<RecoveryAnswer, Refusal> {
        let remains = &survivor.remains;
        let is_alone = remains.voters == [(remains.replica.unwrap_or_default(), remains.node)]
            && remains.outgoing.is_empty();
        let loser = lost.zip(self.groups.get(&id));
        // The one that is kept waits until no other replica leads it.
        let is_free = loser.is_some_and(|(_, group)| {
            group.replica.is_leader() || matches!(step, RecoverStep::StandAside { .. })
        });
        let answer = match step {
            RecoverStep::Look => ReplicaRecovered::Found(remains.clone()),
            _ if !self.context.format.knows(Rules::HEALING) => {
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
            _ if loser
                .is_some_and(|(entry, group)| !group.may_lose(&self.context, entry, step)) =>
            {
                return Ok(RecoveryAnswer::NotLost);
            }
            _ if !is_free && remains.leader.is_some() => ReplicaRecovered::Led,
            _ if !is_free && self.may_back_lease(id) => return Err(NOT_READY),
            RecoverStep::StandAside { kept } => return self.stand_aside_durably(id, kept),
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                ReplicaRecovered::Changed(remains.clone())
            }
            RecoverStep::TakeOver { last, greatest } => {
                let take_over = TakeOver {
                    ballot,
                    last,
                    greatest,
                    lost: loser.map(|(entry, _)| entry),
                };
                return match self.groups.contains_key(&id) {
                    true => self.take_over(id, take_over),
                    false => self.take_over_damaged(id, take_over),
                };
            }
        };
        Ok(RecoveryAnswer::Step(answer))
    }

    /// May a leader that the operator takes for lost still have a lease that rests on the replica here?
    fn may_back_lease(&self, id: GroupId) -> bool {
        match self.groups.get(&id).filter(|group| !group.is_set_aside()) {
            // Ticks that it has not counted yet only make the wait longer.
            Some(group) => group.replica.may_back_lease(),
            // A damaged replica may have been whole before the start.
            None => self.context.alarms.tick() < self.context.timing.election_ticks(),
        }
    }

    /// The kept replica takes over after this answer. No crash may bring the vote back then.
    fn stand_aside_durably(
        &mut self,
        id: GroupId,
        kept: ReplicaNumber,
    ) -> Result<RecoveryAnswer, Refusal> {
        if !self.stand_aside(id, kept) {
            return Err(NOT_READY);
        }
        let (newest, durable) = (self.context.log.newest(), self.context.log.durable());
        let is_durable = self.repairs.pending.on_standing_aside(id, newest, durable);
        is_durable.then_some(DONE).ok_or(NOT_READY)
    }

    /// Makes sure that a replica does not vote again, even if it is damaged and others repair it. Returns whether that
    /// could be written now.
    pub(crate) fn stand_aside(&mut self, id: GroupId, kept: ReplicaNumber) -> bool {
        if let Some(group) = self.groups.get_mut(&id) {
            if group.replica.standing() != Standing::Split && !group.is_set_aside() {
                let context = &mut self.context;
                group.step(context, |core, effects| core.stand_aside(kept, effects));
            }
            return true;
        }
        if self.repairs.pending.is_reading(id) || !self.context.log.make_room_for_upkeep(0) {
            return false;
        }
        if let Some(mut wound) = self.take_wound(id) {
            let written = wound.stand_aside(&mut self.context.log);
            self.context.note(written);
            if let Some(damaged) = self.repairs.find_mut(id) {
                damaged.wound = Some(wound);
            }
        }
        true
    }

    /// Continues the group alone, with new replicas in the places of all others. Its sessions end: others may have had
    /// commands of theirs that were answered.
    pub(super) fn take_over(
        &mut self,
        id: GroupId,
        asked: TakeOver,
    ) -> Result<RecoveryAnswer, Refusal> {
        let context = &mut self.context;
        let group = self.groups.get_mut(&id).ok_or(NOT_READY)?;
        // A new replica may lack anything until it has the entry that names it.
        let (configuration, own) = (group.replica.configuration(), group.replica.number());
        let is_named =
            configuration.is_voter(own) || asked.ballot.is_some() && configuration.is_member(own);
        // A restored one may not campaign without its state, so its take-over would never end.
        if !is_named || group.replica.lacks_first_state() {
            return Ok(RecoveryAnswer::Step(ReplicaRecovered::NoVote));
        }
        if !context.log.make_room_for_upkeep(record::record_bytes(0)) {
            return Err(NOT_READY);
        }
        let mut history = group.whole_history();
        let last = group.entry_at(group.replica.last_index());
        if context.format.knows(Rules::MEMBERS) {
            let drawn = Random::new(self.facts.seed ^ context.now_ns).next_number();
            let ballot = asked.ballot.unwrap_or(Ballot::default().next(drawn));
            let Some(longer) = history.and_at(ballot, last.term, last.index) else {
                return Ok(RecoveryAnswer::HistoryFull);
            };
            history = longer;
        } else {
            let number = group.recovery_number() + 1;
            let written = context.log.recover_group(id, number);
            context.note(written);
            group.identity.on_recovered(number);
        }
        group.send_away(context, &Refusal::UnknownAttachment, |_| true);
        context.attachments.on_replica_ended(id);
        context.news.tell(News::of_taking_over(id));
        let learners = group.successors(context.node, asked.greatest);
        group.step(context, |core, effects| {
            core.take_over(learners, history, effects)
        });
        self.repairs.pending.accepted.insert(id, asked);
        Err(NOT_READY)
    }

    fn take_over_damaged(
        &mut self,
        group: GroupId,
        asked: TakeOver,
    ) -> Result<RecoveryAnswer, Refusal> {
        const TOO_DAMAGED: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::TooDamaged);
        if !self.context.log.make_room_for_upkeep(0) {
            return Err(NOT_READY);
        }
        let Some(wound) = self.take_wound(group) else {
            return Ok(TOO_DAMAGED);
        };
        match wound.keep(&mut self.context.log) {
            Ok(found) if found.status == GroupStatus::Serves => {
                self.repairs.pending.on_taking_over(group, asked);
                self.read_repaired(&found);
                Err(NOT_READY)
            }
            Ok(_) => Ok(TOO_DAMAGED),
            Err(error) => {
                self.context.note::<()>(Err(error));
                Err(NOT_READY)
            }
        }
    }

    fn take_wound(&mut self, group: GroupId) -> Option<Box<Wound>> {
        let damaged = self.repairs.find_mut(group)?;
        damaged
            .wound
            .take()
            .or_else(|| self.repairs.pending.take_wound(group))
    }
}

impl Group {
    /// Did its last recovery keep the log up to this entry? Under older rules, it is only known that there was one.
    fn was_recovered_at(&self, last: LogEnd) -> bool {
        let recovery = self.history().recoveries().last();
        recovery.map_or(self.recovery_number() > 0, |it| it.kept == last.index)
    }

    /// A new replica for each other node that has one.
    fn successors(&self, own: NodeId, greatest: ReplicaNumber) -> Vec<Member> {
        let members: Vec<Member> = self.replica.configuration().members().collect();
        let mut nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| *node != own);
        let free = greatest
            .max(self.replica.configuration().greatest())
            .number();
        let free = free.saturating_add(1)..;
        let new = free.zip(nodes).map(|(number, node)| Member {
            number: ReplicaNumber::new(number),
            node,
        });
        new.collect()
    }
}
