//! The two encodings in which the door exchanges etcd's messages: gRPC and JSON.

use super::json::Json;
use crate::etcd::failure::{Code, Failure};
use std::fmt::Display;

/// A request or a response.
pub(in crate::etcd) trait Message: prost::Message + Json + 'static {}

impl<T: prost::Message + Json + 'static> Message for T {}

/// How the messages of a call are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::etcd) enum Dialect {
    /// Each has a flag for compression and four bytes of length before it. Trailers tell how the call ended.
    Grpc,
    /// Objects follow each other.
    Json,
}

impl Dialect {
    /// How often a message is in memory at once, between its bytes and those of the cluster.
    pub(in crate::etcd) const fn copies(self) -> usize {
        match self {
            Self::Grpc => 3,
            Self::Json => 4,
        }
    }
}

/// The bytes before a message of gRPC.
pub(super) const PREFIX_BYTES: usize = 5;

/// Returns the failure for a request that cannot be decoded.
pub(super) fn malformed(why: impl Display) -> Failure {
    Failure::new(
        Code::InvalidArgument,
        format!("cannot read the request: {why}"),
    )
}
