//! Defines the requests with which nodes and operators ask a node about its founding settings and its proxies.
//!
//! In a *founding*, nodes that belong to no cluster yet form one without an operator. They use these requests to
//! compare their settings, and to learn whether a cluster exists already.
//!
//! A node can also run two proxies as child processes:
//!
//! * The *gateway* serves a JSON API.
//! * The *door* serves etcd's API. Its data is in a keyspace, called its *store*.
//!
//! During a migration, a real etcd may still use the door's port on some hosts, and clients could then write to two
//! different databases. So before a store opens for the first time, the nodes ask each other whether they have seen
//! that port in use. A node that has seen it *objects* to the store.

use margay_types::{ClusterId, GroupId, Incarnation, NodeId};
use serde::{Deserialize, Serialize};

/// Asks a node for its [`Services`]. Nodes before version 0.1.2 refuse the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicesRequest {
    /// A dummy byte. It distinguishes this request from the empty `DiagnosisRequest`, which uses the same kind of
    /// frame.
    mark: u8,
}

/// A node's settings for forming a cluster automatically, and for its etcd proxy (the *door*).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Services {
    /// The setting `cluster.name`, or an empty string if it is not set.
    pub cluster_name: String,
    /// The setting `cluster.nodes`: the nodes that form the cluster, each as `host:port`.
    pub founders: Vec<String>,
    /// The setting `cluster.found_until`: the deadline for forming the cluster, in seconds since 1970.
    pub found_until_seconds: Option<u64>,
    /// The URL at which the node's door serves etcd clients. An empty host, as in `https://:2379`, stands for the
    /// node's own host.
    pub door_url: Option<String>,
    /// Whether the node knows that its cluster has never deleted a keyspace.
    pub has_all_keyspaces: bool,
    /// Whether data from an etcd may still be imported. No node may create an empty store for the door in that case.
    pub awaits_import: bool,
}

/// Asks a node for its [`ServiceState`]. Nodes before version 0.1.3 refuse the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStateRequest {
    /// A dummy byte. It helps to distinguish this request from the shorter ones that share its kind of frame.
    mark: u8,
    /// The sender's cluster, if the request announces one.
    member_of: Option<ClusterId>,
}

impl ServiceStateRequest {
    /// Returns a request that also announces that `cluster` exists. A node that receives it while it belongs to no
    /// cluster will not form a cluster automatically.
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

/// A node's progress in forming a cluster, and the state of its etcd proxy (the *door*) and its JSON gateway. The
/// *store* is the keyspace that the door serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServiceState {
    /// The answer that the node gives to a [`ServicesRequest`].
    pub services: Services,
    /// Whether the node has accepted connections for long enough that a member of an existing cluster would have
    /// contacted it.
    pub has_listened: bool,
    /// A description of an existing cluster, if one of its members contacted this node while this node belonged to no
    /// cluster. Only the first such contact is recorded.
    pub contacted_by: Option<String>,
    /// The keyspace that the node's door is configured to serve.
    pub door_keyspace: Option<String>,
    /// The group of the store for which the node last started its door.
    pub opened_store: Option<GroupId>,
    /// An address of the door on which another program listens, or recently listened.
    pub taken_address: Option<String>,
    /// The group of a store that the door refuses to serve, because it may lack another program's data. This is the
    /// newest store that existed while such a program listened on an address of the door.
    pub refused_store: Option<GroupId>,
    /// The objections that this node has recorded: the group of a store that has not opened yet, and the nodes that
    /// object to opening it.
    pub recorded_objections: Option<(GroupId, Vec<Objector>)>,
    /// The subcommands of the node's child processes that are serving clients: `etcd` or `gateway`.
    pub serving_children: Vec<String>,
    /// The earliest expiry time among the certificates of the child processes, in seconds since 1970.
    pub child_expiry_seconds: Option<u64>,
    /// The id of the data directory of the node that has answered.
    pub incarnation: Incarnation,
}

/// A node that has objected to opening a store, because an etcd may have the port of its door.
///
/// An objection is about the node's host. A node's number does not identify a host, because a replacement keeps the
/// number. The data directory does not either, because it can be moved. So the address is recorded too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Objector {
    /// The node's number in the cluster.
    pub node: NodeId,
    /// The id of the data directory that the node had when it objected.
    pub incarnation: Incarnation,
    /// The address that the node had when it objected, as `host:port`.
    pub address: String,
}

impl Objector {
    /// Creates the record of an objection by the data directory `incarnation`, which has the number `node` and answers
    /// at `address`.
    #[must_use]
    pub const fn new(node: NodeId, incarnation: Incarnation, address: String) -> Self {
        Self {
            node,
            incarnation,
            address,
        }
    }
}
