//! Runs TLS on the sockets of a shard. The first byte of an accepted connection shows whether it uses TLS.
//!
//! Handshakes are expensive, so separate threads run them. In each *step*, the shard sends such a thread a batch of
//! received handshake bytes, and gets back the records to send in reply.
//!
//! After the handshake, the shard decrypts the records itself. The plaintext is the same as without TLS: first the
//! *hello*, which identifies the sender as a client or a peer (a shard of another node), and then frames.
//!
//! Invariants:
//! * On a TLS connection, no bytes are treated as a hello before the other side's certificate has been verified.
//! * In the security mode `mixed`, which allows connections with and without TLS, each peer is dialed with TLS first.
//!   An attempt without TLS follows only if the peer declines TLS, or closes the connection without answering.
//! * In the security mode `required`, a connection without TLS learns only that TLS is required.

use super::connection::{PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::tls::TlsConnection;
use crate::config::SecurityMode;
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::ring::Ring;
use crate::runtime::limits::{HANDSHAKE_BYTES_MAX, TRUST_CHECKS_PER_TICK};
use crate::runtime::security::handshakes::{HandshakeStep, StepResult};
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_tls::{PREFIX, Stream, claims_to_be_peer};
use margay_wire::hello::MAGIC;
use std::fmt::Display;
use std::sync::Arc;

/// The size up to which this node's reply in a handshake is assumed to be a TLS `HelloRetryRequest`. A real answer is
/// longer, because it contains a certificate.
///
/// The two must be told apart, because the handshake threads prefer handshakes that this node has already answered. An
/// attacker can provoke a retry request cheaply, and must not gain priority that way.
const RETRY_REQUEST_BYTES_MAX: usize = 256;

impl Network {
    fn tls(&mut self, key: Key) -> Option<&mut TlsConnection> {
        self.connections.find_mut(key)?.tls.as_deref_mut()
    }

    /// Returns the peer that this node has dialed, while the connection awaits that peer's hello. Returns `None` in all
    /// other phases, and for an accepted connection.
    fn dialed_peer(&self, key: Key) -> Option<PeerId> {
        let Phase::AwaitingHello(PartialHello { dialed, .. }) = self.connections.find(key)?.phase
        else {
            return None;
        };
        dialed
    }

    /// Begins the TLS handshake of a connection. `address` is the address that this node has dialed, or `None` for an
    /// accepted connection. On a dialed connection, this also queues the first handshake message.
    pub(crate) fn begin_tls<C: Core>(
        &mut self,
        key: Key,
        address: Option<&str>,
        context: &mut CoreContext<'_, C>,
    ) {
        let tls_context = self.tls_context.as_ref().expect("the node has TLS");
        let credentials = tls_context.security.store.current();
        let epoch = credentials.epoch();
        let stream = match address {
            Some(address) => Stream::connect_to_peer(credentials, address),
            None => Stream::accept(credentials),
        };
        match (stream, self.connections.find_mut(key)) {
            (Ok(mut stream), Some(connection)) => {
                let mut records = Vec::new();
                stream.send(&[], &mut records);
                let tls = connection.tls.get_or_insert_default();
                (tls.stream, tls.epoch, tls.began_ns) = (Some(stream), epoch, context.now_ns);
                self.queue_handshake_records(key, &records);
            }
            (Ok(_), None) => {}
            (Err(failure), _) => self.refuse_tls(key, &failure, context),
        }
    }

    /// Queues handshake records, which are sent without being encrypted again.
    fn queue_handshake_records(&mut self, key: Key, records: &[u8]) {
        if let Some(tls) = self.tls(key).filter(|_| !records.is_empty()) {
            tls.queued_handshake_bytes += records.len();
            self.outgoing.borrow_mut().append(key, records);
        }
    }

    /// Processes the bytes received on a TLS connection. Decrypts them if the handshake is complete, and otherwise
    /// passes them to the handshake.
    pub(crate) fn on_tls_records<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        context: &mut CoreContext<'_, C>,
    ) {
        let (Some(tls_context), Some(connection)) =
            (&mut self.tls_context, self.connections.find_mut(key))
        else {
            return;
        };
        let Some(tls) = connection.tls.as_deref_mut() else {
            return;
        };
        if let (Some(stream), Some(_)) = (&mut tls.stream, &tls.remote_certificate) {
            let mut plain = std::mem::take(&mut tls_context.plaintext);
            plain.clear();
            match stream.receive(bytes, &mut plain) {
                Ok(()) => self.on_plaintext(key, &plain, context),
                Err(failure) => {
                    tls.stream = None;
                    self.refuse_tls(key, &failure, context);
                }
            }
            if let Some(tls_context) = &mut self.tls_context {
                tls_context.plaintext = plain;
            }
        } else if matches!(connection.phase, Phase::AwaitingHello(_)) {
            self.on_handshake_bytes(key, bytes, context);
        }
    }

    /// Passes received bytes on to the handshake threads, unless the handshake is too long. If the first byte is that
    /// of `MAGIC`, the other side has sent an unencrypted hello instead, and the connection is closed.
    fn on_handshake_bytes<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        context: &mut CoreContext<'_, C>,
    ) {
        let Some(tls) = self.tls(key) else { return };
        if tls.handshake_bytes == 0 && bytes.first() == MAGIC.first() {
            return match self.try_fall_back_to_plaintext(key) {
                true => self.close(key, context),
                false => self.refuse_tls(key, &format_args!("{PREFIX}the peer has none"), context),
            };
        }
        tls.claims_to_be_peer |= tls.handshake_bytes == 0 && claims_to_be_peer(bytes);
        tls.handshake_bytes += bytes.len();
        if tls.handshake_bytes > HANDSHAKE_BYTES_MAX {
            let cause = format_args!("{PREFIX}the handshake has over {HANDSHAKE_BYTES_MAX} bytes");
            return self.refuse_tls(key, &cause, context);
        }
        tls.handshake_input.extend_from_slice(bytes);
        self.submit_handshake_step(key);
    }

    /// Makes the next attempt to dial this connection's peer use no TLS, if that is allowed. Returns whether it is
    /// allowed: the mode must be `mixed`, this node must have dialed, and the peer must not have sent any handshake
    /// bytes.
    ///
    /// Called when the peer has answered with an unencrypted hello.
    fn try_fall_back_to_plaintext(&mut self, key: Key) -> bool {
        let is_silent = self.tls(key).is_some_and(|it| it.handshake_bytes == 0);
        let peer = self.dialed_peer(key).filter(|_| is_silent);
        let tls_context = self.tls_context.as_mut();
        let tls_context = tls_context.filter(|it| it.security.mode == SecurityMode::Mixed);
        let Some((tls_context, peer)) = tls_context.zip(peer) else {
            return false;
        };
        tls_context.plaintext_peers.insert(peer);
        true
    }

    /// Sends the buffered handshake bytes to the handshake threads. Does nothing until the previous step of this
    /// connection has returned.
    fn submit_handshake_step(&mut self, key: Key) {
        let (remote, is_dialed) = (self.remote_label(key), self.dialed_peer(key).is_some());
        let Some(tls) = self.tls(key).filter(|it| !it.handshake_input.is_empty()) else {
            return;
        };
        let Some(stream) = tls.stream.take() else {
            return;
        };
        let records = std::mem::take(&mut tls.handshake_input);
        // The *first flight* (the opening messages) of an incoming handshake gets a low priority. Every step counts as
        // first flight until this node has answered. Otherwise an attacker could gain priority by splitting the first
        // flight into two steps.
        let is_first_flight = !is_dialed && !tls.has_answered;
        let (is_peer, connection) = (
            is_dialed || tls.claims_to_be_peer,
            Arc::downgrade(&tls.liveness),
        );
        let tls_context = self.tls_context.as_ref().expect("the node has TLS");
        tls_context.security.handshakes.push(HandshakeStep {
            key,
            remote,
            stream,
            records,
            is_first_flight,
            is_peer,
            connection,
            reply: Arc::clone(&tls_context.reply),
        });
    }

    /// Handles the result of a step from a handshake thread. Sends the resulting records, and continues with the
    /// hello if the handshake is complete.
    pub(crate) fn on_handshake_step<C: Core>(
        &mut self,
        ring: &mut Ring,
        result: StepResult,
        context: &mut CoreContext<'_, C>,
    ) {
        let (key, connection) = (result.key, self.connections.find(result.key));
        let is_awaiting_hello =
            connection.is_some_and(|it| matches!(it.phase, Phase::AwaitingHello(_)));
        let remote = match result.outcome {
            Err(failure) => {
                self.log_tls_refusal(&result.remote, &failure, context.now_ns);
                if is_awaiting_hello {
                    self.queue_handshake_records(key, &result.records);
                    self.notify_closed(key, context);
                    self.outgoing.borrow_mut().close_when_sent(key);
                }
                return;
            }
            Ok(remote) => remote,
        };
        let Some(tls) = self.tls(key).filter(|_| is_awaiting_hello) else {
            return;
        };
        (tls.stream, tls.remote_certificate) = (Some(result.stream), remote);
        tls.has_answered |= result.records.len() > RETRY_REQUEST_BYTES_MAX;
        let buffered = tls
            .remote_certificate
            .is_some()
            .then(|| std::mem::take(&mut tls.handshake_input));
        self.queue_handshake_records(key, &result.records);
        let Some(buffered) = buffered else {
            return self.submit_handshake_step(key);
        };
        if let Some(peer) = self.dialed_peer(key) {
            self.send_hello(key, peer, context);
        }
        self.on_plaintext(key, &result.plaintext, context);
        if !buffered.is_empty() && self.connections.find(key).is_some() {
            self.on_tls_records(key, &buffered, context);
        }
        self.stop_receiving_for_handover(ring, key);
    }

    /// Logs a TLS failure, and closes the connection.
    pub(crate) fn refuse_tls<C: Core>(
        &mut self,
        key: Key,
        cause: &dyn Display,
        context: &mut CoreContext<'_, C>,
    ) {
        self.log_tls_refusal(&self.remote_label(key), cause, context.now_ns);
        self.close(key, context);
    }

    /// Counts a TLS refusal. Also logs it, unless the same cause was logged recently for the same host, or the rate
    /// limit applies.
    pub(crate) fn log_tls_refusal(&mut self, remote: &str, cause: &dyn Display, now_ns: u64) {
        self.tls_refusals += 1;
        self.notices
            .log_per_host(NoticeKind::TlsRefused, now_ns, remote, cause);
    }

    /// Verifies existing connections again after a trusted certificate authority has been removed, which increases the
    /// *epoch* of the credentials. Closes each connection that cannot be verified. One call checks at most
    /// `TRUST_CHECKS_PER_TICK` connections.
    pub(crate) fn close_distrusted<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        let Some(tls_context) = &mut self.tls_context else {
            return;
        };
        let credentials = tls_context.security.store.current();
        let epoch = credentials.epoch();
        if std::mem::replace(&mut tls_context.epoch, epoch) != epoch {
            let connections = self.connections.iter();
            let outdated =
                connections.filter(|(_, it)| it.tls.as_ref().is_some_and(|tls| tls.epoch < epoch));
            tls_context.pending_trust_checks = outdated.map(|(key, _)| key).collect();
        }
        let postponed = tls_context
            .pending_trust_checks
            .len()
            .saturating_sub(TRUST_CHECKS_PER_TICK);
        for key in tls_context.pending_trust_checks.split_off(postponed) {
            match self.tls(key) {
                Some(tls)
                    if tls
                        .stream
                        .as_ref()
                        .is_some_and(|it| it.is_trusted_by(&credentials)) =>
                {
                    tls.epoch = epoch
                }
                Some(_) | None => self.close(key, context),
            }
        }
    }
}
