//! Defines `Core`, the interface through which an event loop reports events to its shard.
//!
//! A node is divided into *shards*, each with its own thread and event loop. The loop works in *turns*. In each turn,
//! it calls `begin_turn`, reports the events, and calls `end_turn`. Then it submits the messages and disk writes that
//! the shard has queued. If a connection closes during that last step, the loop reports the closing at once, between
//! two turns. No call may block, and calls never overlap.
//!
//! Terms:
//! * A *peer* is a shard of another node.
//! * A *hello* is the first message on a connection, and identifies its sender.
//! * A *boot id* (type `BootId`) identifies one run of a node's process.
//! * A *forced recovery* is an operator's order that the cluster's metadata group continue without its quorum. It
//!   excludes the lost nodes from the cluster.

use margay_engine::codes::Code;
use margay_engine::shard::{
    BusyTime, ConnectionId, NodeLocations, PeerId, Principal, SiblingMessage,
};
use margay_engine::storage::WriteToken;
use margay_types::{BootId, ClusterId, Incarnation, NodeId, Rules, ShardId};
use margay_wire::hello::Counts;
use margay_wire::{Frame, Hello};
use std::io;

/// The identity that a shard presents to the other side of a connection. `cluster` and `node` change once, when the
/// node joins a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id of the cluster, or zero while the node belongs to no cluster.
    pub cluster: ClusterId,
    /// The id of the node, or 0 while it belongs to no cluster. When two nodes connect, the node with the smaller id
    /// normally opens the connection.
    pub node: NodeId,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The id of this run of the process.
    pub boot_id: BootId,
    /// The number of this shard within the node.
    pub shard: ShardId,
    /// The number of shards on the node.
    pub shard_count: u16,
    /// The version of the cluster protocol that is in force (`Rules` is a version number). Nodes that do not support
    /// this version are refused.
    pub rules: Rules,
}

/// The information that a peer sends about itself when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHello {
    /// The id of the current run of the peer's process.
    pub boot_id: BootId,
    /// The newest version of the cluster protocol that the peer supports.
    pub newest_rules: Rules,
}

/// The event handlers of a shard, which its event loop calls. Here "core" means the shard's logic, and not a CPU core.
/// No method may block.
pub trait Core {
    /// Returns the identity that this shard currently presents on its connections.
    fn identity(&self) -> Identity;

    /// Called at the start of each turn (iteration of the event loop). The shard should read the clock here, once for
    /// all events of the turn.
    fn begin_turn(&mut self);

    /// Called about every 10 ms. If the loop is delayed, the missed ticks are skipped.
    fn on_tick(&mut self);

    /// Called about once a second, with the time in which the shard's thread had work since the previous call.
    fn on_busy_time(&mut self, _time: BusyTime) {}

    /// Called at the first tick if the shard's background tasks run without the executor glommio.
    fn on_glommio_unavailable(&mut self, _reason: String) {}

    /// Called when a client or an operator has connected, and its hello (its first message) was accepted.
    fn on_client_open(&mut self, connection: ConnectionId, hello: &Hello);

    /// Reports the remote address of a client's or an operator's connection. Called before the connection's first
    /// frame.
    fn on_client_origin(&mut self, _connection: ConnectionId, _address: String) {}

    /// Reports the principal (the identity in the certificate) of a TLS connection. Called after `on_client_origin`,
    /// and before the connection's first frame.
    fn on_client_principal(&mut self, _connection: ConnectionId, _principal: Principal) {}

    /// Called for each frame from a client or an operator. The frame borrows a buffer of the runtime.
    fn on_client_frame(&mut self, connection: ConnectionId, frame: Frame<'_>);

    /// Called when a client's or an operator's connection has closed. Its id is not reused, unless a 32-bit counter in
    /// the id wraps around.
    fn on_client_closed(&mut self, connection: ConnectionId);

    /// Decides whether the process with the given boot id may connect as a peer.
    ///
    /// `_counts` comes from the peer's hello. It says how often the peer's node has moved to a new address, and how
    /// many forced recoveries that node knows of. These numbers help to recognise a process that runs on a copy of a
    /// node's data directory.
    ///
    /// # Errors
    /// Returns the code with which the connection is refused.
    fn admit_peer(
        &mut self,
        _peer: PeerId,
        _boot_id: BootId,
        _counts: Counts,
    ) -> Result<(), margay_wire::Code> {
        Ok(())
    }

    /// Returns the data that the runtime needs to detect two processes that claim to be the same node, for example
    /// after a data directory was copied. The data includes this node's address, and the addresses to probe (see
    /// `on_probed`).
    fn node_locations(&self) -> NodeLocations {
        NodeLocations::default()
    }

    /// Called when another node has answered a *probe*, a test connection to its address. The arguments identify the
    /// process that has answered.
    ///
    /// The runtime probes a node if two processes claim to be that node, or if a forced recovery has excluded the node.
    fn on_probed(&mut self, _incarnation: Incarnation, _boot_id: BootId) {}

    /// Called when this process turns out to be a duplicate, because another process is the real instance of this node.
    /// This process must then exit. `_reason` is a text for the operator.
    fn on_duplicate_node(&mut self, _reason: &str) {}

    /// Called when a connection to a peer is established. Between two such calls for the same peer, there is always a
    /// call of `on_peer_down`.
    fn on_peer_up(&mut self, peer: PeerId, hello: PeerHello);

    /// Called for each frame from a connected peer.
    fn on_peer_frame(&mut self, peer: PeerId, frame: Frame<'_>);

    /// Returns whether a peer's frame has contained a damaged log record since the last call. If so, the runtime closes
    /// the connection.
    fn take_damaged_append(&mut self) -> bool {
        false
    }

    /// Called when the connection to a peer has closed. Messages that were in flight on it are lost.
    fn on_peer_down(&mut self, peer: PeerId);

    /// Returns the *introduction* of this node: a frame with its table of the cluster's nodes. An empty vector means
    /// that there is nothing to send.
    ///
    /// A connection between two nodes of a cluster is refused if one node is missing from the other's table. The
    /// runtime sends the introduction before it closes such a connection, so that the other side can update an outdated
    /// table. The runtime also sends it on some probes (see `on_probed`).
    fn introduction(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Called with another node's introduction, if this node has opened the connection.
    fn on_introduction(&mut self, _frame: Frame<'_>) {}

    /// Called with another node's introduction, if that node (the *caller*) has opened the connection.
    fn on_introduction_of_caller(&mut self, frame: Frame<'_>) {
        self.on_introduction(frame);
    }

    /// Called for each message from a *sibling*, which is another shard of this node.
    fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage);

    /// Called when a durable write has completed. `result` is the number of bytes that were made durable, or the error.
    fn on_written(&mut self, token: WriteToken, result: io::Result<usize>);

    /// Called at the end of each turn, after the turn's events have been reported. The closing of a connection may
    /// still be reported before the next `begin_turn`.
    fn end_turn(&mut self);

    /// Returns whether the shard has work left that does not depend on a new event. If so, the loop collects the events
    /// that are ready and starts the next turn without sleeping.
    fn has_pending_work(&self) -> bool;

    /// Asks the shard to accept no new work and to prepare for shutdown. The loop keeps running turns until
    /// `is_stopped` returns `true`, or until a timeout.
    fn request_stop(&mut self);

    /// Returns by how many nanoseconds the shard wants to extend the timeout of its shutdown.
    fn stop_delay_ns(&self) -> u64 {
        0
    }

    /// Returns whether the shard is ready to be dropped, either after `request_stop` or because it has stopped by
    /// itself.
    fn is_stopped(&self) -> bool;

    /// Returns the reason if the shard has failed or has stopped by itself, for example after a disk failure or because
    /// the node has left its cluster. A requested shutdown can fail too.
    fn failure(&self) -> Option<Code>;
}
