//! What a client tells its program about the nodes and the map that it has.

/// How well a client is in touch with its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// The nodes that were dialed in vain, each as `address: reason`.
    pub unreached: Vec<String>,
    /// Whether the last map came from a node that has no contact with a quorum of group 0. Such a map may have a
    /// keyspace that was deleted.
    pub is_map_unconfirmed: bool,
}
