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

pub(crate) mod departure;
mod dialing;
pub(crate) mod legacy_replacements;
mod moves;
mod replacement;
mod requests;

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::error::ShardError;
use crate::shard::parts::{Environment, Notice, Outbox, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::journal::node_changes;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, StorageError};
use margay_types::{Ballot, GroupId, History, Incarnation, Revision, Rules, ShardId};
use margay_wire::admin::system::{NodeRows, Placed};
use margay_wire::admin::{KeptNodes, NodeEnd, NodeTable};
use margay_wire::peer::NodeWord;
use std::io::ErrorKind::StorageFull;
use std::path::Path;

pub(crate) use departure::{Departure, on_node_empty};
pub(crate) use dialing::on_membership;
pub(crate) use moves::{is_suspect, node_locations, recovered_copy};
pub(crate) use replacement::{JoinOutcome, replace_directory};
pub(crate) use requests::change_nodes;

/// The copy of a node, with its files.
#[derive(Debug)]
pub struct NodeTableCopy<D: Disk> {
    kept: KeptNodes,
    /// `None` while they are written.
    files: Option<ManifestFiles<D>>,
    /// The files lack something, and no write of it has begun.
    is_unwritten: bool,
    /// The nodes with another data directory than at first, from group 0 and from peers that know more of it.
    replacements: Vec<Placed>,
    /// The count of this directory in the files. Peers must not hear of a greater one, which a crash could take back.
    own_moves: u32,
    /// That a fork of group 0 has been heard of since the process started.
    fork: Option<Notice>,
}

impl<D: Disk> NodeTableCopy<D> {
    /// Reads the files in a data directory, if there are any.
    pub(crate) async fn read(
        disk: &D,
        data: &Path,
        own: Incarnation,
    ) -> Result<Self, StorageError> {
        let (files, chosen) = ManifestFiles::find(disk.clone(), data, ManifestKind::Nodes).await?;
        let kept = chosen
            .as_ref()
            .and_then(|it| KeptNodes::decode(&it.copy.body));
        let kept: KeptNodes = kept.unwrap_or_default();
        Ok(Self {
            own_moves: kept.moves.of(own),
            kept,
            files: Some(files),
            is_unwritten: chosen.is_some_and(|chosen| !chosen.copies_agree),
            replacements: Vec::new(),
            fork: None,
        })
    }

    /// May another node have a copy of what is lost on the node of this manifest?
    pub(crate) fn has_peers(&self, own: &NodeManifest) -> bool {
        let has_peers = self.kept.has_peers(own.incarnation);
        has_peers.unwrap_or(!own.is_sole_founder())
    }

    /// That other nodes belong to a fork of group 0, for `health`.
    pub(crate) fn fork_notice(&self) -> Option<Notice> {
        self.fork.clone()
    }

    /// Does the table say who the nodes are? Otherwise the genesis and the places do.
    pub(super) fn is_in_force(&self) -> bool {
        !self.kept.table.rows.is_empty()
    }

    pub(super) fn is_durable(&self) -> bool {
        !self.is_unwritten && self.files.is_some()
    }

    /// Group 0 applied entries, which may have changed the table.
    pub(crate) fn learn_table<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        promised: Ballot,
    ) {
        let Some(table) = applied_table(system) else {
            return;
        };
        let own = &self.kept.table.revision;
        if table.revision.partial_cmp(own).is_none_or(|it| it.is_gt()) {
            self.adopt_table(system, manifest, repairs, promised, table);
        }
    }

    pub(crate) fn on_table<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        promised: Ballot,
        table: NodeTable,
    ) {
        if system.context.facts.shard != ShardId::FIRST
            || system.context.cluster.is_zero()
            || !table.is_well_formed()
        {
            return;
        }
        let own = self.kept.table.revision.clone();
        match table.revision.partial_cmp(&own) {
            Some(order) if order.is_gt() => {
                self.adopt_table(system, manifest, repairs, promised, table)
            }
            Some(_) => {}
            None => self.on_forked_table(system.context, &own.history, &table.revision.history),
        }
    }

    fn adopt_table<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        promised: Ballot,
        table: NodeTable,
    ) {
        // The end of a node is final, whatever a later recovery forgets.
        if self.own_end(system.context).is_some() {
            return;
        }
        let before = match self.is_in_force() {
            true => &self.kept.table.rows,
            false => &system.context.nodes.rows,
        };
        for text in node_changes(before, &table.rows) {
            system.context.record(Code::NodeChanged, &text);
        }
        let kept = &mut self.kept;
        kept.adopt(table);
        kept.end_if_forgotten(system.context.facts.incarnation, promised);
        let frame = self.introduction(system.context);
        send_to_first_shards(system.context, &frame);
        self.on_changed(system, manifest, repairs);
    }

    /// The copy has changed.
    pub(super) fn on_changed<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) {
        self.is_unwritten = true;
        self.update_peers(system, manifest, repairs);
        self.persist(system.context);
    }

    /// Tells a peer that has just connected, and names the machines here: it may come to lead group 0.
    pub(crate) fn send_table<S: Environment<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        to: PeerId,
    ) {
        let frame = self.introduction(context);
        send_to_first_shard(context, to, &frame);
        if context.facts.shard == ShardId::FIRST {
            let frame = NodeWord::Machines(context.machine_offers()).frame();
            send_to_first_shard(context, to, &frame);
        }
    }

    fn own_end<S: Environment<Disk = D>>(&self, context: &ShardContext<S>) -> Option<NodeEnd> {
        self.kept.end_of(context.facts.incarnation)
    }

    /// A node that has written down its end does not start.
    pub(crate) fn end_if_gone<S: Environment<Disk = D>>(&self, context: &mut ShardContext<S>) {
        if let Some(end) = self.own_end(context) {
            context.fail(ShardError::Gone(end));
        }
    }

    /// Writes the copy as cold work, if the files lack something.
    pub(crate) fn persist<S: Environment<Disk = D>>(&mut self, context: &mut ShardContext<S>) {
        if context.facts.shard != ShardId::FIRST
            || !self.is_unwritten
            || !context.format.request(Rules::MEMBERS)
        {
            return;
        }
        let Some(mut files) = self.files.take() else {
            return;
        };
        self.is_unwritten = false;
        let body = self.kept.encode();
        let inbox = context.cold.clone();
        context.log.disk().clone().spawn(Box::pin(async move {
            let result = files.rewrite(body).await;
            inbox.push(ColdResult::NodeTableWritten { files, result });
        }));
    }

    /// A write of the copy has ended. On a full disk it is repeated later, and the node goes by its memory meanwhile.
    pub(crate) fn on_written<S: Environment<Disk = D>>(
        &mut self,
        context: &mut ShardContext<S>,
        files: ManifestFiles<D>,
        result: Result<(), StorageError>,
    ) {
        self.files = Some(files);
        match result {
            Ok(()) if self.is_unwritten => return self.persist(context),
            Ok(()) => {}
            Err(error) if is_disk_full(&error) => self.is_unwritten = true,
            Err(error) => return context.fail(error.into()),
        }
        match self.own_end(context) {
            Some(NodeEnd::Left) => context.fail(ShardError::Left),
            Some(end) => context.fail(ShardError::Gone(end)),
            None => {}
        }
    }

    /// A node has a table of nodes from a fork of group 0. Each side has given the other up, so no link carries more.
    fn on_forked_table<S: Environment<Disk = D>>(
        &mut self,
        context: &mut ShardContext<S>,
        own: &History,
        other: &History,
    ) {
        let text = format!(
            "group 0 was recovered twice: nodes of this cluster have the history [{other}], and this one has [{own}]"
        );
        let (code, group) = (Code::GroupForked, Some(GroupId::SYSTEM));
        let notice = Notice { code, group, text };
        let known = self.fork.replace(notice.clone());
        if known.as_ref() != Some(&notice) {
            context.notices.push(notice);
        }
    }

    /// What to send to a node of this cluster that is refused, or has refused this one. It may be nothing.
    pub(crate) fn introduction<S: Environment<Disk = D>>(
        &self,
        context: &ShardContext<S>,
    ) -> Vec<u8> {
        if context.facts.shard != ShardId::FIRST || !self.is_in_force() {
            return Vec::new();
        }
        NodeWord::Table(self.kept.table.clone()).frame()
    }
}

/// The table as the replica of group 0 here has applied it. `None` before rules 6.
pub(super) fn applied_table<S: Environment>(system: &mut SystemGroup<'_, S>) -> Option<NodeTable> {
    let group = system.replica()?;
    if group.machine.host.rules() < Rules::MEMBERS {
        return None;
    }
    let history = group.applied_revision().history;
    let (changed, rows) = system.ask(&NodeRows).ok()?;
    Some(NodeTable::new(Revision::new(history, changed), rows))
}

pub(super) fn send_to_first_shards<S: Environment>(context: &mut ShardContext<S>, frame: &[u8]) {
    for peer in context.peers.connected() {
        send_to_first_shard(context, peer, frame);
    }
}

fn send_to_first_shard<S: Environment>(context: &mut ShardContext<S>, to: PeerId, frame: &[u8]) {
    let understands = context.peers.offer_of(to.node) >= Some(Rules::MEMBERS);
    if to.shard == ShardId::FIRST && understands && !frame.is_empty() {
        context.outbox.send_peer(to, frame);
    }
}

fn is_disk_full(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { cause, .. } if cause.kind() == StorageFull)
}
