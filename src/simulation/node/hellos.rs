//! Implements a simulated node's side of the connection handshake. The node states its identity in a *hello* (the first
//! message on a connection), and decides which other nodes may connect.

use crate::network::ConnectionNumber;
use crate::node::node::{Node, Phase};
use crate::node::sockets::{LocalIdentity, ReceiveEffects};
use margay_types::{BootId, ClusterId, ShardId};
use margay_wire::Checksums;

impl Node {
    /// Returns the boot id, by which other nodes distinguish this node's current process from its other processes.
    ///
    /// The id is built from the node's slot and its number of starts. `continued_boot_id` overrides it, to simulate a
    /// process that was resumed from a snapshot of a virtual machine.
    #[must_use]
    pub fn current_boot_id(&self) -> BootId {
        let own_boot_id = BootId::new(((self.slot as u64 + 1) << 32) | self.start_count);
        self.continued_boot_id.unwrap_or(own_boot_id)
    }

    /// Returns what the node needs to write and check hellos: its identity, and the peers that its shards expect.
    pub(crate) fn identity(&self) -> LocalIdentity {
        LocalIdentity {
            cluster: self
                .membership()
                .map_or(ClusterId::ZERO, |(cluster, _)| cluster),
            incarnation: self.incarnation,
            boot_id: self.current_boot_id(),
            wanted: self.wanted_peers(),
        }
    }

    /// Handles bytes that arrived on a connection, and returns what the simulator must do in response.
    ///
    /// If `detects_twins` is set, a shard may refuse a peer that could be a *twin*: a process that runs on a copy of
    /// another node's disk. The check is optional because it delays reconnecting after a power cut. That delay would
    /// change the runs of seeds that tests rely on.
    ///
    /// Some refusals of a connection lead to an *introduction*, in which the two nodes exchange their tables of the
    /// cluster's nodes. This node's table is then appended to the answer.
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
        let mut effects = self
            .sockets
            .on_bytes(connection, bytes, identity, &mut admits);
        if effects.is_introduced
            && let Some(first_shard) = self.shards().next()
        {
            let mut table = first_shard.introduction();
            Checksums::default().add(&mut table);
            effects.answer.extend(table);
        }
        effects
    }
}
