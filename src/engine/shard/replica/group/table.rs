//! The groups of a shard, and the two ways in which an input finds its group.

use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::GroupTable;
use margay_types::GroupId;
use margay_wire::peer::Envelope;
use margay_wire::refusal::Refusal;

/// All intact replicas of a shard. Boxed, so that a lookup among thousands of groups touches few cache lines.
pub(crate) type Groups = GroupTable<Box<Group>>;

impl Groups {
    /// The group of a request, with the context. The group first catches up with the time, which may already send
    /// messages.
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

    /// The group that an envelope is for, if it came on the connection of that group and the replica accepts it.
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
