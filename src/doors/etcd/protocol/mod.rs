//! etcd's messages, and how they travel: as frames of gRPC, or as JSON.

pub(super) mod accounts;
mod authority;
mod backlog;
mod coalescing_socket;
mod json;
pub(super) mod messages;
mod pacing;
mod request_reader;
mod response_writer;
mod transaction;
mod unread_counter;

pub(super) use authority::{AuthorityRewriter, Traffic};
pub(super) use coalescing_socket::coalesce_writes;
pub(super) use json::Json;
pub(super) use pacing::Throttle;
pub(super) use request_reader::RequestReader;
pub(super) use response_writer::{Body, ResponseWriter, answer, plain, refusal, stream};
pub(super) use unread_counter::UnreadCounter;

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
