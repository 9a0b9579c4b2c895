//! Identifiers of connections and peers.

use margay_types::{Incarnation, NodeId, ShardId};
use margay_wire::hello::Counts;

/// The connection of a client or an operator. Never reused within a life of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The shard whose driver owns the socket.
    pub shard: ShardId,
    /// Unique on that shard.
    pub number: u64,
}

/// One shard of another node: the other end of a peer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId {
    /// The other node.
    pub node: NodeId,
    /// The shard on that node.
    pub shard: ShardId,
}

/// A peer to which the driver keeps a connection. Of two nodes, the one with the smaller id dials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The shard at the other end.
    pub peer: PeerId,
    /// The data directory that must answer there.
    pub incarnation: Incarnation,
    /// The `host:port` that the cluster has for the node.
    pub address: String,
}

/// What a driver must know to keep two processes of one node apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLocations {
    /// The address of this node in the table. If another process of this node answers there, this one must end.
    pub own: Option<PeerAddress>,
    /// For the hellos of this node.
    pub counts: Counts,
    /// Was this node ever moved?
    pub is_moved: bool,
    /// Was any node ever moved? Then only a given-up node that can recognise a recovered copy gets the table.
    pub has_moves: bool,
    /// The addresses of nodes that a recovery gave up. One that runs again ends when it gets the table.
    pub given_up: Vec<PeerAddress>,
    /// The addresses of nodes in whose name two processes dial. The one that answers there is the node.
    pub contested: Vec<PeerAddress>,
    /// The peers whose connections must end: they lack a confirmed move, or another process answers at their address.
    pub moved_away: Vec<PeerId>,
}
