//! Defines `Contact`, which tells the application how well the client reaches its cluster.

/// The state of a client's contact with its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// The nodes that were dialed but are not connected, each as `address: reason`.
    pub unreached: Vec<String>,
    /// Whether the client's last map of the cluster may be outdated, and may for example list a deleted keyspace.
    ///
    /// This is set if the node that sent the map had no contact with a quorum of group 0. That Raft group holds the
    /// cluster's metadata.
    pub is_map_unconfirmed: bool,
    /// The time until which at least one session is known to be open, on the clock of [`crate::clock::now_ns`]. It is 0
    /// if no session has been confirmed, and `None` if the client has no session.
    pub open_until_ns: Option<u64>,
}
