//! A blank node joins a cluster, or takes the place of one whose data is lost.
//!
//! ```text
//!   leader of group 0   Replace ──> entry: the node has another data directory ──> all nodes let that one in, and
//!                                                                                 refuse the lost one
//!   blank node          Join ─────> manifest: cluster, number, and from which entry of group 0 on it creates replicas
//! ```
//!
//! The replicas of the lost node are replaced like any other: see `invitations`. Group 0 comes first, because the node
//! learns everything else from it. If the process ends before that, the others tell it who they are when they dial
//! it: see `node_table`. Before rules 6 there is no table. Then places say which nodes were replaced, and the operator
//! repeats the command.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::links::address::PeerId;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::membership::bootstrap::Reservation;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use crate::storage::node_manifest::format_of;
use margay_types::{GroupId, Incarnation, Index, Revision, Rules, ShardId};
use margay_wire::admin::system::{Directory, PlaceChange, Placed, Places};
use margay_wire::admin::{
    CLUSTER_NODES_MAX, Formation, MapNode, NodeAddress, NodeChange, NodeChangeRequest, NodeReplace,
    NodeReplaced, NodeRow, NodeTable, Welcome,
};
use margay_wire::peer;
use margay_wire::refusal::Refusal;

pub(super) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

impl<S: Seams> Shard<S> {
    /// An operator puts a blank node in the place of a lost one.
    pub(crate) fn on_node_replace(
        &mut self,
        to: Requester,
        asked: NodeReplace,
    ) -> Result<(), Refusal> {
        let answer = match asked {
            NodeReplace::Replace { lost, new } => self.change_place(lost, new)?,
            NodeReplace::Join(welcome) => self.join(welcome)?,
        };
        self.send_answer::<NodeReplace>(to, &answer)
    }

    /// Changes the data directory of a node, as the leader of group 0. Who asks repeats the request until it is in
    /// force.
    fn change_place(&mut self, lost: Incarnation, new: MapNode) -> Result<NodeReplaced, Refusal> {
        self.demand_system_leader()?;
        if self.rules() < Rules::HEALING {
            return Ok(NodeReplaced::RulesNeeded(Rules::HEALING));
        }
        if let Some(table) = self.applied_table() {
            return self.change_row(&table, PlaceChange { lost, new });
        }
        let nodes = self.ask_system(&Directory)?.nodes;
        let places = self.ask_system(&Places)?;
        let placed = places.into_iter().find(|it| it.node == new);
        if let Some(placed) = placed {
            return Ok(NodeReplaced::InForce(Welcome {
                cluster: self.membership.manifest.cluster,
                name: self.membership.manifest.cluster_name.clone(),
                founders: self.membership.manifest.founders,
                node: new.node,
                since: placed.since,
                nodes,
            }));
        }
        if nodes.iter().any(|node| node.incarnation == new.incarnation) {
            return Ok(NodeReplaced::OtherCluster {
                cluster: self.membership.manifest.cluster,
                name: self.membership.manifest.cluster_name.clone(),
            });
        }
        let mut known = nodes.iter();
        if !known.any(|node| (node.node, node.incarnation) == (new.node, lost)) {
            return Ok(NodeReplaced::NoSuchNode);
        }
        // A node that is connected is not lost: it was named by mistake.
        if new.node == self.membership.manifest.node
            || self.context.peers.offer_of(new.node).is_some()
        {
            return Ok(NodeReplaced::Connected);
        }
        self.propose_to_system(None, &PlaceChange { lost, new })?;
        Err(NOT_READY)
    }

    /// The same under rules 6. A repeat may correct the address of the new node.
    fn change_row(
        &mut self,
        table: &NodeTable,
        change: PlaceChange,
    ) -> Result<NodeReplaced, Refusal> {
        let new = &change.new;
        if let Some(row) = table.row_of(new.incarnation) {
            if row.node != new.node || row.is_gone() || row.since == Index::ZERO {
                return Ok(NodeReplaced::OtherCluster {
                    cluster: self.membership.manifest.cluster,
                    name: self.membership.manifest.cluster_name.clone(),
                });
            }
            if row.address != new.address {
                let moved = NodeChange::Move(vec![NodeAddress::next(row, new.address.clone())]);
                if self.change_nodes(NodeChangeRequest::Make(moved))?.is_err() {
                    return Ok(NodeReplaced::NoSuchNode);
                }
            }
            let welcome = self.welcome(table, new.incarnation);
            return Ok(welcome.map_or(NodeReplaced::NoSuchNode, NodeReplaced::InForce));
        }
        let old = table.node(new.node);
        let old = old.filter(|old| old.incarnation == change.lost && old.has_number());
        if old.is_none_or(|old| old.is_gone() && table.members().count() >= CLUSTER_NODES_MAX) {
            return Ok(NodeReplaced::NoSuchNode);
        }
        if self.is_connected(table, change.lost) {
            return Ok(NodeReplaced::Connected);
        }
        self.propose_to_system(None, &change)?;
        Err(NOT_READY)
    }

    /// What a node of the table must know to join.
    pub(super) fn welcome(&self, table: &NodeTable, node: Incarnation) -> Option<Welcome> {
        let (manifest, row) = (&self.membership.manifest, table.row_of(node)?);
        Some(Welcome {
            cluster: manifest.cluster,
            name: manifest.cluster_name.clone(),
            founders: manifest.founders,
            node: row.node,
            since: row.since,
            nodes: table.members().map(MapNode::from).collect(),
        })
    }

    /// This blank node joins a cluster. Who asks repeats the request until the manifest is durable.
    fn join(&mut self, welcome: Welcome) -> Result<NodeReplaced, Refusal> {
        if let Formation::Member {
            cluster,
            name,
            node,
        } = self.membership.formation()
        {
            if (cluster, node) != (welcome.cluster, welcome.node) {
                return Ok(NodeReplaced::OtherCluster { cluster, name });
            }
            if !self.groups.contains_key(&GroupId::SYSTEM) && !self.membership.nodes.is_in_force() {
                // An earlier life has forgotten where the others are.
                let rows = welcome.nodes.iter().map(NodeRow::from).collect();
                self.announce_nodes(NodeTable::new(Revision::default(), rows));
            }
            return Ok(NodeReplaced::Joined);
        }
        let mut nodes = welcome.nodes.iter();
        let own = (welcome.node, self.facts.incarnation);
        if !nodes.any(|node| (node.node, node.incarnation) == own) {
            return Ok(NodeReplaced::NoSuchNode);
        }
        if let Some((cluster, name)) = self.wanted_elsewhere(welcome.cluster) {
            return Ok(NodeReplaced::OtherCluster { cluster, name });
        }
        // Until the manifest says it, nobody may form another cluster with this node.
        self.membership.claimed = Some(Reservation {
            cluster: welcome.cluster,
            name: welcome.name.clone(),
            until_ns: u64::MAX,
        });
        if let Some(mut files) = self.membership.manifest_files.take() {
            let mut manifest = self.membership.manifest.clone();
            manifest.cluster = welcome.cluster;
            manifest.cluster_name = welcome.name;
            manifest.node = welcome.node;
            manifest.founders = welcome.founders;
            manifest.created_up_to = welcome.since;
            // Peers may find the node before the request is repeated.
            self.membership.pending.begin_after(welcome.since);
            files.raise_format(format_of(Rules::HEALING));
            self.write_manifest(files, manifest);
        }
        Err(NOT_READY)
    }

    /// Group 0 applied an entry, which may have given a node another data directory. After a start, it first goes
    /// through older states.
    pub(super) fn learn_places(&mut self) {
        let system = self.groups.get(&GroupId::SYSTEM);
        let applied = system.map_or(Index::ZERO, |system| system.machine.host.applied_index());
        if self.rules() < Rules::HEALING
            || applied < self.membership.manifest.created_up_to
            || self.membership.nodes.is_in_force()
        {
            return;
        }
        let Ok(places) = self.ask_system(&Places) else {
            return;
        };
        let kept = self.kept_places();
        if kept != places && kept.iter().all(|placed| placed.since <= applied) {
            let encoded = postcard::to_allocvec(&places).ok();
            let bytes_max = self.membership.manifest.places_bytes_max();
            self.membership.places_to_keep = encoded.filter(|bytes| bytes.len() <= bytes_max);
        }
        self.follow_places(places);
    }

    /// The places in the manifest.
    fn kept_places(&self) -> Vec<Placed> {
        postcard::from_bytes(&self.membership.manifest.places).unwrap_or_default()
    }

    /// All places, oldest first. Those of the manifest count until group 0 has come that far on this node.
    pub(super) fn known_places(&self) -> Vec<Placed> {
        let system = self.groups.get(&GroupId::SYSTEM);
        let serving = system.filter(|system| system.machine.stopped.is_none());
        let applied = serving.map_or(Index::ZERO, |system| system.machine.host.applied_index());
        let mut places = self.kept_places();
        places.retain(|placed| placed.since > applied);
        places.extend_from_slice(&self.membership.places);
        places.sort_by_key(|placed| placed.since);
        places
    }

    /// A peer knows which nodes have another data directory. It may be ahead of group 0 here.
    pub(crate) fn on_places(&mut self, body: &[u8]) {
        if let Ok(places) = peer::places(body)
            && self.facts.shard == ShardId::FIRST
        {
            self.follow_places(places);
        }
    }

    /// Tells a peer that has just connected.
    pub(crate) fn send_places(&mut self, to: PeerId) {
        let mut frame = Vec::new();
        if !self.membership.places.is_empty()
            && peer::write_places(&mut frame, &self.membership.places).is_ok()
        {
            self.context.outbox.send_peer(to, &frame);
        }
    }

    fn follow_places(&mut self, places: Vec<Placed>) {
        let mut is_news = false;
        for placed in places {
            let number = placed.node.node;
            let mut known = self.membership.places.iter();
            let known = known.find(|known| known.node.node == number);
            if known.map(|known| known.since) < Some(placed.since) {
                self.membership
                    .places
                    .retain(|known| known.node.node != number);
                self.membership.places.push(placed);
                is_news = true;
            }
        }
        if is_news {
            self.update_peers();
            // After a start, the nodes find each other by what is known to be committed.
            if let Some(system) = self.groups.get_mut(&GroupId::SYSTEM) {
                system.replica.remember_soon();
            }
        }
    }
}
