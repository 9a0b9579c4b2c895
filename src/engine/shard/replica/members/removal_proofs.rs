//! Builds the proofs with which a Raft leader tells a node that its replica was removed from the group.
//!
//! A removed replica gets no more entries, so it may never see its removal committed. But it must not delete its data
//! on a mere suspicion. So it keeps its data until a leader confirms that the committed configuration has no member on
//! its node.

use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_raft::Lineage;
use margay_types::{GroupId, NodeId};
use margay_wire::peer::{Proof, RemovalMessage, write_removal_message};

impl Leader<'_> {
    /// Returns a proof that the group has no member on `node`. Returns `None` in these cases:
    ///
    /// * The committed or the current configuration has a member on `node`.
    /// * This leader has not committed an entry of its term.
    /// * The group is group 0, the metadata group.
    pub(crate) fn proof_for(&self, node: NodeId) -> Option<Proof> {
        let committed = self.replica.committed_configuration();
        let mut members = committed
            .members()
            .chain(self.replica.configuration().members());
        let is_proven = self.replica.has_committed_in_term() && members.all(|it| it.node != node);
        (is_proven && self.id() != GroupId::SYSTEM).then(|| {
            let mut proof = Proof::default();
            proof.group = self.id();
            proof.origin = self.identity.description().origin();
            proof.history = committed.history.clone();
            proof.recovery_number = self.identity.created().recovery_number;
            proof.greatest = committed.greatest_number();
            proof.lineage = self.replica.committed_lineage().encode();
            proof
        })
    }

    /// Sends a proof to `node` if the group no longer has a member there. If the message is lost, the node asks for the
    /// proof itself.
    pub(super) fn send_proof<S: Environment>(&self, context: &mut ShardContext<S>, node: NodeId) {
        if let Some(proof) = self.proof_for(node) {
            let peer = context.peers.peer_of(node, self.id());
            send_removal_message(context, peer, &RemovalMessage::Proofs(vec![proof]));
        }
    }
}

impl Group {
    /// Returns whether this removed replica has committed entries that the rest of its group does not have. It returns
    /// `true` in two cases:
    ///
    /// * The replica's *lineage* (the terms of its committed entries) contradicts the lineage in `proof`.
    /// * The replica leads as the sole voter. Only this replica could then have committed its removal, yet it does not
    ///   know of the removal. So its disk must have been rolled back.
    pub(crate) fn has_diverged(&self, proof: &Proof) -> bool {
        let lineage = Lineage::decode(&proof.lineage).unwrap_or_default();
        let own_lineage = self.replica.committed_lineage();
        let configuration = self.replica.configuration();
        lineage.find_divergence(&own_lineage).is_some()
            || self.replica.is_leader() && configuration.is_only_voter(self.replica.number())
    }
}

pub(crate) fn send_removal_message<S: Environment>(
    context: &mut ShardContext<S>,
    peer: PeerId,
    message: &RemovalMessage,
) {
    let mut frame = Vec::new();
    if write_removal_message(&mut frame, message).is_ok() {
        context.peers.send_frame(peer, &frame, &mut context.outbox);
    }
}
