//! Handles the connections to *peers* (shards of other nodes), and dispatches the frames that arrive from them.
//!
//! The runtime owns the sockets. It asks the shard whether to admit a peer, and reports when a connection opens or
//! closes. Admission matters because a data directory can be copied, so that two processes claim to be the same node. A
//! *boot id* identifies one run of a process, and tells the two apart.
//!
//! The *table of nodes* lists the members of the cluster. Even on a refused connection, a node sends its table, in a
//! frame called an *introduction*. The other node can thus learn that it is no longer a member. It may have been
//! removed, or given up as lost in a *forced recovery*, with which an operator lets a cluster continue without its
//! quorum.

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
use margay_types::{Incarnation, ProcessLife, Rules};
use margay_wire::AnyCode;
use margay_wire::admin::NodeTable;
use margay_wire::frame::{AnyFrame, AnyKind, Frame};
use margay_wire::hello::Counts;
use margay_wire::peer::{Envelope, NodeWord, PeerFrame, StreamWord};
use smallvec::SmallVec;

impl<S: Environment> Shard<S> {
    /// Decides whether the process with `boot_id` may connect as `peer`. `counts` has the numbers of address changes
    /// and forced recoveries that the process reports in its hello (first message).
    ///
    /// # Errors
    /// Returns the code with which to refuse the hello if the process runs, or may run, on a copy of the node's data
    /// directory.
    pub fn admit_peer(
        &mut self,
        peer: PeerId,
        boot_id: ProcessLife,
        counts: Counts,
    ) -> Result<(), AnyCode> {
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

    /// Returns the addresses and counters that the runtime needs to distinguish two processes that claim to be the same
    /// node. The runtime polls this.
    pub fn node_locations(&self) -> NodeLocations {
        nodes::node_locations(&self.context, &self.twins)
    }

    /// Records which process answered when the runtime probed the address of a node. `incarnation` identifies the
    /// process's data directory.
    ///
    /// An address is probed if two processes claim to be its node, or if a forced recovery gave the node up as lost.
    pub fn on_probed(&mut self, incarnation: Incarnation, boot_id: ProcessLife) {
        if let Some(row) = self.context.nodes.given_up_row(incarnation) {
            self.twins
                .on_given_up_answered(row, self.context.alarms.tick());
        }
        if let Some(row) = self.context.nodes.row_of(incarnation) {
            self.twins.on_probed(&self.context, row.node, boot_id);
        }
    }

    /// Called when a connection to a peer is established. Of this shard's groups, only those that belong to that shard
    /// of the other node are notified.
    pub fn on_peer_up(&mut self, peer: PeerId, boot_id: ProcessLife) {
        let (groups, context) = (&mut self.groups, &mut self.context);
        quiescence::wake_groups_with(groups, context, peer);
        context.peers.on_up(peer, context.alarms.tick());
        // Different groups can have had the same id, and their *stamps* tell them apart. So the peer needs a group's
        // stamp before any other message about the group.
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
        // A *reminder* tells the peer which of its earlier terms and acknowledgements a replica remembers, so that the
        // peer can detect that its disk was rolled back. Send the reminders first: any other message could teach the
        // peer a term that it has forgotten, and so hide the rollback.
        context.flush_peers();
        for (id, group) in groups.iter_mut() {
            if context.peers.peer_of(peer.node, id) == peer {
                group.on_peer_up(context, peer.node, boot_id);
            }
        }
    }

    /// Called when the connection to a peer has closed.
    pub fn on_peer_down(&mut self, peer: PeerId) {
        quiescence::wake_groups_with(&mut self.groups, &mut self.context, peer);
        self.context.peers.on_down(peer);
        self.context
            .peers
            .note_lost(peer.node, self.context.alarms.tick());
    }

    /// Returns whether an append with a damaged record has arrived since the last call. The append was dropped, and the
    /// caller should close its connection.
    pub fn take_damaged_append(&mut self) -> bool {
        self.context.peers.take_damaged_append()
    }

    /// Handles a frame from a peer. Ignores a frame that is malformed, or of a kind that peers do not send.
    pub fn on_peer_frame(&mut self, peer: PeerId, frame: &Frame<'_, impl Copy + Into<AnyKind>>) {
        let Ok(frame) = PeerFrame::decode(&frame.any()) else {
            return;
        };
        let (groups, context, repairs) = (&mut self.groups, &mut self.context, &mut self.repairs);
        match frame {
            PeerFrame::Append(envelope, append, records) => {
                self.on_peer_append(peer, envelope, &append, records);
            }
            PeerFrame::Messages(messages) => {
                let mut messages = messages.map_while(Result::ok).peekable();
                while let Some((envelope, message)) = messages.next() {
                    if let Some((next, _)) = messages.peek() {
                        self.groups.prefetch_for_step(next.group);
                    }
                    let Some(group) = self.groups.get_mut(&envelope.group) else {
                        continue;
                    };
                    if group.accepts(&envelope, peer.node)
                        && self.context.peers.peer_of(peer.node, envelope.group) == peer
                    {
                        let from = envelope.from;
                        let from = group.counted_as(from);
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
                    } else if envelope.to > group.replica.number()
                        && group.stamps.is_same(peer.node)
                    {
                        self.repairs.on_outdated(envelope.group);
                    }
                }
            }
            PeerFrame::Chains(body) => divergence::on_chains(groups, context, peer, body),
            PeerFrame::Room(body) => space::on_peer_space(context, peer, body),
            PeerFrame::Rest(body) => quiescence::on_shard_heartbeat(groups, context, peer, body),
            PeerFrame::Invitation(body) => self.on_invitation(peer, body),
            PeerFrame::Stamps(body) => {
                stamps::on_peer_stamps(groups, context, repairs.damaged(), peer, body)
            }
            PeerFrame::History(body) => self.on_peer_history(peer, body),
            PeerFrame::Stream(message) => on_peer_stream(groups, context, peer, &message),
            PeerFrame::Pleas(body) => repair::on_replacement_requests(groups, context, peer, body),
            PeerFrame::Nodes(body) => self.on_node_message(peer, body),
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
            // The enum is non-exhaustive. Clippy reports a frame that lacks its own arm.
            _ => {}
        }
    }

    fn on_peer_history(&mut self, peer: PeerId, body: &[u8]) {
        let (groups, context, repairs) = (&mut self.groups, &mut self.context, &mut self.repairs);
        if let Some(reported) =
            stamps::on_peer_history(groups, context, repairs.damaged(), peer, body)
        {
            let replicas = &mut Replicas::of(groups, context, repairs);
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

    /// Handles a peer's message about nodes: its table of nodes, a report that it holds no more replicas, or the state
    /// machines that its binary offers.
    fn on_node_message(&mut self, from: PeerId, body: &[u8]) {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        match NodeWord::decode(body) {
            Ok(NodeWord::Table(table)) => self.on_table(table),
            Ok(NodeWord::Empty(revision)) => {
                nodes::on_node_empty(system, &self.changes, from.node, &revision)
            }
            Ok(NodeWord::Machines(offers)) => self.changes.on_machine_offers(from.node, offers),
            Ok(_) | Err(_) => {}
        }
    }

    fn on_table(&mut self, table: NodeTable) {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let promised = self.recovery_ballot.ballot();
        self.nodes
            .on_table(system, &self.manifest, &self.repairs, promised, table);
    }

    /// Returns the frame to send to a node of this cluster when either side has refused the connection. The frame
    /// contains this node's table of nodes. The result is empty if there is nothing to send.
    pub fn introduction(&self) -> Vec<u8> {
        self.nodes.table_frame(&self.context)
    }

    /// Handles the [`Shard::introduction`] of another node, which has arrived on a refused connection.
    pub fn on_introduction(&mut self, frame: &AnyFrame<'_>) {
        if frame.kind == AnyKind::PeerNodes
            && let Ok(NodeWord::Table(table)) = NodeWord::decode(frame.body)
        {
            self.on_table(table);
        }
    }

    /// Handles the introduction of a node that has dialed this node.
    ///
    /// A caller is trusted less than a node that this node has dialed, because it may run on a copy of a data
    /// directory. Its table is refused if `nodes::find_copied_node` concludes that it comes from a forced recovery of
    /// such a copy. Adopting that table would shut down the real nodes.
    pub fn on_introduction_of_caller(&mut self, frame: &AnyFrame<'_>) {
        if let Ok(NodeWord::Table(table)) = NodeWord::decode(frame.body)
            && let Some(node) = nodes::find_copied_node(&self.context, &table)
        {
            return self.twins.on_recovered_copy(&mut self.context, node);
        }
        self.on_introduction(frame);
    }

    /// Records the newest rules (cluster version) that a peer supports. Called before `on_peer_up`.
    pub fn on_peer_offer(&mut self, peer: PeerId, newest: Rules) {
        self.context.peers.on_offer(peer.node, newest);
    }
}

fn on_peer_stream<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    message: &StreamWord<'_>,
) {
    let id = message.envelope.group;
    if let Some(group) = groups.get_mut(&id)
        && group.accepts(&message.envelope, peer.node)
        && context.peers.peer_of(peer.node, id) == peer
    {
        group.on_stream_message(context, message);
    }
}

/// Parses and verifies the records of an append. Returns `None` if a record is damaged. `count` is the announced number
/// of records, and only sizes the allocation.
fn checked_records(bytes: &[u8], count: u64) -> Option<SmallVec<[RecordView<'_>; 1]>> {
    let count_max = bytes.len() / record::RECORD_HEADER_BYTES;
    let count = usize::try_from(count).map_or(count_max, |count| count.min(count_max));
    let mut records = SmallVec::with_capacity(count);
    for record in record::records(bytes) {
        records.push(record.ok()?);
    }
    Some(records)
}
