//! The node of each member of a group, which every message in and out needs.
//!
//! This repeats the configuration in force, but lies in the replica's own memory instead of behind three pointers. With
//! a thousand groups, that difference is most of the cost of a heartbeat.

use crate::shard::parts::Environment;
use crate::shard::parts::links::peers::Route;
use crate::shard::replica::members::stamps::PeerStamps;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::configuration::MEMBERS_MAX;
use margay_raft::{Configuration, Replica};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId, ReplicaNumber, Term};
use margay_wire::peer::Envelope;
use margay_wire::refusal::Refusal;

/// The number of members that are stored in the replica itself. Few groups have more.
const INLINE_MAX: usize = 8;

/// Members and their nodes. The replica number 0 marks a free place.
type MemberSlots<const COUNT: usize> = [(ReplicaNumber, NodeId); COUNT];

/// The members of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    inline: MemberSlots<INLINE_MAX>,
    overflow: Option<Box<MemberSlots<{ MEMBERS_MAX - INLINE_MAX }>>>,
    /// A sender that no configuration here has, and its node: a member that was added later than the last entry here.
    unknown_sender: Option<(ReplicaNumber, NodeId)>,
}

impl Members {
    /// The members of a configuration.
    pub(crate) fn of(configuration: &Configuration) -> Self {
        let mut members = configuration
            .members()
            .map(|member| (member.number, member.node));
        let inline = std::array::from_fn(|_| members.next().unwrap_or_default());
        let mut members = members.peekable();
        let overflow = members.peek().is_some().then(|| {
            let overflow = std::array::from_fn(|_| members.next().unwrap_or_default());
            Box::new(overflow)
        });
        assert!(
            members.next().is_none(),
            "more members than a configuration may have"
        );
        Self {
            inline,
            overflow,
            unknown_sender: None,
        }
    }

    /// Another configuration is in force.
    pub(super) fn update(&mut self, configuration: &Configuration) {
        *self = Self {
            unknown_sender: self.unknown_sender,
            ..Self::of(configuration)
        };
    }

    /// The node that holds a member.
    pub(crate) fn node_of(&self, number: ReplicaNumber) -> Option<NodeId> {
        find(&self.inline, number).or_else(|| find(self.overflow.as_deref()?, number))
    }
}

fn find(slots: &[(ReplicaNumber, NodeId)], number: ReplicaNumber) -> Option<NodeId> {
    let is_valid = number != ReplicaNumber::new(0);
    let mut slots = slots.iter();
    let slot = slots.find(|(known, _)| *known == number);
    slot.filter(|_| is_valid).map(|(_, node)| *node)
}

/// Addresses the other members of a group. A replica and a [`Leader`] both have one.
#[derive(Clone, Copy)]
pub(crate) struct Routing<'a> {
    pub(super) group: GroupId,
    pub(super) replica: &'a Replica,
    pub(super) members: &'a Members,
    pub(super) stamps: &'a PeerStamps,
}

impl Routing<'_> {
    /// The term of this replica.
    pub(crate) fn term(&self) -> Term {
        self.replica.term()
    }

    /// The envelope of a message from this replica to another member.
    pub(crate) fn envelope(&self, to: ReplicaNumber) -> Envelope {
        Envelope {
            group: self.group,
            from: self.replica.number(),
            to,
        }
    }

    /// The node of a member, according to the configurations that this replica knows. A replica that is set aside knows
    /// nobody.
    pub(crate) fn node_of(&self, number: ReplicaNumber) -> Option<NodeId> {
        if self.stamps.is_aside() {
            return None;
        }
        let node = self.members.node_of(number);
        debug_assert_eq!(node, self.replica.configuration().node_of(number));
        let unknown_sender = || {
            self.members
                .unknown_sender
                .filter(|(known, _)| *known == number)
        };
        node.or_else(|| unknown_sender().map(|(_, node)| node))
    }

    /// The node of the leader, if it is known.
    pub(crate) fn leader_node(&self) -> Option<NodeId> {
        self.replica
            .leader()
            .and_then(|leader| self.node_of(leader))
    }

    /// The refusal for requests that only a leader can serve.
    pub(super) fn not_leader(&self) -> Refusal {
        Refusal::NotLeader {
            leader: self.leader_node(),
            term: self.replica.term(),
        }
    }

    /// The route for an append to a member, if one can leave now.
    pub(crate) fn route_for_append<S: Environment>(
        &self,
        context: &ShardContext<S>,
        to: ReplicaNumber,
    ) -> Option<Route> {
        let (node, envelope) = (self.node_of(to)?, self.envelope(to));
        context.peers.route(node, envelope, &context.outbox)
    }
}

impl Group {
    /// Addresses the other members.
    pub(crate) fn routing(&self) -> Routing<'_> {
        Routing {
            group: self.id,
            replica: &self.replica,
            members: &self.members,
            stamps: &self.stamps,
        }
    }

    /// Is this message addressed to this replica, does it mean the same group, and does it come from the node of the
    /// sending member? A replica that is behind may not know the sender yet. It remembers the node for its answer.
    pub(crate) fn accepts(&mut self, envelope: &Envelope, node: NodeId) -> bool {
        if envelope.to != self.replica.number() || !self.stamps.is_same(node) {
            return false;
        }
        let known = self.members.node_of(envelope.from);
        if known.is_none() {
            self.members.unknown_sender = Some((envelope.from, node));
        }
        known.is_none_or(|known| known == node)
    }

    /// Breaks the rule on purpose: takes what a node says for the word of its first member.
    pub(crate) fn counted_as(&self, from: ReplicaNumber) -> ReplicaNumber {
        if !mutant::is(Mutant::CountedByNode) {
            return from;
        }
        let configuration = self.replica.configuration();
        let mut members = configuration.members();
        let node = configuration.node_of(from);
        let first = members.find(|member| Some(member.node) == node);
        first.map_or(from, |first| first.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_raft::Member;

    #[test]
    fn a_member_lives_where_the_configuration_says() {
        let member = |number, node| Member {
            number: ReplicaNumber::new(number),
            node: NodeId::new(node),
        };
        for learners in 0..=13 {
            let configuration = Configuration {
                voters: vec![member(1, 4), member(2, 5)],
                outgoing_voters: vec![member(1, 4), member(3, 6)],
                learners: (7..7 + learners).map(|number| member(number, 8)).collect(),
                ..Configuration::default()
            };
            let members = Members::of(&configuration);
            for number in 0..30 {
                let number = ReplicaNumber::new(number);
                assert_eq!(members.node_of(number), configuration.node_of(number));
            }
        }
    }
}
