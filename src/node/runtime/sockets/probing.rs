//! Keeps the list of addresses to dial up to date, and handles the answers to probes.
//!
//! A *probe* is a short connection that finds out which process answers at an address. If that process is a node that
//! was excluded from the cluster, the probe may also send it the cluster's list of members, which makes it exit.
//! `probes` explains which addresses are probed, and why.

use super::network::{CoreContext, Network};
use crate::runtime::core_trait::Core;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerAddress;
use margay_wire::Hello;

impl Network {
    /// Updates `links` to the peers (shards of other nodes) and probes that the shard currently wants, and closes all
    /// connections that it no longer wants.
    ///
    /// Also closes the connections to the peers in `moved_away`. Such a peer is outdated or a copy: its node has moved
    /// to a new address, or another process answers at the node's address.
    pub(super) fn refresh_links<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        let locations = context.core.node_locations();
        let moved_away = locations
            .moved_away
            .iter()
            .filter_map(|it| self.links.connection(*it));
        let moved_away: Vec<Key> = moved_away.collect();
        let wanted = self.probes.refresh(locations, self.shard, context.now_ns);
        let stale = self.links.set_peers(wanted, context.now_ns);
        for key in stale.into_iter().map(|it| it.0).chain(moved_away) {
            self.close(key, context);
        }
    }

    /// Handles the answer to a probe of the address `probed`, and closes the connection. `hello` is the first message
    /// of the answering process, and identifies it.
    pub(super) fn on_probe_answered<C: Core>(
        &mut self,
        key: Key,
        probed: PeerAddress,
        hello: &Hello,
        context: &mut CoreContext<'_, C>,
    ) {
        let me = context.core.identity();
        let is_own_address = probed.incarnation == me.incarnation;
        let is_expected_node = hello.sender == probed.incarnation && hello.cluster == me.cluster;
        // An *incarnation* identifies a node's data directory, so a copy has the same one as the original.
        // `hello.boot_id` is the boot id, which differs for each process.
        match (is_own_address, is_expected_node) {
            (true, true) if hello.boot_id != me.boot_id => {
                let (node, address) = (me.node, &probed.address);
                context.core.on_duplicate_node(&format!(
                    "it has a copy of the data directory of node {node}, which runs at its own address, {address}"
                ));
            }
            (false, true) => {
                context.core.on_probed(probed.incarnation, hello.boot_id);
                if self.probes.should_send_table(&probed) {
                    return self.introduce_and_close(key, context);
                }
            }
            (true, true) | (false, false) => self.probes.finish_probing(probed),
            (true, false) => {}
        }
        self.close(key, context);
        self.refresh_links(context);
    }
}
