//! What a node says in its hellos, and which peers its shards let in.

use crate::network::ConnectionNumber;
use crate::node::node::{Node, Phase};
use crate::node::sockets::{LocalIdentity, ReceiveEffects};
use margay_types::{ClusterId, ProcessLife, ShardId};
use margay_wire::Checksums;

impl Node {
    /// Identifies the current process in hellos.
    #[must_use]
    pub fn current_boot_id(&self) -> ProcessLife {
        let own_boot_id = ProcessLife::new(((self.slot as u64 + 1) << 32) | self.start_count);
        self.continued_boot_id.unwrap_or(own_boot_id)
    }

    /// What it says about itself.
    pub(crate) fn identity(&self) -> LocalIdentity {
        LocalIdentity {
            cluster: self
                .membership()
                .map_or(ClusterId::ZERO, |(cluster, _)| cluster),
            incarnation: self.incarnation,
            boot_id: self.current_boot_id(),
            wanted: self.wanted(),
        }
    }

    /// Takes in bytes that arrived. Shards are asked about twins only on demand: that delays nodes after a power cut,
    /// which would change what older seeds do.
    pub(crate) fn on_bytes(
        &mut self,
        connection: ConnectionNumber,
        bytes: &[u8],
        identity: &LocalIdentity,
        detects_twins: bool,
    ) -> ReceiveEffects {
        let mut admits = |shard: ShardId, peer, boot_id| match &mut self.phase {
            Phase::Running(cores) if detects_twins => {
                let core = &mut cores[usize::from(shard.number())];
                core.shard
                    .admit_peer(peer, boot_id, margay_wire::hello::Counts::default())
                    .is_ok()
            }
            Phase::Running(_) | Phase::Booting(_) | Phase::Down => true,
        };
        let mut reaction = self
            .sockets
            .on_bytes(connection, bytes, identity, &mut admits);
        if reaction.is_introduced
            && let Some(first) = self.shards().next()
        {
            let mut table = first.introduction();
            Checksums::default().add(&mut table);
            reaction.answer.extend(table);
        }
        reaction
    }
}
