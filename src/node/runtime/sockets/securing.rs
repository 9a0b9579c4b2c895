//! TLS on the sockets of a core. Its first byte says whether a connection has it.
//!
//! ```text
//!   Greeting ── bytes of the handshake ──> its thread ── a letter ──> records to send; again, until it is done
//!            ── records ──> plain bytes ──> the hello, and then frames, as without TLS
//! ```
//!
//! Invariants:
//! * Nothing is taken for a hello before the other side has proved its certificate.
//! * In the mode `required`, a connection without TLS learns nothing but that.
//! * In the mode `mixed`, a peer is dialed in plain text only after it has just turned TLS down.

use super::connection::{Greeting, Phase};
use super::network::{Network, Surroundings};
use super::notice::Notice;
use super::tls::Tls;
use crate::config::SecurityMode;
use crate::runtime::driven::Core;
use crate::runtime::kernel::ring::Ring;
use crate::runtime::limits::{DISTRUSTED_PER_TICK, HANDSHAKE_BYTES_MAX};
use crate::runtime::security::handshakes::{Step, Stepped};
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_tls::{PREFIX, Stream};
use margay_types::Rules;
use margay_wire::hello::MAGIC;
use std::fmt::Display;
use std::sync::Arc;

/// A request for another first flight is shorter than this, and a flight with a certificate is longer. The first costs
/// nothing, so it must not give a stranger the place of a handshake that is half done.
const RETRY_REQUEST_BYTES_MAX: usize = 256;

impl Network {
    fn tls(&mut self, key: Key) -> Option<&mut Tls> {
        self.connections.find_mut(key)?.tls.as_deref_mut()
    }

    fn dialed(&self, key: Key) -> Option<PeerId> {
        let Phase::Greeting(Greeting { dialed, .. }) = self.connections.find(key)?.phase else {
            return None;
        };
        dialed
    }

    /// Begins the handshake of a connection: one that this node has made to `address`, or else one that it accepted.
    pub(crate) fn begin_tls<C: Core>(
        &mut self,
        key: Key,
        address: Option<&str>,
        around: &mut Surroundings<'_, C>,
    ) {
        let securing = self.securing.as_ref().expect("the node has TLS");
        let credentials = securing.security.store.current();
        let epoch = credentials.epoch();
        let stream = match address {
            Some(address) => Stream::connect(credentials, address),
            None => Stream::accept(credentials),
        };
        match (stream, self.connections.find_mut(key)) {
            (Ok(mut stream), Some(connection)) => {
                let mut records = Vec::new();
                stream.send(&[], &mut records);
                let tls = connection.tls.get_or_insert_default();
                (tls.stream, tls.epoch) = (Some(stream), epoch);
                self.append_sealed(key, &records);
            }
            (Ok(_), None) => {}
            (Err(failure), _) => self.refuse_tls(key, &failure, around),
        }
    }

    fn append_sealed(&mut self, key: Key, records: &[u8]) {
        if let Some(tls) = self.tls(key).filter(|_| !records.is_empty()) {
            tls.sealed_bytes += records.len();
            self.outgoing.borrow_mut().append(key, records);
        }
    }

    /// Takes the received bytes of a connection with TLS.
    pub(crate) fn take_records<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        around: &mut Surroundings<'_, C>,
    ) {
        let (Some(securing), Some(connection)) =
            (&mut self.securing, self.connections.find_mut(key))
        else {
            return;
        };
        let Some(tls) = connection.tls.as_deref_mut() else {
            return;
        };
        if let (Some(stream), Some(_)) = (&mut tls.stream, &tls.remote) {
            let mut plain = std::mem::take(&mut securing.plain);
            plain.clear();
            match stream.receive(bytes, &mut plain) {
                Ok(()) => self.take_plain(key, &plain, around),
                Err(failure) => {
                    tls.stream = None;
                    self.refuse_tls(key, &failure, around);
                }
            }
            if let Some(securing) = &mut self.securing {
                securing.plain = plain;
            }
        } else if matches!(connection.phase, Phase::Greeting(_)) {
            self.take_handshake(key, bytes, around);
        }
    }

    fn take_handshake<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        around: &mut Surroundings<'_, C>,
    ) {
        let Some(tls) = self.tls(key) else { return };
        if tls.handshake_bytes == 0 && bytes.first() == MAGIC.first() {
            return match self.try_fall_back(key, true) {
                true => self.end(key, around),
                false => self.refuse_tls(key, &format_args!("{PREFIX}the peer has none"), around),
            };
        }
        tls.handshake_bytes += bytes.len();
        if tls.handshake_bytes > HANDSHAKE_BYTES_MAX {
            let cause = format_args!("{PREFIX}the handshake has over {HANDSHAKE_BYTES_MAX} bytes");
            return self.refuse_tls(key, &cause, around);
        }
        tls.waiting.extend_from_slice(bytes);
        self.step(key, around.now_ns);
    }

    /// Lets the next attempt be in plain text, if the mode allows it and the peer has answered nothing of TLS. A node
    /// of an older version just closes the connection.
    pub(crate) fn try_fall_back(&mut self, key: Key, has_said_so: bool) -> bool {
        let is_unheard = self.tls(key).is_some_and(|it| it.handshake_bytes == 0);
        let peer = self.dialed(key).filter(|_| is_unheard);
        let securing = self.securing.as_mut();
        let securing = securing.filter(|it| it.security.mode == SecurityMode::Mixed);
        let Some((securing, peer)) = securing.zip(peer) else {
            return false;
        };
        securing.plain_next.insert(peer);
        match has_said_so {
            true => securing.taken_for_old.remove(&peer),
            false => securing.taken_for_old.insert(peer),
        };
        true
    }

    /// Was this peer dialed in plain text for no reason? One that knows of TLS would have said that it has none. A port
    /// forwarder closes connections without a word, too, while its node is down.
    pub(crate) fn settle_guess(&mut self, key: Key, peer: PeerId, protocol: u16) -> bool {
        let is_plain = self.tls(key).is_none();
        let was_guess = self
            .securing
            .as_mut()
            .is_some_and(|it| it.taken_for_old.remove(&peer));
        was_guess && is_plain && protocol >= Rules::ACCESS.number()
    }

    /// Sends the bytes that wait to the thread of the handshakes, unless a step is there.
    fn step(&mut self, key: Key, now_ns: u64) {
        let (remote, is_dialed) = (self.remote(key), self.dialed(key).is_some());
        let until_ns = now_ns + self.limits.handshake_timeout_ns;
        let Some(tls) = self.tls(key).filter(|it| !it.waiting.is_empty()) else {
            return;
        };
        let Some(stream) = tls.stream.take() else {
            return;
        };
        let records = std::mem::take(&mut tls.waiting);
        // Otherwise a stranger would get ahead by sending the first flight in two pieces.
        let is_fresh = !is_dialed && !tls.is_answered;
        let securing = self.securing.as_ref().expect("the node has TLS");
        securing.security.handshakes.push(Step {
            key,
            remote,
            stream,
            records,
            is_fresh,
            until_ns,
            reply: Arc::clone(&securing.reply),
        });
    }

    /// A step of a handshake is done.
    pub(crate) fn on_stepped<C: Core>(
        &mut self,
        ring: &mut Ring,
        stepped: Stepped,
        around: &mut Surroundings<'_, C>,
    ) {
        let (key, connection) = (stepped.key, self.connections.find(stepped.key));
        let is_awaited = connection.is_some_and(|it| matches!(it.phase, Phase::Greeting(_)));
        let remote = match stepped.outcome {
            Err(failure) => {
                self.tell_tls(&stepped.remote, &failure, around.now_ns);
                if is_awaited {
                    self.append_sealed(key, &stepped.records);
                    self.announce_end(key, around);
                    self.outgoing.borrow_mut().close_after(key);
                }
                return;
            }
            Ok(remote) => remote,
        };
        let Some(tls) = self.tls(key).filter(|_| is_awaited) else {
            return;
        };
        (tls.stream, tls.remote) = (Some(stepped.stream), remote);
        tls.is_answered |= stepped.records.len() > RETRY_REQUEST_BYTES_MAX;
        let waiting = tls
            .remote
            .is_some()
            .then(|| std::mem::take(&mut tls.waiting));
        self.append_sealed(key, &stepped.records);
        let Some(waiting) = waiting else {
            return self.step(key, around.now_ns);
        };
        if let Some(peer) = self.dialed(key) {
            self.say_hello(key, peer, around);
        }
        self.take_plain(key, &stepped.plain, around);
        if !waiting.is_empty() && self.connections.find(key).is_some() {
            self.take_records(key, &waiting, around);
        }
        self.stop_receiving_for_handover(ring, key);
    }

    /// Ends a connection for a fault of its TLS.
    pub(crate) fn refuse_tls<C: Core>(
        &mut self,
        key: Key,
        cause: &dyn Display,
        around: &mut Surroundings<'_, C>,
    ) {
        self.tell_tls(&self.remote(key), cause, around.now_ns);
        self.end(key, around);
    }

    /// Counts a refusal, and logs it unless that was done lately.
    pub(crate) fn tell_tls(&mut self, remote: &str, cause: &dyn Display, now_ns: u64) {
        self.tls_refusals += 1;
        self.notices
            .tell_calmly(Notice::TlsRefused, now_ns, remote, cause);
    }

    /// After an authority is gone, checks the connections from before again, and ends those that rested on it.
    pub(crate) fn end_distrusted<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        let Some(securing) = &mut self.securing else {
            return;
        };
        let credentials = securing.security.store.current();
        let epoch = credentials.epoch();
        if std::mem::replace(&mut securing.epoch, epoch) != epoch {
            let all = self.connections.iter();
            let old = all.filter(|(_, it)| it.tls.as_ref().is_some_and(|tls| tls.epoch < epoch));
            securing.distrusted = old.map(|(key, _)| key).collect();
        }
        let kept = securing
            .distrusted
            .len()
            .saturating_sub(DISTRUSTED_PER_TICK);
        for key in securing.distrusted.split_off(kept) {
            match self.tls(key) {
                Some(tls)
                    if tls
                        .stream
                        .as_ref()
                        .is_some_and(|it| it.is_trusted_by(&credentials)) =>
                {
                    tls.epoch = epoch
                }
                Some(_) | None => self.end(key, around),
            }
        }
    }
}
