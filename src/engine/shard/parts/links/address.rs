//! Identifiers and addresses of the connections of a shard. A *peer* is a shard of another node.

use margay_types::{Incarnation, NodeId, ShardId};
use margay_wire::hello::Counts;

/// Identifies the connection of a client or an operator. An id is never reused while the process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The shard that has the connection's socket.
    pub shard: ShardId,
    /// A number that is unique on that shard.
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

/// A peer to which a shard keeps a connection, with its address. Of two nodes, the one with the smaller id opens the
/// connection.
///
/// `NodeLocations` also uses this type for addresses to check. There, `peer` is only a key, and names no real node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The shard at the other end.
    pub peer: PeerId,
    /// The identity of the data directory that the node at this address must have.
    pub incarnation: Incarnation,
    /// The `host:port` that the cluster has for the node.
    pub address: String,
}

/// The information that a shard's network layer needs to detect two processes that claim to be the same node.
///
/// That happens when a data directory is copied, or moved to another host. The real node is the process that answers at
/// the address in the cluster's table of nodes.
///
/// An operator may also run a *forced recovery*, which excludes lost nodes from the cluster. It may be rehearsed on
/// copies, whose table must then not reach the real nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLocations {
    /// The address of this node in the table of nodes. If another process answers there as this node, this process must
    /// exit.
    pub own: Option<PeerAddress>,
    /// The counters that this node sends in its handshake: how often it was moved, and how many forced recoveries it
    /// knows.
    pub counts: Counts,
    /// Whether this node was ever moved to another address. If so, it may be a copy, and does not send its table to the
    /// nodes in `given_up`.
    pub is_moved: bool,
    /// The addresses of former nodes that may not know of a forced recovery, for example because it excluded them. If
    /// such a node runs again, it exits when it receives the table of nodes. The list is empty except on shard 0.
    pub given_up: Vec<PeerAddress>,
    /// The addresses of the nodes that may be running twice: this shard recently refused a process that claimed to be
    /// the node. The process that answers at the address is the real node.
    pub contested: Vec<PeerAddress>,
    /// The peers to disconnect. Either the peer's handshake had an outdated count of moves, or another process answers
    /// at its node's address.
    pub moved_away: Vec<PeerId>,
}
