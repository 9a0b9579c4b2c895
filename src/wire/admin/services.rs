//! What the settings of a node say about founding a cluster, and about its door.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`Services`]. Nodes before 0.1.2 refuse it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicesRequest {
    /// Tells it from the empty `DiagnosisRequest`, whose kind of frame it shares.
    mark: u8,
}

/// What a node does besides running its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Services {
    /// `cluster.name`; empty if it is not set.
    pub cluster_name: String,
    /// `cluster.nodes`, each as `host:port`.
    pub founders: Vec<String>,
    /// `cluster.found_until`, in seconds since 1970.
    pub found_until_seconds: Option<u64>,
    /// The URL of its door for the clients of etcd. An empty host, as in `https://:2379`, is that of the node.
    pub door_url: Option<String>,
    /// Whether it knows that its cluster has never deleted a keyspace.
    pub has_all_keyspaces: bool,
    /// Whether the data of an etcd may be to come, so that no node may create an empty store.
    pub awaits_import: bool,
}
