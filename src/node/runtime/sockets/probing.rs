//! Keeps the links of a core those that its shard wants, and takes the answers to its probes.

use super::network::{Network, Surroundings};
use crate::runtime::driven::Core;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerAddress;
use margay_wire::Hello;

impl Network {
    /// Makes the links those that the shard wants now.
    pub(super) fn follow_places<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        let places = around.core.places();
        let moved_away = places
            .moved_away
            .iter()
            .filter_map(|it| self.links.connection(*it));
        let moved_away: Vec<Key> = moved_away.collect();
        let wanted = self.probes.links(places, self.shard, around.now_ns);
        let dropped = self.links.set(wanted, around.now_ns);
        for key in dropped.into_iter().map(|it| it.0).chain(moved_away) {
            self.end(key, around);
        }
    }

    /// Somebody has answered a probe.
    pub(super) fn on_probed<C: Core>(
        &mut self,
        key: Key,
        probed: PeerAddress,
        hello: &Hello,
        around: &mut Surroundings<'_, C>,
    ) {
        let me = around.core.identity();
        let is_own = probed.incarnation == me.incarnation;
        let is_expected = hello.sender == probed.incarnation && hello.cluster == me.cluster;
        match (is_own, is_expected) {
            (true, true) if hello.life != me.life => {
                let (node, address) = (me.node, &probed.address);
                around.core.on_twin(&format!(
                    "it has a copy of the data directory of node {node}, which runs at its own address, {address}"
                ));
            }
            (false, true) if self.probes.spares(&probed, hello) => self.probes.settle(probed),
            (false, true) => {
                around.core.on_probed(probed.incarnation, hello.life);
                if self.probes.brings_table(&probed) {
                    return self.introduce(key, around);
                }
            }
            (true, true) | (false, false) => self.probes.settle(probed),
            (true, false) => {}
        }
        self.end(key, around);
        self.follow_places(around);
    }
}
