//! The two encodings in which the proxy exchanges etcd's messages: gRPC and JSON.

use super::json::Json;
use crate::etcd::failure::{Code, Failure};
use std::fmt::Display;

/// A request or response that can be encoded both as protobuf and as JSON.
pub(in crate::etcd) trait Message: prost::Message + Json + 'static {}

impl<T: prost::Message + Json + 'static> Message for T {}

/// The encoding of a call's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::etcd) enum Encoding {
    /// Each message is protobuf, preceded by a compression flag and a four-byte length. Trailers report how the call
    /// ended.
    Grpc,
    /// The messages are JSON objects that follow each other.
    Json,
}

impl Encoding {
    /// Returns how many copies of a message are in memory at once while it is converted between this encoding and the
    /// cluster's.
    pub(in crate::etcd) const fn copies(self) -> usize {
        match self {
            Self::Grpc => 3,
            Self::Json => 4,
        }
    }
}

/// The size of the prefix of a gRPC message: the compression flag and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Returns the failure for a request that cannot be decoded.
pub(super) fn malformed(why: impl Display) -> Failure {
    Failure::new(
        Code::InvalidArgument,
        format!("cannot read the request: {why}"),
    )
}
