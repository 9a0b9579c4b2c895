//! An operator lets a group continue with the replica of this node, or without it, because its quorum is lost.
//!
//! A damaged replica can be kept, too. Its log then ends before the first gap.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::record;
use crate::storage::recovery::{GroupStatus, Wound};
use margay_raft::{Member, Standing};
use margay_types::{GroupId, NodeId, ReplicaNumber, Rules};
use margay_wire::admin::{
    LogEnd, RecoverStep, Remains, RemainsState, ReplicaRecover, ReplicaRecovered,
};
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// What the node has of a group, or does about it.
    ///
    /// # Errors
    /// If the replica is being read, or what it did is not durable yet. Ask again.
    pub(crate) fn recover_replica(
        &mut self,
        asked: ReplicaRecover,
    ) -> Result<ReplicaRecovered, Refusal> {
        let answer = self.take_recover_step(asked)?;
        let stands_aside = matches!(asked.step, RecoverStep::StandAside { .. });
        // The kept replica takes over after this answer. No crash may bring the vote back then.
        if stands_aside && answer == ReplicaRecovered::Done {
            let (newest, durable) = (self.context.log.newest(), self.context.log.durable());
            if !self
                .repairs
                .pending
                .on_standing_aside(asked.group, newest, durable)
            {
                return Err(not_ready());
            }
        }
        Ok(answer)
    }

    fn take_recover_step(&mut self, asked: ReplicaRecover) -> Result<ReplicaRecovered, Refusal> {
        let ReplicaRecover { group: id, step } = asked;
        if self.membership.cluster().is_zero() {
            return Err(Refusal::NotFormed);
        }
        if !self.context.format.knows(Rules::HEALING) {
            return Ok(ReplicaRecovered::RulesNeeded(Rules::HEALING));
        }
        if let Some(group) = self.groups.get_mut(&id) {
            if group.is_set_aside() {
                return Ok(ReplicaRecovered::NoReplica);
            }
            let is_taking_over = matches!(step, RecoverStep::TakeOver { .. });
            let record = record::record_bytes(0);
            if is_taking_over && !self.context.log.make_room_for_upkeep(record) {
                return Err(not_ready());
            }
            group.advance_ticks(&mut self.context);
            return Ok(group.recover(&mut self.context, step));
        }
        let Some(remains) = self.remains_of_damaged(id) else {
            return Ok(ReplicaRecovered::NoReplica);
        };
        match step {
            RecoverStep::Look => Ok(ReplicaRecovered::Found(remains)),
            RecoverStep::StandAside { .. } => {
                if self.repairs.pending.is_reading(id) || !self.context.log.make_room_for_upkeep(0)
                {
                    return Err(not_ready());
                }
                self.set_damaged_aside(id);
                Ok(ReplicaRecovered::Done)
            }
            RecoverStep::TakeOver { .. } if self.repairs.pending.taken_over(id).is_some() => {
                Err(not_ready())
            }
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                Ok(ReplicaRecovered::Changed(remains))
            }
            RecoverStep::TakeOver { greatest, .. } => self.take_over_damaged(id, greatest),
        }
    }

    /// Makes sure that a damaged replica does not vote, even if others repair it.
    fn set_damaged_aside(&mut self, group: GroupId) {
        if let Some(mut wound) = self.take_wound(group) {
            let written = wound.stand_aside(&mut self.context.log);
            self.context.note(written);
            if let Some(damaged) = self.repairs.find_mut(group) {
                damaged.wound = Some(wound);
            }
        }
    }

    fn take_over_damaged(
        &mut self,
        group: GroupId,
        greatest: ReplicaNumber,
    ) -> Result<ReplicaRecovered, Refusal> {
        if !self.context.log.make_room_for_upkeep(0) {
            return Err(not_ready());
        }
        let Some(wound) = self.take_wound(group) else {
            return Ok(ReplicaRecovered::TooDamaged);
        };
        match wound.keep(&mut self.context.log) {
            Ok(found) if found.status == GroupStatus::Serves => {
                self.repairs.pending.on_taking_over(group, greatest);
                self.read_repaired(&found);
                Err(not_ready())
            }
            Ok(_) => Ok(ReplicaRecovered::TooDamaged),
            Err(error) => {
                self.context.note::<()>(Err(error));
                Err(not_ready())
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

    fn remains_of_damaged(&self, group: GroupId) -> Option<Remains> {
        let damaged = self.repairs.find(group)?;
        let repairing = self.repairs.pending.find(group).map(|repair| &repair.wound);
        let wound = damaged.wound.as_ref().or(repairing);
        let end = wound.map(|wound| wound.end()).unwrap_or_default();
        let members = damaged.members.as_ref();
        let voters = members.iter().flat_map(|members| &members.voters);
        let outgoing = members.iter().flat_map(|members| &members.outgoing_voters);
        let known = members.iter().flat_map(|members| members.members());
        let known = known.map(|member| member.number).chain(damaged.replica);
        Some(Remains {
            node: self.context.node,
            replica: damaged.replica,
            state: RemainsState::Damaged,
            last: LogEnd {
                term: end.term,
                index: end.index,
            },
            committed: wound.map(|wound| wound.committed()).unwrap_or_default(),
            leader: None,
            voters: voters.map(|voter| (voter.number, voter.node)).collect(),
            outgoing: outgoing.map(|voter| (voter.number, voter.node)).collect(),
            greatest: known.max().unwrap_or_default(),
            reason: Some(damaged.reason.clone()),
        })
    }
}

const fn not_ready() -> Refusal {
    Refusal::NotReady {
        retry_after_ms: NOT_READY_RETRY_MS,
    }
}

impl Group {
    /// Does what the operator says, unless the group has a leader.
    pub(crate) fn recover<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        step: RecoverStep,
    ) -> ReplicaRecovered {
        let remains = self.remains(context);
        let own = self.replica.number();
        let is_alone = remains.voters == [(own, context.node)] && remains.outgoing.is_empty();
        let is_done = is_alone && remains.state == RemainsState::Whole;
        match step {
            RecoverStep::Look => ReplicaRecovered::Found(remains),
            // It took over already, and may still be about to lead.
            RecoverStep::TakeOver { .. } if is_done => ReplicaRecovered::Done,
            RecoverStep::StandAside { .. } | RecoverStep::TakeOver { .. }
                if remains.leader.is_some() =>
            {
                ReplicaRecovered::Led
            }
            RecoverStep::StandAside { kept } => {
                self.step(context, |core, effects| core.stand_aside(kept, effects));
                ReplicaRecovered::Done
            }
            RecoverStep::TakeOver { .. } if !self.has_vote() => ReplicaRecovered::NoVote,
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                ReplicaRecovered::Changed(remains)
            }
            RecoverStep::TakeOver { greatest, .. } => {
                self.take_over(context, greatest);
                ReplicaRecovered::Done
            }
        }
    }

    /// Is this replica a voter? A new one may lack anything.
    pub(super) fn has_vote(&self) -> bool {
        let configuration = self.replica.configuration();
        configuration.is_voter(self.replica.number())
    }

    /// Continues the group alone, with new replicas in the places of all others. Its sessions end: others may have had
    /// commands of theirs that were answered.
    pub(super) fn take_over<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        greatest: ReplicaNumber,
    ) {
        let number = self.recovery_number() + 1;
        let written = context.log.recover_group(self.id(), number);
        context.note(written);
        self.identity.on_recovered(number);
        context.attachments.on_replica_ended(self.id());
        let learners = self.successors(context.node, greatest);
        context.news.tell(News::of_taking_over(self.id()));
        self.step(context, |core, effects| core.take_over(learners, effects));
    }

    /// A new replica for each other node that has one.
    fn successors(&self, own: NodeId, greatest: ReplicaNumber) -> Vec<Member> {
        let members: Vec<Member> = self.replica.configuration().members().collect();
        let mut nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| *node != own);
        let known = members.iter().map(|member| member.number).max();
        let free = greatest.max(known.unwrap_or_default()).number();
        let free = free.saturating_add(1)..;
        let new = free.zip(nodes).map(|(number, node)| Member {
            number: ReplicaNumber::new(number),
            node,
        });
        new.collect()
    }

    fn remains<S: Seams>(&self, context: &ShardContext<S>) -> Remains {
        let replica = &self.replica;
        let voters = replica.configuration().voters.iter();
        let outgoing = replica.configuration().outgoing_voters.iter();
        // A new replica may lack the entry that names it.
        let known = replica
            .configuration()
            .members()
            .map(|member| member.number);
        let last = replica.last_index();
        Remains {
            node: context.node,
            replica: Some(replica.number()),
            state: match replica.standing() {
                Standing::Whole => RemainsState::Whole,
                Standing::Fenced => RemainsState::Forgot,
                Standing::Split => RemainsState::Split,
            },
            last: LogEnd {
                term: replica.term_at(last).unwrap_or_default(),
                index: last,
            },
            committed: replica.commit_index(),
            leader: replica.leader(),
            voters: voters.map(|voter| (voter.number, voter.node)).collect(),
            outgoing: outgoing.map(|voter| (voter.number, voter.node)).collect(),
            greatest: known.fold(replica.number(), Ord::max),
            reason: News::of_standing(self.id(), replica, None).map(|news| news.text),
        }
    }
}
