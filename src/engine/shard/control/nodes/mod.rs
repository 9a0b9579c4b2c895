//! Maintains this node's copy of the *node table*, which lists the nodes of the cluster with their addresses and
//! states. The copy determines which peers the node connects to and admits. A former member of the cluster is marked as
//! *gone*.
//!
//! Group 0 (the metadata group) owns the table. But a node must find its peers before it can reach group 0, and even if
//! group 0 has no quorum. So each node stores a copy on disk.
//!
//! A node gets tables from its own replica of group 0, from its peers, and during handshakes that end in a refusal. A
//! table is committed state of group 0, so it need not come from the leader. When the node adopts a newer table, it:
//!
//! * sends the table to its peers;
//! * passes the new list of nodes to all its shards;
//! * writes the table to disk, and then exits if the table marks this node as gone.
//!
//! If group 0 loses its quorum, an operator can recover it by force. Each such recovery has a unique number, its
//! *ballot*. The list of these recoveries is the *history* of group 0, and is part of a table's revision. If two sets
//! of nodes are recovered separately, their histories are *forks*, and neither table is newer than the other.
//!
//! The submodules handle connections (`dialing`), joins and replacements (`replacement`, `legacy_replacements`),
//! draining and leaving (`departure`), moved or cloned data directories (`moves`, `old_copies`), and operators'
//! requests (`requests`).
//!
//! Invariants:
//! * A table from another node is adopted only if it belongs to the same history as the copy, or to a continuation of
//!   it. A table of another fork is adopted only from the local replica of group 0.
//! * Once the copy marks this node as gone, no other table is adopted.

pub(crate) mod departure;
mod dialing;
pub(crate) mod legacy_replacements;
mod moves;
mod old_copies;
mod replacement;
mod requests;

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::error::ShardError;
use crate::shard::parts::{Environment, Notice, Outbox, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::journal::describe_node_changes;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, StorageError};
use margay_types::{Ballot, GroupId, History, Incarnation, Revision, Rules, ShardId};
use margay_wire::admin::system::{NodeReplacement, NodeRows};
use margay_wire::admin::{KeptNodes, NodeEnd, NodeTable};
use margay_wire::peer::NodeMessage;
use std::io::ErrorKind::StorageFull;
use std::path::Path;

pub(crate) use departure::{Departure, on_node_empty};
pub(crate) use dialing::on_membership;
pub(crate) use moves::{find_copied_node, is_suspect, node_locations};
pub(crate) use replacement::{JoinOutcome, replace_directory};
pub(crate) use requests::change_nodes;

/// A node's own copy of the table that lists the cluster's nodes, together with the files that store it.
#[derive(Debug)]
pub struct NodeTableCopy<D: Disk> {
    /// The content of the files: the table, and what this node has learned in addition, such as new addresses.
    stored: KeptNodes,
    /// The files that store the copy. `None` while a write is in progress.
    files: Option<ManifestFiles<D>>,
    /// Whether the files are out of date, and the write that updates them has not started yet.
    is_dirty: bool,
    /// The records of nodes that got a new data directory, as learned from group 0 and from peers. Used while there is
    /// no table.
    replacements: Vec<NodeReplacement>,
    /// How many times this data directory was moved to a new address. This node states the count to its peers. The
    /// count includes only moves that are recorded on disk, so that a crash cannot lower it.
    own_moves: u32,
    /// The warning about another fork of group 0, if this process has received a table from one.
    fork_warning: Option<Notice>,
    /// Whether the previous table said that this node was leaving. If not, a table that says that it has left shows
    /// that this directory is an old copy.
    was_leaving: bool,
}

impl<D: Disk> NodeTableCopy<D> {
    /// Reads the copy from the data directory at the path `data`. `own` is the id of that directory. The copy is stored
    /// twice, and is empty if neither file is present and intact.
    pub(crate) async fn read(
        disk: &D,
        data: &Path,
        own: Incarnation,
    ) -> Result<Self, StorageError> {
        let (files, chosen) =
            ManifestFiles::open_optional(disk.clone(), data, ManifestKind::Nodes).await?;
        let stored = chosen
            .as_ref()
            .and_then(|it| KeptNodes::decode(&it.copy.body));
        let stored: KeptNodes = stored.unwrap_or_default();
        Ok(Self {
            own_moves: stored.moves.of(own),
            stored,
            files: Some(files),
            is_dirty: chosen.is_some_and(|chosen| !chosen.copies_agree),
            replacements: Vec::new(),
            fork_warning: None,
            was_leaving: false,
        })
    }

    /// Returns whether the cluster has other nodes. Without a table, the answer comes from `own`, this node's manifest
    /// (the file with its identity).
    pub(crate) fn has_peers(&self, own: &NodeManifest) -> bool {
        let has_peers = self.stored.has_peers(own.incarnation);
        has_peers.unwrap_or(!own.is_sole_founder())
    }

    /// Returns the health warning that other nodes belong to another fork of group 0, if any were seen.
    pub(crate) fn fork_notice(&self) -> Option<Notice> {
        self.fork_warning.clone()
    }

    /// Returns whether the copy has a table. Without one, the nodes are derived from the cluster's initial
    /// configuration and from `replacements`.
    pub(super) fn has_table(&self) -> bool {
        !self.stored.table.rows.is_empty()
    }

    /// Returns whether the files are up to date, with no write pending or in progress.
    pub(super) fn is_durable(&self) -> bool {
        !self.is_dirty && self.files.is_some()
    }

    /// Returns whether a write of the files is in progress.
    pub(crate) fn is_being_written(&self) -> bool {
        self.files.is_none()
    }

    /// Adopts the table of the local replica of group 0, if it is newer than the copy or belongs to another fork.
    /// Called after that replica has applied entries. `promised` is passed on to `adopt_table`.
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
        let own = &self.stored.table.revision;
        if table.revision.partial_cmp(own).is_none_or(|it| it.is_gt()) {
            self.adopt_table(system, manifest, repairs, promised, table);
        }
    }

    /// Handles a table that another node has sent. Shard 0 adopts it if it is newer than the copy, with the
    /// exceptions of `old_copies`. `promised` is passed on to `adopt_table`.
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
        let own = self.stored.table.revision.clone();
        let incarnation = system.context.facts.incarnation;
        let Some(order) = table.revision.partial_cmp(&own) else {
            return self.on_forked_table(system.context, &own.history, &table.revision.history);
        };
        let is_better = match order.is_gt() {
            true => !old_copies::is_from_old_copy(&table, &self.stored.table, incarnation),
            false => old_copies::is_on_old_copy(&self.stored.table, &table, incarnation),
        };
        if is_better {
            self.adopt_table(system, manifest, repairs, promised, table);
        }
    }

    /// Replaces the copy with `table`, and sends it to the peers.
    ///
    /// `promised` is the ballot of the latest forced recovery that this node has agreed to take part in. If `table`
    /// stems from that recovery and lacks this node's row, the row may still be added, so the node does not count as
    /// gone for that reason alone.
    fn adopt_table<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        promised: Ballot,
        table: NodeTable,
    ) {
        // A node that is gone stays gone, even if a later recovery of group 0 loses the entry that removed it.
        if self.gone_reason(system.context).is_some() {
            return;
        }
        let before = match self.has_table() {
            true => &self.stored.table.rows,
            false => &system.context.nodes.rows,
        };
        for text in describe_node_changes(before, &table.rows) {
            system.context.record(Code::NodeChanged, &text);
        }
        self.was_leaving = system.context.is_leaving();
        let stored = &mut self.stored;
        stored.adopt(table);
        stored.end_if_forgotten(system.context.facts.incarnation, promised);
        let frame = self.table_frame(system.context);
        send_to_first_shards(system.context, &frame);
        self.on_changed(system, manifest, repairs);
    }

    /// Updates the shards' peers and starts to write the files. Called after the copy has changed.
    pub(super) fn on_changed<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) {
        self.is_dirty = true;
        self.update_peers(system, manifest, repairs);
        self.persist(system.context);
    }

    /// Sends the table to a peer that has just connected. Also sends the list of state machines in this binary, which
    /// the peer needs if it becomes the leader of group 0. Only shard 0 sends these, and only to the peer's shard 0.
    pub(crate) fn send_table<S: Environment<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        to: PeerId,
    ) {
        let frame = self.table_frame(context);
        send_to_first_shard(context, to, &frame);
        if context.facts.shard == ShardId::FIRST {
            let frame = NodeMessage::Machines(context.machine_offers()).frame();
            send_to_first_shard(context, to, &frame);
        }
    }

    /// Returns the reason why this node is gone from the cluster, or `None` if it is not gone.
    fn gone_reason<S: Environment<Disk = D>>(&self, context: &ShardContext<S>) -> Option<NodeEnd> {
        self.stored.end_of(context.facts.incarnation)
    }

    /// Stops the shard with an error if the copy marks this node as gone. Called at startup.
    pub(crate) fn stop_if_gone<S: Environment<Disk = D>>(&self, context: &mut ShardContext<S>) {
        if let Some(end) = self.gone_reason(context) {
            context.fail(ShardError::Gone(end));
        }
    }

    /// Starts a background write of the copy, if the files are out of date. Only shard 0 writes, one write at a time.
    pub(crate) fn persist<S: Environment<Disk = D>>(&mut self, context: &mut ShardContext<S>) {
        if context.facts.shard != ShardId::FIRST || !self.is_dirty {
            return;
        }
        let Some(mut files) = self.files.take() else {
            return;
        };
        self.is_dirty = false;
        let body = self.stored.encode();
        let inbox = context.cold.clone();
        context.log.disk().clone().spawn(Box::pin(async move {
            let result = files.repair_and_replace(body).await;
            inbox.push(ColdResult::NodeTableWritten { files, result });
        }));
    }

    /// Handles the end of a background write, and stops the shard if the copy marks this node as gone. If the disk is
    /// full, the write is retried later, and the node uses the copy in memory meanwhile.
    pub(crate) fn on_written<S: Environment<Disk = D>>(
        &mut self,
        context: &mut ShardContext<S>,
        files: ManifestFiles<D>,
        result: Result<(), StorageError>,
    ) {
        self.files = Some(files);
        match result {
            Ok(()) if self.is_dirty => return self.persist(context),
            Ok(()) => {}
            Err(error) if is_disk_full(&error) => self.is_dirty = true,
            Err(error) => return context.fail(error.into()),
        }
        match self.gone_reason(context) {
            Some(NodeEnd::Left) if self.was_leaving => context.fail(ShardError::Left),
            Some(end) => context.fail(ShardError::Gone(end)),
            None => {}
        }
    }

    /// Raises a warning because another node has sent a table from another fork of group 0.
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
        let previous = self.fork_warning.replace(notice.clone());
        if previous.as_ref() != Some(&notice) {
            context.notices.push(notice);
        }
    }

    /// Returns a frame with this node's table. It is sent to peers, and also during handshakes that end in a refusal.
    /// The result is empty if the copy has no table, or if this is not shard 0.
    pub(crate) fn table_frame<S: Environment<Disk = D>>(
        &self,
        context: &ShardContext<S>,
    ) -> Vec<u8> {
        if context.facts.shard != ShardId::FIRST || !self.has_table() {
            return Vec::new();
        }
        NodeMessage::Table(self.stored.table.clone()).frame()
    }
}

/// Returns the node table in the state of the local replica of group 0. Returns `None` if that replica is unavailable,
/// or if the cluster version is below 6 (`Rules::MEMBERS`).
pub(super) fn applied_table<S: Environment>(system: &mut SystemGroup<'_, S>) -> Option<NodeTable> {
    let group = system.replica()?;
    if group.machine.host.rules() < Rules::MEMBERS {
        return None;
    }
    let history = group.applied_revision().history;
    let (changed, rows) = system.ask(&NodeRows).ok()?;
    Some(NodeTable::new(Revision::new(history, changed), rows))
}

/// Sends `frame` to shard 0 of each connected node.
pub(super) fn send_to_first_shards<S: Environment>(context: &mut ShardContext<S>, frame: &[u8]) {
    for peer in context.peers.connected() {
        send_to_first_shard(context, peer, frame);
    }
}

/// Sends `frame` to the peer `to`, but only if that peer is a shard 0.
fn send_to_first_shard<S: Environment>(context: &mut ShardContext<S>, to: PeerId, frame: &[u8]) {
    let is_connected = context.peers.newest_rules_of(to.node).is_some();
    if to.shard == ShardId::FIRST && is_connected && !frame.is_empty() {
        context.outbox.send_peer(to, frame);
    }
}

fn is_disk_full(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { cause, .. } if cause.kind() == StorageFull)
}
