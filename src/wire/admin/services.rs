//! The requests by which nodes and operators learn how a node takes part in a founding, and what its door is doing.

use margay_types::{ClusterId, GroupId, NodeId};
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

/// Asks a node for its [`ServiceState`]. Nodes before 0.1.3 refuse it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStateRequest {
    /// Distinguishes this request from the shorter ones that share its kind of frame.
    mark: u8,
    member_of: Option<ClusterId>,
}

impl ServiceStateRequest {
    /// Returns a request that also announces that `cluster` exists. A blank node that receives it founds no cluster.
    #[must_use]
    pub const fn from_member(cluster: ClusterId) -> Self {
        let member_of = Some(cluster);
        Self { mark: 0, member_of }
    }

    /// Returns the cluster that the request announces, if any.
    #[must_use]
    pub const fn member_of(&self) -> Option<ClusterId> {
        self.member_of
    }
}

/// The progress of a node's founding, and the state of its door and its gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServiceState {
    /// The answer that the node gives to a [`ServicesRequest`].
    pub services: Services,
    /// Whether the node has accepted connections for long enough that a member of an existing cluster would have
    /// contacted it.
    pub has_listened: bool,
    /// The cluster of the first member that contacted the node while it was blank, in words.
    pub contacted_by: Option<String>,
    /// The keyspace that the node's door is configured to serve.
    pub door_keyspace: Option<String>,
    /// The group of the store for which the node has last started its door.
    pub opened_store: Option<GroupId>,
    /// An address of the door on which another program listens, or did a moment ago.
    pub taken_address: Option<String>,
    /// The group of the newest store that existed while another program listened on an address of the door.
    pub refused_store: Option<GroupId>,
    /// The group of a store that has not opened yet, and the nodes whose objection to it this node has recorded.
    pub recorded_objections: Option<(GroupId, Vec<NodeId>)>,
    /// The verbs of the child processes that serve their clients: `etcd` and `gateway`.
    pub serving_children: Vec<String>,
    /// When the first certificate of a child process expires, in seconds since 1970.
    pub child_expiry_seconds: Option<u64>,
}
