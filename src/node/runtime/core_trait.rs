//! The interface through which the loop of a core reports events to its shard.
//!
//! Calls come in turns: first `begin_turn`, then all events in the order in which they happened, then `end_turn`. After
//! that the loop sends and writes what the shard put into its outbox and its disk. No call may block, and calls never
//! overlap.

use margay_engine::codes::Code;
use margay_engine::shard::{ConnectionId, NodeLocations, PeerId, Principal, SiblingMessage};
use margay_engine::storage::WriteToken;
use margay_types::{ClusterId, Incarnation, NodeId, ProcessLife, Rules, ShardId};
use margay_wire::hello::Counts;
use margay_wire::{AnyCode, AnyFrame, Hello};
use std::io;

/// How this core identifies itself to others. It changes once, when a blank node joins a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster; zero while the node is blank.
    pub cluster: ClusterId,
    /// The node's number; 0 while the node is blank. Of two nodes the one with the smaller number dials.
    pub node: NodeId,
    /// The data directory.
    pub incarnation: Incarnation,
    /// The id of this process.
    pub boot_id: ProcessLife,
    /// The shard of this core.
    pub shard: ShardId,
    /// Cores of this node.
    pub shard_count: u16,
    /// The rules in force: nodes that do not know them are refused.
    pub rules: Rules,
}

/// What the hello of a peer says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHello {
    /// The id of its process.
    pub boot_id: ProcessLife,
    /// The newest rules that it knows.
    pub newest: Rules,
}

/// A shard, as the loop sees it.
pub trait Core {
    /// The current identity.
    fn identity(&self) -> Identity;

    /// A turn begins: the time to read the clock once for all that follows.
    fn begin_turn(&mut self);

    /// About 10 ms have passed. Late ticks are not made up for.
    fn on_tick(&mut self);

    /// A client or an operator has connected; its hello was accepted.
    fn on_client_open(&mut self, connection: ConnectionId, hello: &Hello);

    /// The address from which that connection comes, before its first frame.
    fn on_client_origin(&mut self, _connection: ConnectionId, _address: String) {}

    /// The principal of that connection, if it has TLS: after its origin, and before its first frame.
    fn on_client_principal(&mut self, _connection: ConnectionId, _principal: Principal) {}

    /// A frame of a client or an operator, lent from where it was received.
    fn on_client_frame(&mut self, connection: ConnectionId, frame: AnyFrame<'_>);

    /// The connection is gone; its id is not used again.
    fn on_client_closed(&mut self, connection: ConnectionId);

    /// Decides whether this process may connect as a peer.
    ///
    /// # Errors
    /// The code with which its hello is refused.
    fn admit_peer(
        &mut self,
        _peer: PeerId,
        _boot_id: ProcessLife,
        _counts: Counts,
    ) -> Result<(), AnyCode> {
        Ok(())
    }

    /// The addresses and counts that keep two processes of one node apart.
    fn node_locations(&self) -> NodeLocations {
        NodeLocations::default()
    }

    /// This process answers at the address of a contested node.
    fn on_probed(&mut self, _incarnation: Incarnation, _boot_id: ProcessLife) {}

    /// Another process is this node, for the reason given. This one must end.
    fn on_duplicate_node(&mut self, _reason: &str) {}

    /// A connection to a peer is up. Between two such calls for the same peer there is always an `on_peer_down`.
    fn on_peer_up(&mut self, peer: PeerId, hello: PeerHello);

    /// A frame of a peer that is up.
    fn on_peer_frame(&mut self, peer: PeerId, frame: AnyFrame<'_>);

    /// Had one of the frames since the last call a damaged record?
    fn take_damaged_append(&mut self) -> bool {
        false
    }

    /// The connection to a peer is gone, with whatever was on its way.
    fn on_peer_down(&mut self, peer: PeerId);

    /// The frame, if any, for a node of this cluster that is no peer, because one of the two does not know the other.
    fn introduction(&self) -> Vec<u8> {
        Vec::new()
    }

    /// The frame of such a node.
    fn on_introduction(&mut self, _frame: AnyFrame<'_>) {}

    /// The same, if that node has dialed this one.
    fn on_introduction_of_caller(&mut self, frame: AnyFrame<'_>) {
        self.on_introduction(frame);
    }

    /// Another core of this node says something.
    fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage);

    /// A durable write is over: the number of bytes that are durable now, or the error.
    fn on_written(&mut self, token: WriteToken, result: io::Result<usize>);

    /// Everything that was there has been told.
    fn end_turn(&mut self);

    /// Is work left that needs no event? Then the next turn comes at once, after what is there.
    fn has_more(&self) -> bool;

    /// The process is asked to end: take no new work and get ready.
    fn request_stop(&mut self);

    /// How much longer than usual its stop may take, in nanoseconds.
    fn stop_delay_ns(&self) -> u64 {
        0
    }

    /// Is it ready to be dropped? Also true when it gave up by itself.
    fn is_stopped(&self) -> bool;

    /// The reason if this core stopped by itself.
    fn failure(&self) -> Option<Code>;
}
