//! Defines etcd's messages, and reads and writes them on HTTP connections, as gRPC or as JSON.

pub(super) mod accounts;
mod authority;
mod backlog;
mod coalescing_socket;
mod dialect;
mod json;
pub(super) mod messages;
mod oneof;
mod pacing;
mod request_reader;
mod response_writer;
mod transaction;
mod unread_counter;

pub(super) use authority::{AuthorityRewriter, Traffic};
pub(super) use coalescing_socket::coalesce_writes;
pub(super) use dialect::{Encoding, Message};
pub(super) use pacing::Throttle;
pub(super) use request_reader::RequestReader;
pub(super) use response_writer::{
    Body, ResponseWriter, failure_response, plain_response, stream_response, unary_response,
};
pub(super) use unread_counter::UnreadCounter;
