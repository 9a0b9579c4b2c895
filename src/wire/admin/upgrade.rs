//! Defines the request that reports the versions of a node, and that finalizes an upgrade.
//!
//! During a rolling upgrade, nodes run different binaries. The cluster therefore keeps using the old versions until an
//! operator finalizes the upgrade, which *raises* the versions. The versions that the cluster uses are *in force*.
//! There are two kinds of versions:
//!
//! * The *rules* (the cluster version) cover Margay's own behaviour and formats.
//! * Each state machine has its own version.

use margay_types::{NodeId, Rules};
use serde::{Deserialize, Serialize};

/// Asks a node which versions it supports, and which are in force. If it is sent to the leader of group 0 (the metadata
/// group), the request can also raise the versions.
///
/// Raising is safe to repeat. It is complete when the answer says that the new versions are in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeRequest {
    /// The versions to put in force, or `None` to only ask.
    pub raise: Option<Raise>,
}

/// The versions that an upgrade puts in force. All nodes must support them, except those in `without`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Raise {
    /// The new rules (the cluster version).
    pub rules: Rules,
    /// The name of each state machine that is in use, with its new version.
    pub machines: Vec<(String, u32)>,
    /// Dead nodes that the upgrade does not wait for. They cannot rejoin the cluster until their binaries support the
    /// new rules.
    pub without: Vec<NodeId>,
}

/// The answer to an `UpgradeRequest`: the versions that a node supports, and those that are in force in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The node's id in the cluster.
    pub node: NodeId,
    /// The version of the node's binary.
    pub binary: String,
    /// The newest rules (cluster version) that the node supports.
    pub rules_newest: Rules,
    /// The rules in force in the cluster, as far as the node knows.
    pub rules_in_force: Rules,
    /// The state machines in the node's binary.
    pub machines: Vec<MachineOffer>,
    /// The number of replicas on this node whose groups have not been upgraded to the versions in force yet.
    pub groups_behind: u32,
    /// The other nodes that are not known to support the requested rules, apart from those in `Raise::without`. Only
    /// the leader of group 0 (the metadata group) fills this list.
    pub lacking: Vec<NodeId>,
}

/// A state machine in a node's binary, with the range of its versions that the node supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineOffer {
    /// The name of the machine.
    pub name: String,
    /// The oldest version of the machine that the binary can still run with unchanged behaviour.
    pub oldest: u32,
    /// The newest version that the binary supports. While `in_force` is `None`, an `Upgrade` may report a lower
    /// version, so that nodes can still go back to an earlier release.
    pub newest: u32,
    /// The version of the machine that the cluster's groups should run. `None` if the cluster has not recorded one, for
    /// example because no keyspace has used the machine yet.
    pub in_force: Option<u32>,
}
