//! What a core keeps of TLS between two events: of each connection, and beside them.

use crate::runtime::kernel::operation::SendPart;
use crate::runtime::security::Security;
use crate::runtime::security::handshakes::ReplyFn;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_tls::{Certificate, Stream};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Its state goes with the socket to another core.
#[derive(Debug, Default)]
pub(crate) struct TlsConnection {
    /// `None` before the socket is connected, while a step of the handshake is at its thread, and after a failure.
    pub(crate) stream: Option<Stream>,
    /// The certificate of the other side, from the end of the handshake on.
    pub(crate) remote: Option<Certificate>,
    /// The epoch of the credentials that have last vouched for it.
    pub(crate) epoch: u64,
    /// Received bytes that wait for the next step.
    pub(crate) waiting: Vec<u8>,
    /// All bytes that were received during the handshake.
    pub(crate) handshake_bytes: usize,
    /// Whether this side has answered the first flight.
    pub(crate) is_answered: bool,
    /// So many bytes at the front of the outbox are records already: those of the handshake.
    pub(crate) sealed_bytes: usize,
}

/// What a record adds to the bytes in it, and the most that it holds.
const RECORD_OVERHEAD_BYTES: usize = 22;
const RECORD_BYTES: usize = 16 << 10;

impl TlsConnection {
    /// Turns what the outbox wants to send into records.
    pub(crate) fn seal(&mut self, parts: &[SendPart]) -> Vec<SendPart> {
        let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
        let overhead = (bytes / RECORD_BYTES + parts.len()) * RECORD_OVERHEAD_BYTES;
        let mut records = Vec::with_capacity(bytes + overhead);
        for part in parts {
            let bytes = part.bytes();
            let (sealed, plain) = bytes.split_at(self.sealed_bytes.min(bytes.len()));
            self.sealed_bytes -= sealed.len();
            records.extend_from_slice(sealed);
            if let Some(stream) = self.stream.as_mut().filter(|_| !plain.is_empty()) {
                stream.send(plain, &mut records);
            }
        }
        vec![SendPart::Bytes(records)]
    }
}

/// What a core with TLS keeps beside its connections.
pub(crate) struct TlsContext {
    pub(crate) security: Arc<Security>,
    pub(super) reply: ReplyFn,
    /// The peers that get plain text at the next attempt.
    pub(super) plaintext_peers: BTreeSet<PeerId>,
    /// Those that have last closed a connection with TLS without a word.
    pub(super) assumed_old_peers: BTreeSet<PeerId>,
    /// The epoch of the credentials at the last tick, and the connections of earlier ones.
    pub(super) epoch: u64,
    pub(super) pending_trust_checks: Vec<Key>,
    /// A buffer for what records say.
    pub(super) plain: Vec<u8>,
}

impl TlsContext {
    pub(crate) fn new(security: Arc<Security>, reply: ReplyFn) -> Self {
        Self {
            security,
            reply,
            plaintext_peers: BTreeSet::new(),
            assumed_old_peers: BTreeSet::new(),
            epoch: 0,
            pending_trust_checks: Vec::new(),
            plain: Vec::new(),
        }
    }

    /// The TLS of an attempt to reach a peer, if it is to have any.
    pub(crate) fn for_dial(&mut self, peer: PeerId) -> Option<Box<TlsConnection>> {
        (!self.plaintext_peers.remove(&peer)).then(Box::default)
    }

    /// A connection from another core may have begun before an authority was lost.
    pub(crate) fn on_handed(&mut self, key: Key, tls: &TlsConnection) {
        self.pending_trust_checks
            .extend((tls.epoch < self.epoch).then_some(key));
    }
}
