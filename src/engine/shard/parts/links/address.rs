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

/// A shard of another node to which a connection is kept, with its address. Of two nodes, the one with the smaller id
/// opens the connection.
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
/// That happens when a data directory is copied, or moved to another host. The cluster's table of nodes decides: the
/// process that answers at the address in the table is the real node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLocations {
    /// The address of this node in the table of nodes. If another process answers there as this node, this process must
    /// end.
    pub own: Option<PeerAddress>,
    /// The numbers of moves and forced recoveries that this node states when it opens a connection.
    pub counts: Counts,
    /// Whether this node was ever moved to another address.
    pub is_moved: bool,
    /// Whether any node was ever moved. If so, the table of nodes is not sent to nodes in `given_up` that run an old
    /// binary. Such a binary cannot tell whether the table comes from a copy of a node.
    pub has_moves: bool,
    /// The addresses of the nodes that a forced recovery excluded from the cluster. If such a node runs again, it ends
    /// when it receives the table of nodes.
    pub given_up: Vec<PeerAddress>,
    /// The addresses of the nodes for which two processes appear to be connecting. The process that answers at the
    /// address is the real node.
    pub contested: Vec<PeerAddress>,
    /// The peers whose connections must be closed. Either the peer stated fewer moves than its node now has, or another
    /// process answers at the node's address.
    pub moved_away: Vec<PeerId>,
}
