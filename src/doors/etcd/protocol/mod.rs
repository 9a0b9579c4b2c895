//! etcd's messages, and how they travel: as frames of gRPC, or as JSON.

pub(super) mod accounts;
mod authority;
mod backlog;
mod gathering;
mod incoming;
mod json;
pub(super) mod messages;
mod outgoing;
mod pacing;
mod transaction;
mod unread;

pub(super) use authority::{Lenient, Traffic};
pub(super) use gathering::gather;
pub(super) use incoming::Inlet;
pub(super) use json::Json;
pub(super) use outgoing::{Body, Outlet, answer, plain, refusal, stream};
pub(super) use pacing::Brake;
pub(super) use unread::Unread;

/// A request or a response.
pub(super) trait Message: prost::Message + Json + 'static {}

impl<T: prost::Message + Json + 'static> Message for T {}

/// How the messages of a call are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Each has a flag for compression and four bytes of length before it. Trailers tell how the call ended.
    Grpc,
    /// Objects follow each other.
    Json,
}

impl Dialect {
    /// How often a message is in memory at once, between its bytes and those of the cluster.
    pub(super) const fn copies(self) -> usize {
        match self {
            Self::Grpc => 3,
            Self::Json => 4,
        }
    }
}

/// The bytes before a message of gRPC.
const PREFIX_BYTES: usize = 5;
