//! A connection on its way from one core to another, with the bytes received so far.

use super::tls::TlsConnection;
use crate::runtime::limits::HANDOVER_BYTES_MAX;
use margay_types::ShardId;
use margay_wire::Hello;
use margay_wire::hello::Counts;
use std::os::fd::OwnedFd;

/// The target of a connection, and the bytes received so far.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) to: ShardId,
    pub(crate) hello: Hello,
    pub(crate) counts: Counts,
    /// Bytes after the hello. One more than the limit means that there were too many.
    pub(crate) early_bytes: Vec<u8>,
    pub(crate) is_cancelled: bool,
}

impl Handover {
    /// Adds bytes after the hello, up to one more than the limit.
    pub(crate) fn buffer_early_bytes(&mut self, bytes: &[u8]) {
        let capacity = HANDOVER_BYTES_MAX + 1 - self.early_bytes.len();
        self.early_bytes.extend(bytes.iter().take(capacity));
    }
}

/// A socket on its way to another core.
#[derive(Debug)]
pub(crate) struct HandedSocket {
    pub(crate) socket: OwnedFd,
    pub(crate) hello: Hello,
    pub(crate) counts: Counts,
    pub(crate) early_bytes: Vec<u8>,
    pub(crate) tls: Option<Box<TlsConnection>>,
}
