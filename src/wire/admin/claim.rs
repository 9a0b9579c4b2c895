//! Defines *claims*, which reserve nodes for one attempt to bootstrap a cluster.
//!
//! A bootstrap sends the *genesis* (the cluster's name and its first nodes) to nodes that belong to no cluster yet. Two
//! concurrent attempts could each get some of the nodes. To prevent that, an attempt claims all its nodes before it
//! sends the genesis. If it cannot claim them all, it changes nothing.
//!
//! A claimed node accepts only the genesis of its claim. The claim ends when it expires or is released. It is not
//! stored on disk, so it also ends when the node restarts.
//!
//! A `Claim` uses the same kind of frame as a `Bootstrap` request, and has one more field. A node that is too old to
//! know claims refuses the request because of the extra bytes, and changes nothing.

use margay_types::{ClusterId, Incarnation};
use serde::{Deserialize, Serialize};

/// Asks a node that belongs to no cluster to reserve itself for one bootstrap attempt. Repeating the request restarts
/// the claim's timeout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The canonical encoding of the [`crate::genesis::Genesis`] (the initial configuration) of the cluster to be
    /// formed.
    pub genesis: Vec<u8>,
    /// The duration of the claim in milliseconds, counted from the arrival of the request. 0 ends the claim.
    pub hold_ms: u32,
}

/// The answer to a claim. The node stores nothing on disk for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claimed {
    /// The request has succeeded. There are three cases:
    ///
    /// * The node is reserved, and accepts no other genesis until the claim ends.
    /// * The request has ended the claim.
    /// * The node was already bootstrapped with this genesis.
    Yours,
    /// The node is currently reserved for another attempt. Repeat the request later.
    Busy {
        /// The cluster that the other attempt would form.
        cluster: ClusterId,
        /// The name of that cluster.
        name: String,
    },
    /// The node belongs to another cluster.
    OtherCluster {
        /// That cluster's id.
        cluster: ClusterId,
        /// That cluster's name.
        name: String,
    },
    /// The genesis does not list the node's data directory.
    NotMe {
        /// The id of the data directory that the node really has.
        incarnation: Incarnation,
    },
    /// The bytes in the request are not a valid genesis.
    NotAGenesis {
        /// Why the bytes are not a genesis.
        reason: String,
    },
}
