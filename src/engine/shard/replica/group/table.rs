//! Holds the groups of a shard, and finds the group for a client's request or a peer's message.

use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::GroupTable;
use margay_types::GroupId;
use margay_wire::peer::Envelope;
use margay_wire::refusal::Refusal;

/// The replicas of a shard, except for damaged replicas that await repair. They are boxed, so that a lookup among
/// thousands of groups touches few cache lines.
pub(crate) type Groups = GroupTable<Box<Group>>;

impl Groups {
    /// Returns the group for a client's request, together with `context`, or a refusal if this shard cannot serve that
    /// group. The group first processes the ticks that have elapsed, which may already send messages.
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

    /// Returns the group that a peer's message is addressed to. Returns `None` unless the message arrived on the
    /// connection that is used for that group, and the replica accepts the envelope.
    #[inline]
    pub(crate) fn receiver_of<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        peer: PeerId,
        envelope: &Envelope,
    ) -> Option<&mut Group> {
        let group = self.get_mut(&envelope.group)?.as_mut();
        let is_right_connection = context.peers.peer_of(peer.node, envelope.group) == peer;
        (is_right_connection && group.accepts(envelope, peer.node)).then_some(group)
    }
}
