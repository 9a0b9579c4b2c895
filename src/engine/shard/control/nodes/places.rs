//! Under rules older than 6 there is no table of nodes. A *place* then records that a node has a new data directory.
//!
//! A node learns the places from group 0 and from peers that are further ahead, and keeps them in its manifest.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeCopy;
use crate::shard::parts::{Outbox, PeerId, Seams};
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{Index, Rules, ShardId};
use margay_wire::admin::system::{Placed, Places};
use margay_wire::peer;

impl<D: Disk> NodeCopy<D> {
    /// Group 0 applied an entry, which may have given a node another data directory. After a start, it first goes
    /// through older states.
    pub(crate) fn learn_places<S: Seams<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &mut Manifest<D>,
        repairs: &Repairs,
    ) {
        let group = system.replica();
        let applied = group.map_or(Index::ZERO, |group| group.machine.host.applied_index());
        if system.context.rules() < Rules::HEALING
            || applied < manifest.current().created_up_to
            || self.is_in_force()
        {
            return;
        }
        let Ok(places) = system.ask(&Places) else {
            return;
        };
        let kept = kept_places(manifest);
        if kept != places && kept.iter().all(|placed| placed.since <= applied) {
            manifest.keep_places(postcard::to_allocvec(&places).ok());
        }
        self.follow_places(system, manifest, repairs, places);
    }

    /// All places, oldest first. Those of the manifest count until group 0 has come that far on this node.
    pub(super) fn known_places<S: Seams<Disk = D>>(
        &self,
        system: &SystemGroup<'_, S>,
        manifest: &Manifest<D>,
    ) -> Vec<Placed> {
        let group = system.replica();
        let serving = group.filter(|group| group.machine.state.is_running());
        let applied = serving.map_or(Index::ZERO, |group| group.machine.host.applied_index());
        let mut places = kept_places(manifest);
        places.retain(|placed| placed.since > applied);
        places.extend_from_slice(&self.places);
        places.sort_by_key(|placed| placed.since);
        places
    }

    /// A peer knows which nodes have another data directory. It may be ahead of group 0 here.
    pub(crate) fn on_places<S: Seams<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        body: &[u8],
    ) {
        if let Ok(places) = peer::places(body)
            && system.context.facts.shard == ShardId::FIRST
        {
            self.follow_places(system, manifest, repairs, places);
        }
    }

    /// Tells a peer that has just connected.
    pub(crate) fn send_places<S: Seams<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        to: PeerId,
    ) {
        let mut frame = Vec::new();
        if !self.places.is_empty() && peer::write_places(&mut frame, &self.places).is_ok() {
            context.outbox.send_peer(to, &frame);
        }
    }

    fn follow_places<S: Seams<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        places: Vec<Placed>,
    ) {
        let mut is_news = false;
        for placed in places {
            let number = placed.node.node;
            let mut known = self.places.iter();
            let known = known.find(|known| known.node.node == number);
            if known.map(|known| known.since) < Some(placed.since) {
                self.places.retain(|known| known.node.node != number);
                self.places.push(placed);
                is_news = true;
            }
        }
        if is_news {
            self.update_peers(system, manifest, repairs);
            // After a start, the nodes find each other by what is known to be committed.
            if let Some(group) = system.replica_mut() {
                group.replica.write_memory_soon();
            }
        }
    }
}

/// The places in the manifest.
fn kept_places<D: Disk>(manifest: &Manifest<D>) -> Vec<Placed> {
    postcard::from_bytes(&manifest.current().replacements).unwrap_or_default()
}
