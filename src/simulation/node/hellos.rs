//! What a node says in its hellos, and which peers its shards let in.

use crate::network::ConnectionNumber;
use crate::node::node::{Node, Phase};
use crate::node::sockets::{Own, Reaction};
use margay_types::{ClusterId, ProcessLife, ShardId};
use margay_wire::Checksums;

impl Node {
    /// Identifies the current process in hellos.
    #[must_use]
    pub fn process_life(&self) -> ProcessLife {
        let own = ProcessLife::new(((self.place as u64 + 1) << 32) | self.life);
        self.continued_life.unwrap_or(own)
    }

    /// What it says about itself.
    pub(crate) fn own(&self) -> Own {
        Own {
            cluster: self
                .membership()
                .map_or(ClusterId::ZERO, |(cluster, _)| cluster),
            incarnation: self.incarnation,
            life: self.process_life(),
            wanted: self.wanted(),
        }
    }

    /// Takes in bytes that arrived. Shards are asked about twins only on demand: that delays nodes after a power cut,
    /// which would change what older seeds do.
    pub(crate) fn on_bytes(
        &mut self,
        connection: ConnectionNumber,
        bytes: &[u8],
        own: &Own,
        looks_for_twins: bool,
    ) -> Reaction {
        let mut admits = |shard: ShardId, peer, life| match &mut self.phase {
            Phase::Running(cores) if looks_for_twins => {
                let core = &mut cores[usize::from(shard.number())];
                core.shard
                    .admit_peer(peer, life, margay_wire::hello::Counts::default())
                    .is_ok()
            }
            Phase::Running(_) | Phase::Booting(_) | Phase::Down => true,
        };
        let mut reaction = self.sockets.on_bytes(connection, bytes, own, &mut admits);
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
