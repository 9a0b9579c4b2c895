//! The TLS state of each connection, and the TLS state that all connections of a shard share. `tls_io` drives both.
//!
//! Handshakes are expensive, so separate threads run them. In one *step*, such a thread processes one batch of received
//! handshake bytes.
//!
//! The *epoch* of this node's credentials is a counter that increases whenever a trusted certificate authority is
//! removed. Connections from an earlier epoch must be verified again.

use crate::runtime::clock::nanoseconds;
use crate::runtime::kernel::operation::SendPart;
use crate::runtime::limits::TLS_HANDSHAKE_TIMEOUT;
use crate::runtime::security::Security;
use crate::runtime::security::handshakes::ReplyFn;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_tls::{Certificate, Stream};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The TLS state of one connection. If the connection is handed over to another shard, this state moves with it.
#[derive(Debug, Default)]
pub(crate) struct TlsConnection {
    /// The TLS session. It is `None` before the socket is connected, while a step is queued or running, and after a
    /// failure.
    pub(crate) stream: Option<Stream>,
    /// The certificate of the other side. It is `None` until the handshake is complete.
    pub(crate) remote_certificate: Option<Certificate>,
    /// The epoch in which the connection was last verified.
    pub(crate) epoch: u64,
    /// The received bytes that wait for the next handshake step.
    pub(crate) handshake_input: Vec<u8>,
    /// The number of bytes received during the handshake.
    pub(crate) handshake_bytes: usize,
    /// Whether this side has sent its answer to the other side's first handshake messages. A `HelloRetryRequest` does
    /// not count as an answer.
    pub(crate) has_answered: bool,
    /// Whether the first handshake message of an accepted connection claims to come from a node.
    pub(crate) claims_to_be_peer: bool,
    /// The time at which the handshake began.
    pub(crate) began_ns: u64,
    /// A value to which a queued step has a weak reference. The step can thus tell whether the connection still exists.
    pub(crate) liveness: Arc<()>,
    /// The number of bytes at the front of the send queue that are handshake records. They are sent as they are, unlike
    /// the plaintext behind them.
    pub(crate) queued_handshake_bytes: usize,
}

/// The bytes that a TLS 1.3 record adds to its payload.
const RECORD_OVERHEAD_BYTES: usize = 22;
/// The largest payload of a TLS record.
const RECORD_PAYLOAD_BYTES_MAX: usize = 16 << 10;

impl TlsConnection {
    /// Returns the later deadline of an accepted connection whose usual timeout for a hello has passed, or `None` if it
    /// gets no more time. It gets `TLS_HANDSHAKE_TIMEOUT` if this node has answered it, or if a step has not returned
    /// yet. A connection whose first message is still incomplete gets no extra time.
    pub(crate) fn extended_deadline_ns(&self, now_ns: u64) -> Option<u64> {
        let deadline_ns = self.began_ns + nanoseconds(TLS_HANDSHAKE_TIMEOUT);
        ((self.has_answered || self.stream.is_none()) && now_ns < deadline_ns)
            .then_some(deadline_ns)
    }

    /// Encrypts the parts of a send, and returns them as one buffer of TLS records. The first `queued_handshake_bytes`
    /// bytes are handshake records, which are copied unchanged.
    pub(crate) fn encrypt(&mut self, parts: &[SendPart]) -> Vec<SendPart> {
        let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
        let overhead = (bytes / RECORD_PAYLOAD_BYTES_MAX + parts.len()) * RECORD_OVERHEAD_BYTES;
        let mut records = Vec::with_capacity(bytes + overhead);
        for part in parts {
            let bytes = part.bytes();
            let (handshake, plaintext) =
                bytes.split_at(self.queued_handshake_bytes.min(bytes.len()));
            self.queued_handshake_bytes -= handshake.len();
            records.extend_from_slice(handshake);
            if let Some(stream) = self.stream.as_mut().filter(|_| !plaintext.is_empty()) {
                stream.send(plaintext, &mut records);
            }
        }
        vec![SendPart::Bytes(records)]
    }
}

/// The TLS state that all connections of a shard share.
pub(crate) struct TlsContext {
    pub(crate) security: Arc<Security>,
    /// The callback with which a handshake thread returns a result to this shard.
    pub(super) reply: ReplyFn,
    /// The peers (shards of other nodes) that are dialed without TLS at the next attempt.
    pub(super) plaintext_peers: BTreeSet<PeerId>,
    /// The epoch that this shard saw at its last periodic check.
    pub(super) epoch: u64,
    /// The connections that were verified in an earlier epoch, and have yet to be verified again.
    pub(super) pending_trust_checks: Vec<Key>,
    /// A reusable buffer for decrypted bytes.
    pub(super) plaintext: Vec<u8>,
}

impl TlsContext {
    pub(crate) fn new(security: Arc<Security>, reply: ReplyFn) -> Self {
        Self {
            security,
            reply,
            plaintext_peers: BTreeSet::new(),
            epoch: 0,
            pending_trust_checks: Vec::new(),
            plaintext: Vec::new(),
        }
    }

    /// Returns the initial TLS state for an attempt to dial `peer`. If the peer is in `plaintext_peers`, removes it
    /// from there and returns `None`, so that this one attempt uses no TLS.
    pub(crate) fn begin_dial(&mut self, peer: PeerId) -> Option<Box<TlsConnection>> {
        (!self.plaintext_peers.remove(&peer)).then(Box::default)
    }

    /// Schedules a new verification for a connection that another shard has handed over, if a certificate authority has
    /// been removed since it was last verified.
    pub(crate) fn on_handed_over(&mut self, key: Key, tls: &TlsConnection) {
        self.pending_trust_checks
            .extend((tls.epoch < self.epoch).then_some(key));
    }
}
