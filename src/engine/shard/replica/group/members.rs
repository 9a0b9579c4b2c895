//! Maps the members of a group to their nodes, in order to address outgoing messages and validate incoming messages.
//!
//! The current Raft configuration has the same mapping, but reaching it means following three pointers. With a thousand
//! groups, the resulting cache misses would be most of the cost of a heartbeat. So `Members` keeps a copy inside the
//! `Group` struct.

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

/// The number of members that are stored inline, without a heap allocation. Few groups have more.
const INLINE_MAX: usize = 8;

/// Pairs of a member and its node. The replica number 0 marks an unused slot.
type MemberSlots<const COUNT: usize> = [(ReplicaNumber, NodeId); COUNT];

/// The node of each member in a group's current configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    inline: MemberSlots<INLINE_MAX>,
    overflow: Option<Box<MemberSlots<{ MEMBERS_MAX - INLINE_MAX }>>>,
    /// The most recent sender that is not in this replica's configuration, and its node. Typically the sender is a new
    /// member, and this replica has not received the entry that added it yet.
    unknown_sender: Option<(ReplicaNumber, NodeId)>,
    /// Whether the configuration seals the group. Each request of a client checks this.
    is_sealed: bool,
}

impl Members {
    /// Copies the members of `configuration`.
    pub(crate) fn from_configuration(configuration: &Configuration) -> Self {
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
            is_sealed: configuration.plan().is_sealed,
        }
    }

    /// Replaces the members by those of a new configuration, and keeps `unknown_sender`.
    pub(super) fn update(&mut self, configuration: &Configuration) {
        *self = Self {
            unknown_sender: self.unknown_sender,
            ..Self::from_configuration(configuration)
        };
    }

    /// Returns the node of a member, or `None` if the configuration has no such member.
    pub(crate) fn node_of(&self, number: ReplicaNumber) -> Option<NodeId> {
        find(&self.inline, number).or_else(|| find(self.overflow.as_deref()?, number))
    }
}

/// Returns the node of the member `number`. The number 0 marks unused slots, and is never found.
fn find(slots: &[(ReplicaNumber, NodeId)], number: ReplicaNumber) -> Option<NodeId> {
    let is_valid = number != ReplicaNumber::new(0);
    let mut slots = slots.iter();
    let slot = slots.find(|(known, _)| *known == number);
    slot.filter(|_| is_valid).map(|(_, node)| *node)
}

/// Addresses messages to the other members of a group. Both `Group` and [`Leader`] provide this view.
#[derive(Clone, Copy)]
pub(crate) struct Routing<'a> {
    pub(super) group: GroupId,
    pub(super) replica: &'a Replica,
    pub(super) members: &'a Members,
    /// Which nodes have reported the same *stamp* for this group. A stamp tells apart different groups that were given
    /// the same id.
    pub(super) stamps: &'a PeerStamps,
}

impl Routing<'_> {
    /// Returns the current term of this replica.
    pub(crate) fn term(&self) -> Term {
        self.replica.term()
    }

    /// Returns the envelope (group, sender and receiver) for a message from this replica to the member `to`.
    pub(crate) fn envelope(&self, to: ReplicaNumber) -> Envelope {
        Envelope {
            group: self.group,
            from: self.replica.number(),
            to,
        }
    }

    /// Returns the node of `number`, which may be a member or the most recent unknown sender. Returns `None` for any
    /// other number. Also returns `None` while this replica is *set aside* (quarantined), so that it sends nothing.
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

    /// Returns the node of the leader, if it is known.
    pub(crate) fn leader_node(&self) -> Option<NodeId> {
        self.replica
            .leader()
            .and_then(|leader| self.node_of(leader))
    }

    /// Returns the refusal for a request that only the leader can serve. It names the leader's node, if that is known.
    pub(super) fn not_leader(&self) -> Refusal {
        Refusal::NotLeader {
            leader: self.leader_node(),
            term: self.replica.term(),
        }
    }

    /// Returns the route for an append to the member `to`, or `None` if no append can be sent to it at the moment.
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
    /// Returns whether the current configuration seals the group, which then serves no clients (see `sealing`).
    pub(crate) fn is_sealed(&self) -> bool {
        self.members.is_sealed
    }

    /// Returns the helper that addresses messages to the other members.
    pub(crate) fn routing(&self) -> Routing<'_> {
        Routing {
            group: self.id,
            replica: &self.replica,
            members: &self.members,
            stamps: &self.stamps,
        }
    }

    /// Returns whether this replica may process a message that arrived from `node`. That requires:
    ///
    /// * The message is addressed to this replica.
    /// * On `node`, the group id refers to the same group as here. `PeerStamps::is_trusted` decides that.
    /// * If the sender is a known member, `node` is that member's node.
    ///
    /// A replica that is behind may not know the sender yet. It then accepts the message, and stores the sender's node
    /// in `unknown_sender`, so that it can respond.
    pub(crate) fn accept_message(&mut self, envelope: &Envelope, node: NodeId) -> bool {
        if envelope.to != self.replica.number() || !self.stamps.is_trusted(node) {
            return false;
        }
        let known = self.members.node_of(envelope.from);
        if known.is_none() {
            self.members.unknown_sender = Some((envelope.from, node));
        }
        known.is_none_or(|known| known == node)
    }

    /// Returns the member to which a message from `from` is attributed. That is `from` itself, unless a mutation test
    /// is injecting a bug. The bug attributes the message to the first member on the sender's node.
    pub(crate) fn attributed_sender(&self, from: ReplicaNumber) -> ReplicaNumber {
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
    fn node_of_agrees_with_the_configuration() {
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
            let members = Members::from_configuration(&configuration);
            for number in 0..30 {
                let number = ReplicaNumber::new(number);
                assert_eq!(members.node_of(number), configuration.node_of(number));
            }
        }
    }
}
