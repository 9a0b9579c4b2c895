//! Defines the request that reports a node's TLS settings, and the hosts that still connect without TLS.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`SecurityReport`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SecurityRequest {}

/// The security settings of one node, and its connections without TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SecurityReport {
    /// The value of the node's setting `security.mode`.
    pub mode: String,
    /// The earliest expiry time among the node's certificates, in seconds since 1970. `None` without TLS.
    pub expiry_seconds: Option<u64>,
    /// The principals (names in certificates) that the node's setting `security.admin` lists.
    pub administrators: Vec<String>,
    /// The hosts that have or recently had connections without TLS, which the mode `mixed` allows.
    pub plain: Vec<PlainSpeaker>,
}

/// The connections without TLS between a node and one remote host, for one kind of connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlainSpeaker {
    /// The kind of connection: `client`, `operator` or `peer`.
    pub kind: String,
    /// The remote host. For a peer (another node), this is its address.
    pub host: String,
    /// The number of these connections that are open.
    pub connections: u32,
    /// The time since the last connection was closed, in milliseconds. It is 0 while a connection is open.
    pub closed_ms: u64,
}
