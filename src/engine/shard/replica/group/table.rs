//! Holds the groups of a shard, and finds the group for a client's request or a peer's message.

use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::GroupTable;
use margay_types::GroupId;
use margay_wire::peer::Envelope;
use margay_wire::refusal::Refusal;

/// The groups of a shard by id. Each `Group` is this shard's replica of that group. Damaged replicas that await repair
/// are not included. A `Group` is large, so the values are boxed. That keeps the table itself small, and more of it
/// stays in the CPU cache.
pub(crate) type Groups = GroupTable<Box<Group>>;

impl Groups {
    /// Returns the group for a client's request, or a refusal if this shard cannot serve that group.
    ///
    /// The group first processes the elapsed clock ticks, which may send Raft messages. `context` is returned along
    /// with the group.
    #[inline(always)]
    pub(crate) fn for_request<'a, S: Environment>(
        &'a mut self,
        context: &'a mut ShardContext<S>,
        id: GroupId,
    ) -> Result<(&'a mut Group, &'a mut ShardContext<S>), Refusal> {
        if context.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        let group = self.get_mut(&id);
        let group = group.filter(|group| !group.is_set_aside());
        let group = group.ok_or_else(|| context.inventory.refusal_of(id))?;
        group.advance_ticks(context);
        Ok((&mut **group, context))
    }

    /// Returns the group that a peer's message is addressed to, or `None` if the message must be ignored. The message
    /// must have arrived on the connection that carries this group's traffic, and must pass `Group::accept_message`.
    #[inline]
    pub(crate) fn receiver_of<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        peer: PeerId,
        envelope: &Envelope,
    ) -> Option<&mut Group> {
        let group = self.get_mut(&envelope.group)?.as_mut();
        let is_right_connection = context.peers.peer_of(peer.node, envelope.group) == peer;
        (is_right_connection && group.accept_message(envelope, peer.node)).then_some(group)
    }
}
