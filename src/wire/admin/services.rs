//! Defines the requests that ask a node about two things: the automatic forming of a cluster, and the node's proxies.
//! Both operators and other nodes send them.
//!
//! Nodes that belong to no cluster yet can *found* (form) one without an operator. They use these requests to compare
//! their settings, and to learn whether a cluster exists already.
//!
//! A node can also run two proxies as child processes:
//!
//! * The *gateway* serves a JSON API.
//! * The *door* serves etcd's API. Its data is in a keyspace (a named set of Raft groups), called its *store*. A store
//!   is identified by the id of its group.
//!
//! During a migration, a real etcd may still use the door's port on some hosts. Clients could then write to two
//! different databases. So before the doors first *open* (serve) a store, the nodes ask each other whether another
//! program has used that port. A node whose port was in use *objects* to opening the store.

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
    /// The setting `cluster.found_until`: the deadline for founding (forming) the cluster, in seconds since 1970.
    pub found_until_seconds: Option<u64>,
    /// The URL at which the node's door serves etcd clients. An empty host, as in `https://:2379`, stands for the
    /// node's own host.
    pub door_url: Option<String>,
    /// Whether the cluster still has every keyspace that it ever created. False also if the node does not know.
    pub has_all_keyspaces: bool,
    /// Whether the node expects that data may still be imported from an etcd. While it does, no node may create an
    /// empty store for the door.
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
    /// Whether the node has listened for connections for a waiting period. The period gives the members of an existing
    /// cluster time to contact the node.
    pub has_listened: bool,
    /// A description of the first cluster that contacted this node while the node belonged to none.
    pub contacted_by: Option<String>,
    /// The keyspace that the node's door is configured to serve.
    pub door_keyspace: Option<String>,
    /// The store for which the node last started its door.
    pub opened_store: Option<GroupId>,
    /// An address that the door is configured to use, but on which another program listens or recently listened.
    pub taken_address: Option<String>,
    /// The newest store that existed while another program listened on an address of the door. The door refuses to
    /// serve this store, because it may lack data that clients wrote to that program.
    pub refused_store: Option<GroupId>,
    /// A store that has not been opened yet, and the nodes that object to opening it, as this node has recorded them.
    pub recorded_objections: Option<(GroupId, Vec<Objector>)>,
    /// The node's child processes that are serving clients, by subcommand: `etcd` (the door) or `gateway`.
    pub serving_children: Vec<String>,
    /// The earliest expiry time among the certificates of the child processes, in seconds since 1970.
    pub child_expiry_seconds: Option<u64>,
    /// The id of the data directory of the node that has answered.
    pub incarnation: Incarnation,
}

/// A node that has objected to opening a store, because a real etcd may be using the port of the node's door.
///
/// An objection concerns a host, so the record includes the node's address. The other two fields do not identify a
/// host: a replacement node keeps the node's number, and a data directory can move to another host.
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
    /// Creates the record of an objection from the node's number, the id of its data directory, and its address.
    #[must_use]
    pub const fn new(node: NodeId, incarnation: Incarnation, address: String) -> Self {
        Self {
            node,
            incarnation,
            address,
        }
    }
}
