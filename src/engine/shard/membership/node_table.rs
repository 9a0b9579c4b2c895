//! A node's copy of the table of nodes. It decides whom the node lets in, whether or not group 0 is at hand.
//!
//! ```text
//!   group 0 here ─────────────┐                ┌─> all shards: their peers, and who is draining or leaving
//!   a peer ───────────────────┼─> is it newer? ┼─> all peers
//!   a node that was refused ──┘                └─> the disk ──> the own row is gone? the process ends
//! ```
//!
//! A table is committed state of group 0, so a node may take it from anybody of its cluster. It takes one only from its
//! own history or a descendant. Between forks nothing passes, until the replica of group 0 here is in the other one.

use crate::codes::Code;
use crate::shard::journal::node_changes;
use crate::shard::links::address::PeerId;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::{Shard, ShardError};
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, StorageError};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Incarnation, NodeId, Revision, Rules, ShardId};
use margay_wire::admin::system::NodeRows;
use margay_wire::admin::{KeptNodes, NodeEnd, NodeRow, NodeState, NodeTable};
use margay_wire::frame::{AnyFrame, AnyKind};
use margay_wire::peer::NodeWord;
use std::collections::BTreeMap;
use std::io::ErrorKind::StorageFull;
use std::path::Path;

/// The copy of a node, with its files.
#[derive(Debug)]
pub struct NodeCopy<D: Disk> {
    pub(super) kept: KeptNodes,
    /// `None` while they are written.
    files: Option<ManifestFiles<D>>,
    /// The files lack something, and no write of it has begun.
    is_unwritten: bool,
    /// What each shard has said last while the node leaves: by which table, and how many replicas it holds.
    pub(super) held: BTreeMap<ShardId, (Revision, u32)>,
    /// The replicas of this shard were last told to leave elections to others.
    pub(super) was_shedding: bool,
}

impl<D: Disk> NodeCopy<D> {
    /// Reads the files in a data directory, if there are any.
    pub(crate) async fn read(disk: &D, data: &Path) -> Result<Self, StorageError> {
        let (files, chosen) = ManifestFiles::find(disk.clone(), data, ManifestKind::Nodes).await?;
        let kept = chosen
            .as_ref()
            .and_then(|it| KeptNodes::decode(&it.copy.body));
        Ok(Self {
            kept: kept.unwrap_or_default(),
            files: Some(files),
            is_unwritten: chosen.is_some_and(|chosen| !chosen.agree),
            held: BTreeMap::new(),
            was_shedding: false,
        })
    }

    /// May another node have a copy of what is lost on the node of this manifest?
    pub(crate) fn has_peers(&self, own: &NodeManifest) -> bool {
        let has_peers = self.kept.has_peers(own.incarnation);
        has_peers.unwrap_or(!own.is_sole_founder())
    }

    /// Does the table say who the nodes are? Otherwise the genesis and the places do.
    pub(super) fn is_in_force(&self) -> bool {
        !self.kept.table.rows.is_empty()
    }

    pub(super) fn is_durable(&self) -> bool {
        !self.is_unwritten && self.files.is_some()
    }
}

/// The nodes as every shard knows them.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeStates {
    /// The revision of the table.
    pub(super) revision: Revision,
    /// The rows that are not gone, by number.
    pub(super) rows: Vec<NodeRow>,
}

impl NodeStates {
    /// `None` for a node that is gone, or not known yet.
    pub(crate) fn state_of(&self, node: NodeId) -> Option<NodeState> {
        let at = self.rows.binary_search_by_key(&node, |row| row.node);
        Some(self.rows[at.ok()?].state)
    }

    /// The row of a data directory, unless it is gone.
    pub(crate) fn row_of(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.rows.iter().find(|row| row.incarnation == incarnation)
    }

    /// Shall a node lead only what no other can?
    pub(crate) fn is_shedding(&self, node: NodeId) -> bool {
        matches!(
            self.state_of(node),
            Some(NodeState::Draining | NodeState::Leaving)
        )
    }
}

impl<S: Seams> Shard<S> {
    /// The table as the replica of group 0 here has applied it. `None` before rules 6.
    pub(super) fn applied_table(&mut self) -> Option<NodeTable> {
        let system = self.groups.get(&GroupId::SYSTEM)?;
        if system.machine.host.rules() < Rules::MEMBERS {
            return None;
        }
        let history = system.applied_revision().history;
        let (changed, rows) = self.ask_system(&NodeRows).ok()?;
        Some(NodeTable::new(Revision::new(history, changed), rows))
    }

    /// Group 0 applied entries, which may have changed the table.
    pub(super) fn learn_table(&mut self) {
        let Some(table) = self.applied_table() else {
            return;
        };
        let own = &self.membership.nodes.kept.table.revision;
        if table.revision.partial_cmp(own).is_none_or(|it| it.is_gt()) {
            self.adopt_table(table);
        }
    }

    /// A peer says something about the nodes.
    pub(crate) fn on_node_word(&mut self, from: PeerId, body: &[u8]) {
        match NodeWord::decode(body) {
            Ok(NodeWord::Table(table)) => self.on_table(table),
            Ok(NodeWord::Empty(revision)) => self.on_node_empty(from.node, &revision),
            Ok(NodeWord::Machines(offers)) => self.on_machine_offers(from.node, offers),
            Ok(_) | Err(_) => {}
        }
    }

    /// What to send to a node of this cluster that is refused, or has refused this one. It may be nothing.
    pub fn introduction(&self) -> Vec<u8> {
        let copy = &self.membership.nodes;
        if self.facts.shard != ShardId::FIRST || !copy.is_in_force() {
            return Vec::new();
        }
        NodeWord::Table(copy.kept.table.clone()).frame()
    }

    /// The [`Shard::introduction`] of such a node has arrived.
    pub fn on_introduction(&mut self, frame: &AnyFrame<'_>) {
        if frame.kind == AnyKind::PeerNodes
            && let Ok(NodeWord::Table(table)) = NodeWord::decode(frame.body)
        {
            self.on_table(table);
        }
    }

    fn on_table(&mut self, table: NodeTable) {
        if self.facts.shard != ShardId::FIRST
            || self.membership().is_none()
            || !table.is_well_formed()
        {
            return;
        }
        let own = self.membership.nodes.kept.table.revision.clone();
        match table.revision.partial_cmp(&own) {
            Some(order) if order.is_gt() => self.adopt_table(table),
            Some(_) => {}
            None => self.on_forked_table(&own.history, &table.revision.history),
        }
    }

    fn adopt_table(&mut self, table: NodeTable) {
        // The end of a node is final, whatever a later recovery forgets.
        if self.own_end().is_some() {
            return;
        }
        let before = match self.membership.nodes.is_in_force() {
            true => &self.membership.nodes.kept.table.rows,
            false => &self.context.nodes.rows,
        };
        for text in node_changes(before, &table.rows) {
            self.record(Code::NodeChanged, &text);
        }
        let kept = &mut self.membership.nodes.kept;
        kept.adopt(table);
        kept.end_if_forgotten(self.facts.incarnation, self.membership.promised);
        self.tell_first_shards(&self.introduction());
        self.follow_kept_nodes();
    }

    /// The copy has changed.
    pub(super) fn follow_kept_nodes(&mut self) {
        self.membership.nodes.is_unwritten = true;
        self.update_peers();
        self.persist_nodes();
    }

    /// Tells a peer that has just connected, and names the machines here: it may come to lead group 0.
    pub(crate) fn send_table(&mut self, to: PeerId) {
        self.tell_first_shard(to, &self.introduction());
        if self.facts.shard == ShardId::FIRST {
            self.tell_first_shard(to, &NodeWord::Machines(self.machine_offers()).frame());
        }
    }

    pub(super) fn tell_first_shards(&mut self, frame: &[u8]) {
        for peer in self.context.peers.connected() {
            self.tell_first_shard(peer, frame);
        }
    }

    fn tell_first_shard(&mut self, to: PeerId, frame: &[u8]) {
        let understands = self.context.peers.offer_of(to.node) >= Some(Rules::MEMBERS);
        if to.shard == ShardId::FIRST && understands && !frame.is_empty() {
            self.context.outbox.send_peer(to, frame);
        }
    }

    /// The nodes to be connected to, this one included. A node that is gone has none.
    pub(super) fn node_states(&self, table: NodeTable) -> NodeStates {
        let NodeTable {
            revision, mut rows, ..
        } = table;
        if mutant::is(Mutant::GoneNodeAdmitted) {
            rows.dedup_by_key(|row| row.node);
            return NodeStates { revision, rows };
        }
        let is_member = self.own_end().is_none();
        rows.retain(|row| is_member && !row.is_gone());
        NodeStates { revision, rows }
    }

    fn own_end(&self) -> Option<NodeEnd> {
        self.membership.nodes.kept.end_of(self.facts.incarnation)
    }

    /// A node that has written down its end does not start.
    pub(crate) fn end_if_gone(&mut self) {
        if let Some(end) = self.own_end() {
            self.fail(ShardError::Gone(end));
        }
    }

    /// Writes the copy as cold work, if the files lack something.
    pub(super) fn persist_nodes(&mut self) {
        let copy = &mut self.membership.nodes;
        if self.facts.shard != ShardId::FIRST
            || !copy.is_unwritten
            || !self.context.format.demand(Rules::MEMBERS)
        {
            return;
        }
        let Some(mut files) = copy.files.take() else {
            return;
        };
        copy.is_unwritten = false;
        let body = postcard::to_allocvec(&copy.kept).expect("plain data is encoded");
        let inbox = self.context.cold.clone();
        self.context.log.disk().clone().spawn(Box::pin(async move {
            let result = files.rewrite(body).await;
            inbox.push(ColdDone::NodesKept { files, result });
        }));
    }

    /// A write of the copy has ended. On a full disk it is repeated later, and the node goes by its memory meanwhile.
    pub(crate) fn on_nodes_kept(
        &mut self,
        files: ManifestFiles<S::Disk>,
        result: Result<(), StorageError>,
    ) {
        let copy = &mut self.membership.nodes;
        copy.files = Some(files);
        match result {
            Ok(()) if copy.is_unwritten => return self.persist_nodes(),
            Ok(()) => {}
            Err(error) if is_disk_full(&error) => copy.is_unwritten = true,
            Err(error) => return self.fail(error.into()),
        }
        match self.own_end() {
            Some(NodeEnd::Left) => self.fail(ShardError::Left),
            Some(end) => self.fail(ShardError::Gone(end)),
            None => {}
        }
    }
}

fn is_disk_full(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { cause, .. } if cause.kind() == StorageFull)
}
