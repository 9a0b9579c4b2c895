//! The data that accompanies a socket when one shard hands it over to another shard of the same node.
//!
//! The first message of a connection, the *hello*, may ask for a certain shard. The socket is handed over if a
//! different shard has accepted it.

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
    /// The sender's numbers of address changes and forced recoveries, from its hello.
    pub(crate) counts: Counts,
    /// The bytes received after the hello. A length above `HANDOVER_BYTES_MAX` means that too many have arrived.
    pub(crate) early_bytes: Vec<u8>,
    /// Whether the cancellation of the socket's receive operation has been requested.
    pub(crate) is_cancelled: bool,
}

impl Handover {
    /// Buffers bytes that follow the hello. Keeps at most one byte more than the limit, which is enough to show the
    /// overflow.
    pub(crate) fn buffer_early_bytes(&mut self, bytes: &[u8]) {
        let capacity = HANDOVER_BYTES_MAX + 1 - self.early_bytes.len();
        self.early_bytes.extend(bytes.iter().take(capacity));
    }
}

/// A socket in transit to another shard, with the data received so far and its TLS state.
#[derive(Debug)]
pub(crate) struct HandedSocket {
    pub(crate) socket: OwnedFd,
    pub(crate) hello: Hello,
    /// The sender's numbers of address changes and forced recoveries, from its hello.
    pub(crate) counts: Counts,
    /// The bytes received after the hello.
    pub(crate) early_bytes: Vec<u8>,
    pub(crate) tls: Option<Box<TlsConnection>>,
}
