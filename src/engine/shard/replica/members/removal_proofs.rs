//! What shows a member that it was removed from its group.

use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_raft::Lineage;
use margay_types::{GroupId, NodeId};
use margay_wire::peer::{Proof, RemovalWord, write_removal_word};

impl Leader<'_> {
    /// The proof that the group has no member on a node, if that is so.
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

    /// Tells a node if it has no member any more. If that is lost, the node asks.
    pub(super) fn send_proof<S: Environment>(&self, context: &mut ShardContext<S>, node: NodeId) {
        if let Some(proof) = self.proof_for(node) {
            let peer = context.peers.peer_of(node, self.id());
            send_removal_message(context, peer, &RemovalWord::Proofs(vec![proof]));
        }
    }
}

impl Group {
    /// Has this replica, which is no member any more, committed entries of its own? An only voter cannot have missed
    /// its removal, so its disk went back, whatever the lineages still show.
    pub(crate) fn has_committed_separately(&self, proof: &Proof) -> bool {
        let lineage = Lineage::decode(&proof.lineage).unwrap_or_default();
        let own = self.replica.committed_lineage();
        let configuration = self.replica.configuration();
        lineage.contradiction(&own).is_some()
            || self.replica.is_leader() && configuration.is_only_voter(self.replica.number())
    }
}

pub(crate) fn send_removal_message<S: Environment>(
    context: &mut ShardContext<S>,
    peer: PeerId,
    message: &RemovalWord,
) {
    let mut frame = Vec::new();
    if write_removal_word(&mut frame, message).is_ok() {
        context.peers.send_frame(peer, &frame, &mut context.outbox);
    }
}
