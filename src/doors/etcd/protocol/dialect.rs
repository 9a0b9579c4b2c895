//! The two encodings in which the etcd proxy exchanges messages with its clients: gRPC and JSON.

use super::json::Json;
use super::oneof::Fields;
use crate::etcd::failure::{Code, Failure};
use std::fmt::Display;

/// A request or response that can be encoded both as protobuf and as JSON.
pub(in crate::etcd) trait Message:
    prost::Message + Json + Fields + 'static
{
}

impl<T: prost::Message + Json + Fields + 'static> Message for T {}

/// The encoding of a call's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::etcd) enum Encoding {
    /// Each message is protobuf, preceded by a compression flag and a four-byte length. HTTP trailers carry the final
    /// status of the call.
    Grpc,
    /// Each message is a JSON object, without a length prefix.
    Json,
}

impl Encoding {
    /// Returns the factor by which a message's size is multiplied when memory is reserved for it. A message can be in
    /// memory in several forms at once: as received, decoded, and encoded again.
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
