//! The data that accompanies a socket when one shard (an event loop thread) hands it over to another shard of the same
//! node.
//!
//! The first message of a connection, the *hello*, may ask for a certain shard. The socket is handed over if a
//! different shard has accepted it.

use super::socket_budget::SocketPermit;
use super::tls::TlsConnection;
use crate::runtime::limits::HANDOVER_BYTES_MAX;
use margay_types::ShardId;
use margay_wire::Hello;
use margay_wire::hello::Counts;
use std::os::fd::OwnedFd;

/// A pending handover: the target shard, and the data received so far.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) to: ShardId,
    pub(crate) hello: Hello,
    /// The counters in the hello that help to tell the sending node from a copy of its data directory.
    pub(crate) counts: Counts,
    /// The bytes received after the hello. If their number exceeds `HANDOVER_BYTES_MAX`, the connection is closed
    /// instead of being handed over.
    pub(crate) early_bytes: Vec<u8>,
    /// Whether the cancellation of the socket's receive operation has been requested.
    pub(crate) is_receive_cancelled: bool,
}

impl Handover {
    /// Buffers bytes that follow the hello. Keeps at most `HANDOVER_BYTES_MAX + 1` bytes. The extra byte shows that the
    /// limit was exceeded.
    pub(crate) fn buffer_early_bytes(&mut self, bytes: &[u8]) {
        let free_bytes = HANDOVER_BYTES_MAX + 1 - self.early_bytes.len();
        self.early_bytes.extend(bytes.iter().take(free_bytes));
    }
}

/// A socket in transit to another shard, with the data received so far and its TLS state.
#[derive(Debug)]
pub(crate) struct HandedSocket {
    pub(crate) socket: OwnedFd,
    pub(crate) permit: SocketPermit,
    pub(crate) hello: Hello,
    /// The counters in the hello that help to tell the sending node from a copy of its data directory.
    pub(crate) counts: Counts,
    /// The bytes received after the hello.
    pub(crate) early_bytes: Vec<u8>,
    pub(crate) tls: Option<Box<TlsConnection>>,
}
