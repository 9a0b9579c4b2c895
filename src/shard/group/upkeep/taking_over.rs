//! What an operator tells a replica whose group cannot get its quorum back.

use crate::shard::group::hosted::Hosted;
use crate::shard::group::means::Means;
use crate::shard::links::seams::Seams;
use crate::shard::watch::news::News;
use margay_raft::{Member, Standing};
use margay_types::{NodeId, ReplicaNumber};
use margay_wire::admin::{LogEnd, RecoverStep, Remains, RemainsState, ReplicaRecovered};

impl Hosted {
    /// Does what the operator says, unless the group has a leader.
    pub(crate) fn recover<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        step: RecoverStep,
    ) -> ReplicaRecovered {
        let remains = self.remains(means);
        let own = self.replica.number();
        let is_alone = remains.voters == [(own, means.node)] && remains.outgoing.is_empty();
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
                self.step(means, |core, effects| core.stand_aside(kept, effects));
                ReplicaRecovered::Done
            }
            RecoverStep::TakeOver { .. } if !self.has_vote() => ReplicaRecovered::NoVote,
            RecoverStep::TakeOver { last, .. } if last != remains.last => {
                ReplicaRecovered::Changed(remains)
            }
            RecoverStep::TakeOver { greatest, .. } => {
                self.take_over(means, greatest);
                ReplicaRecovered::Done
            }
        }
    }

    /// Is this replica a voter? A new one may lack anything.
    pub(crate) fn has_vote(&self) -> bool {
        let configuration = self.replica.configuration();
        configuration.is_voter(self.replica.number())
    }

    /// Continues the group alone, with new replicas in the places of all others. Its sessions end: others may have had
    /// commands of theirs that were answered.
    pub(crate) fn take_over<S: Seams>(&mut self, means: &mut Means<S>, greatest: ReplicaNumber) {
        let number = self.recovery_number() + 1;
        let written = means.log.recover_group(self.group(), number);
        means.note(written);
        self.identity.created.recovery_number = number;
        means.attachments.on_replica_ended(self.group());
        let learners = self.successors(means.node, greatest);
        means.news.tell(News::of_taking_over(self.group()));
        self.step(means, |core, effects| core.take_over(learners, effects));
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

    fn remains<S: Seams>(&self, means: &Means<S>) -> Remains {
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
            node: means.node,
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
            reason: News::of_standing(self.group(), replica, None).map(|news| news.text),
        }
    }
}
