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
    /// The names in the node's setting `security.admin`. They are compared with the names in certificates.
    pub administrators: Vec<String>,
    /// The hosts that use connections without TLS, or did so recently. Such connections are allowed if `security.mode`
    /// is `mixed`.
    pub plain: Vec<PlainSpeaker>,
}

/// A remote host that speaks plain text (no TLS) to this node. There is one record for each host and kind of
/// connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlainSpeaker {
    /// The kind of connection: `client`, `operator` or `peer`.
    pub kind: String,
    /// The remote host. If `kind` is `peer`, the host is another node, and this field holds that node's address.
    pub host: String,
    /// The number of these connections that are open.
    pub connections: u32,
    /// The time since the last connection was closed, in milliseconds. It is 0 while a connection is open.
    pub closed_ms: u64,
}
