//! How a node protects its connections, and who does without.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`SecurityReport`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SecurityRequest {}

/// The security of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SecurityReport {
    /// Its setting `security.mode`.
    pub mode: String,
    /// When the first of its certificates expires, in seconds since 1970. `None` without TLS.
    pub expiry_seconds: Option<u64>,
    /// The principals of its setting `security.admin`.
    pub administrators: Vec<String>,
    /// Who has spoken plain text lately, in the mode `mixed`.
    pub plain: Vec<PlainSpeaker>,
}

/// The connections without TLS of one kind, from or to one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlainSpeaker {
    /// `client`, `operator` or `peer`.
    pub kind: String,
    /// Its host; of a peer, its address.
    pub host: String,
    /// How many are open.
    pub connections: u32,
    /// If none is: how long ago the last one was closed.
    pub closed_ms: u64,
}
