//! Handles the connections to *peers* (shards of other nodes), and dispatches the frames that arrive from them.
//!
//! The runtime owns the sockets. It asks the shard whether to admit a peer, and reports when a connection opens or
//! closes. Admission matters because a data directory can be copied. Two processes, called *twins*, then claim to be
//! the same node. They differ in their *boot id* (`BootId`), which identifies one run of a process.
//!
//! The *table of nodes* lists the members of the cluster. A node can be dropped from it by a removal or by a *forced
//! recovery*, in which an operator gives up lost nodes so that the cluster continues without its quorum. A dropped node
//! must learn of this although its connections are refused. So the table is sent even on a refused connection, in a
//! frame called an *introduction*.

use crate::shard::control::twins::Caller;
use crate::shard::control::{SystemGroup, audit, nodes};
use crate::shard::parts::links::address::NodeLocations;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair;
use crate::shard::repair::forced_recovery::Replicas;
use crate::shard::replica::history::lineages;
use crate::shard::replica::members::stamps;
use crate::shard::replica::pressure::space;
use crate::shard::replica::{Groups, ShardContext, cleaning, divergence, quiescence};
use crate::shard::turn::shard::Shard;
use crate::storage::record::{self, RecordView};
use margay_raft::AppendEntries;
use margay_types::{BootId, Incarnation, Rules};
use margay_wire::Code;
use margay_wire::admin::NodeTable;
use margay_wire::frame::{Frame, FrameKind};
use margay_wire::hello::Counts;
use margay_wire::peer::{Envelope, NodeMessage, PeerFrame, StreamMessage};
use smallvec::SmallVec;

impl<S: Environment> Shard<S> {
    /// Decides whether the process with `boot_id` may connect as `peer`. `counts` comes from the process's handshake.
    /// It says how often the node's address has changed, and how many forced recoveries of the cluster's metadata group
    /// the node knows of.
    ///
    /// # Errors
    /// Fails if the process runs, or may run, on a copy of the node's data directory. The error is the code with which
    /// to refuse the handshake.
    pub fn admit_peer(
        &mut self,
        peer: PeerId,
        boot_id: BootId,
        counts: Counts,
    ) -> Result<(), Code> {
        let is_suspect = nodes::is_suspect(&self.context, peer.node, counts);
        self.twins.admit(
            &mut self.context,
            peer,
            Caller::new(boot_id, counts.moves, is_suspect),
        )?;
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        self.nodes.learn_move(
            system,
            &self.manifest,
            &self.repairs,
            peer.node,
            counts.moves,
        );
        Ok(())
    }

    /// Returns the addresses that the runtime should probe, the peers that it must disconnect, and the counters for
    /// this node's handshakes. The runtime polls this.
    pub fn node_locations(&self) -> NodeLocations {
        nodes::node_locations(&self.context, &self.twins)
    }

    /// Records which process answered when the runtime probed the address of a node. `incarnation` identifies the
    /// process's data directory.
    ///
    /// The runtime probes a node's address if two processes claim to be that node, or if a forced recovery gave the
    /// node up as lost.
    pub fn on_probed(&mut self, incarnation: Incarnation, boot_id: BootId) {
        if let Some(row) = self.context.nodes.given_up_row(incarnation) {
            self.twins
                .on_given_up_answered(row, self.context.alarms.tick());
        }
        if let Some(row) = self.context.nodes.row_by_incarnation(incarnation) {
            self.twins.on_probed(&self.context, row.node, boot_id);
        }
    }

    /// Called when a connection to a peer is established. Notifies the groups that use this connection: those whose
    /// replica on the peer's node would be on the peer's shard.
    pub fn on_peer_up(&mut self, peer: PeerId, boot_id: BootId) {
        let (groups, context) = (&mut self.groups, &mut self.context);
        quiescence::wake_groups_relying_on(groups, context, peer);
        context.peers.on_up(peer, context.alarms.tick());
        // A *stamp* distinguishes groups that have had the same id. Send the stamps first, because the peer needs a
        // group's stamp before any other message about the group.
        stamps::send_stamps_to(groups, context, self.repairs.damaged(), peer);
        self.space.send(context, Some(peer));
        self.nodes.send_replacements(context, peer);
        self.nodes.send_table(context, peer);
        self.tombstones.restart_leader_queries();
        for (id, group) in groups.iter_mut() {
            if context.peers.peer_of(peer.node, id) == peer && !group.is_set_aside() {
                group.queue_reminders(&mut context.peers, peer.node, boot_id);
            }
        }
        // Send the queued reminders before the groups send Raft messages. A *reminder* lists the terms and
        // acknowledgements that a replica has seen from the peer. With it, the peer can detect that its own disk was
        // rolled back. A Raft message could teach the peer a term that it has forgotten, and so hide the rollback.
        context.flush_peers();
        for (id, group) in groups.iter_mut() {
            if context.peers.peer_of(peer.node, id) == peer {
                group.on_peer_up(context, peer.node, boot_id);
            }
        }
    }

    /// Called when the connection to a peer has closed.
    pub fn on_peer_down(&mut self, peer: PeerId) {
        quiescence::wake_groups_relying_on(&mut self.groups, &mut self.context, peer);
        self.context.peers.on_down(peer);
        self.context
            .peers
            .note_lost(peer.node, self.context.alarms.tick());
    }

    /// Returns whether an `AppendEntries` message with a damaged record has arrived since the last call. The message
    /// was dropped, and the caller should close the connection on which it arrived.
    pub fn take_damaged_append(&mut self) -> bool {
        self.context.peers.take_damaged_append()
    }

    /// Handles a frame from a peer. Ignores a frame that cannot be decoded, or is of a kind that peers do not send.
    pub fn on_peer_frame(&mut self, peer: PeerId, frame: &Frame<'_>) {
        let Ok(frame) = PeerFrame::decode(frame) else {
            return;
        };
        let (groups, context, repairs) = (&mut self.groups, &mut self.context, &mut self.repairs);
        match frame {
            PeerFrame::Append(envelope, append, records) => {
                self.on_peer_append(peer, envelope, &append, records);
            }
            PeerFrame::Messages(messages) => self.on_peer_messages(peer, messages),
            PeerFrame::Chains(body) => divergence::on_chains(groups, context, peer, body),
            PeerFrame::FreeSpace(body) => space::on_peer_space(context, peer, body),
            // The peer's heartbeat. It also names the groups that become idle and stop their own heartbeats, or resume
            // them.
            PeerFrame::Quiescence(body) => {
                quiescence::on_shard_heartbeat(groups, context, peer, body)
            }
            PeerFrame::Invitation(body) => self.on_invitation(peer, body),
            PeerFrame::Stamps(body) => {
                stamps::on_peer_stamps(groups, context, repairs.damaged(), peer, body)
            }
            PeerFrame::History(body) => self.on_peer_history(peer, body),
            PeerFrame::Stream(message) => on_peer_stream(groups, context, peer, &message),
            PeerFrame::RepairRequests(body) => {
                repair::on_replacement_requests(groups, context, peer, body)
            }
            PeerFrame::Nodes(body) => self.on_node_message(peer, body),
            // The nodes whose data directories were replaced.
            PeerFrame::Places(body) => {
                let system = &mut SystemGroup::of(groups, context);
                self.nodes
                    .on_peer_replacements(system, &self.manifest, repairs, body);
            }
            PeerFrame::Steps(body) => self.on_peer_step_message(peer.node, body),
            PeerFrame::Removals(body) => self.on_removal_message(peer, body),
            PeerFrame::Lineage(body) => lineages::on_lineage(groups, context, peer, body),
            PeerFrame::Missing(body) => repairs.on_missing(groups, context, peer, body),
            PeerFrame::Kept(body) => {
                if let Some(message) = cleaning::on_kept_message(groups, context, peer, body) {
                    self.repacking.on_message(groups, context, message);
                }
            }
            PeerFrame::Audit(body) => {
                audit::on_peer_records(&mut SystemGroup::of(groups, context), body)
            }
            // The enum is non-exhaustive, so this arm is required. Clippy warns if it matches a known frame.
            _ => {}
        }
    }

    /// Hands each Raft message of a batch to its replica.
    #[inline(always)]
    fn on_peer_messages(&mut self, peer: PeerId, messages: margay_wire::peer::Messages<'_>) {
        let mut messages = messages.map_while(Result::ok).peekable();
        while let Some((envelope, message)) = messages.next() {
            if let Some((next, _)) = messages.peek() {
                self.groups.prefetch_for_step(next.group);
            }
            let Some(group) = self.groups.get_mut(&envelope.group) else {
                continue;
            };
            if group.accept_message(&envelope, peer.node)
                && self.context.peers.peer_of(peer.node, envelope.group) == peer
            {
                let from = envelope.from;
                let from = group.attributed_sender(from);
                group.on_message(&mut self.context, from, message);
                self.serve_if_many();
            } else if group.must_ask_stamp(&envelope, peer.node) {
                stamps::ask_for_stamp(
                    &self.groups,
                    &mut self.context,
                    self.repairs.damaged(),
                    peer,
                    envelope.group,
                );
            } else if envelope.to > group.replica.number() && group.stamps.is_trusted(peer.node) {
                self.repairs.on_outdated(envelope.group);
            }
        }
    }

    /// Handles a peer's report of a group's history of forced recoveries, and compares that history with the local one.
    fn on_peer_history(&mut self, peer: PeerId, body: &[u8]) {
        let (groups, context, repairs) = (&mut self.groups, &mut self.context, &mut self.repairs);
        if let Some(reported) =
            stamps::on_peer_history(groups, context, repairs.damaged(), peer, body)
        {
            let replicas = &mut Replicas::new(groups, context, repairs);
            self.histories.compare(replicas, peer.node, &reported);
        }
    }

    fn on_peer_append(
        &mut self,
        peer: PeerId,
        envelope: Envelope,
        append: &AppendEntries,
        records: &[u8],
    ) {
        // Prefetch the group's state into the CPU cache while the records are checked.
        self.groups
            .prefetch_for_append(&self.context, envelope.group);
        let Some(records) = checked_records(records, append.last.since(append.previous.index))
        else {
            self.context.peers.on_damaged_append();
            return;
        };
        let Some(group) = self.groups.receiver_of(&self.context, peer, &envelope) else {
            return;
        };
        let context = &mut self.context;
        if records
            .iter()
            .all(|record| record.group() == envelope.group)
        {
            group.on_append(context, envelope.from, append, &records);
            self.serve_if_many();
        }
    }

    /// Handles a peer's message about nodes. The message has one of three contents:
    ///
    /// * the peer's table of nodes;
    /// * a report that the peer's node holds no more replicas;
    /// * the list of state machines that the peer's binary offers.
    fn on_node_message(&mut self, from: PeerId, body: &[u8]) {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        match NodeMessage::decode(body) {
            Ok(NodeMessage::Table(table)) => self.on_node_table(table),
            Ok(NodeMessage::Empty(revision)) => {
                nodes::on_node_empty(system, &self.changes, from.node, &revision)
            }
            Ok(NodeMessage::Machines(offers)) => self.changes.on_machine_offers(from.node, offers),
            Ok(_) | Err(_) => {}
        }
    }

    /// Handles a table of nodes that another node has sent.
    fn on_node_table(&mut self, table: NodeTable) {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let promised = self.recovery_ballot.ballot();
        self.nodes
            .on_table(system, &self.manifest, &self.repairs, promised, table);
    }

    /// Returns the introduction: a frame with this node's table of nodes. The runtime sends it after certain refused
    /// handshakes and probes, before it closes the connection. The result is empty if there is no table yet, or if this
    /// is not shard 0.
    pub fn introduction(&self) -> Vec<u8> {
        self.nodes.table_frame(&self.context)
    }

    /// Handles the [`Shard::introduction`] of another node, which has arrived on a refused connection.
    pub fn on_introduction(&mut self, frame: &Frame<'_>) {
        if frame.kind == FrameKind::PeerNodes
            && let Ok(NodeMessage::Table(table)) = NodeMessage::decode(frame.body)
        {
            self.on_node_table(table);
        }
    }

    /// Handles the introduction of a *caller*, a node that has dialed this node.
    ///
    /// A caller is trusted less than a node that this node has dialed, because it may run on a copy of a data
    /// directory. If an operator has run a forced recovery on such a copy, adopting the copy's table would shut down
    /// the real nodes. `nodes::find_copied_node` detects this case, and the table is then refused.
    pub fn on_introduction_of_caller(&mut self, frame: &Frame<'_>) {
        if let Ok(NodeMessage::Table(table)) = NodeMessage::decode(frame.body)
            && let Some(node) = nodes::find_copied_node(&self.context, &table)
        {
            return self.twins.on_recovered_copy(&mut self.context, node);
        }
        self.on_introduction(frame);
    }

    /// Records the newest cluster protocol version (`Rules`) that a peer supports. Called before `on_peer_up`.
    pub fn on_peer_offer(&mut self, peer: PeerId, newest: Rules) {
        self.context.peers.on_newest_rules(peer.node, newest);
    }
}

fn on_peer_stream<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    message: &StreamMessage<'_>,
) {
    let id = message.envelope.group;
    if let Some(group) = groups.get_mut(&id)
        && group.accept_message(&message.envelope, peer.node)
        && context.peers.peer_of(peer.node, id) == peer
    {
        group.on_stream_message(context, message);
    }
}

/// Parses and verifies the records of an append. Returns `None` if a record is damaged. `count` is the announced number
/// of records, and only sizes the allocation.
fn checked_records(bytes: &[u8], count: u64) -> Option<SmallVec<RecordView<'_>, 1>> {
    let count_max = bytes.len() / record::RECORD_HEADER_BYTES;
    let count = usize::try_from(count).map_or(count_max, |count| count.min(count_max));
    let mut records = SmallVec::with_capacity(count);
    for record in record::records(bytes) {
        records.push(record.ok()?);
    }
    Some(records)
}
