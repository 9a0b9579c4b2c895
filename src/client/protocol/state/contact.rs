//! Defines the report on a client's connectivity that the application can request.

/// The state of a client's contact with its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// The nodes that were dialed but are not connected, each as `address: reason`.
    pub unreached: Vec<String>,
    /// Whether the last map of the cluster came from a node without contact to a quorum of group 0, the Raft group that
    /// holds the cluster's metadata. Such a map may list a keyspace that was deleted.
    pub is_map_unconfirmed: bool,
}
