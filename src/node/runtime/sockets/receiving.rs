//! Processes the bytes that arrive on a socket: an optional TLS handshake, the *hello* (96 bytes that identify the
//! sender), and then frames. The sender is a client or a *peer* (a shard of another node).
//!
//! Until the hello is complete, only the handshake and the hello itself are buffered. Complete frames are passed to the
//! shard without being copied again. An incomplete frame is buffered by the connection's `Splitter`. For a peer, the
//! announced length is trusted and reserved at once. For a client, `splitter_memory` decides that.

use super::connection::{PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::tcp_state;
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::listener;
use crate::runtime::slots::Key;
use margay_tls::begins_handshake;
use margay_wire::client::{ResponseHead, write_refusal};
use margay_wire::code::Code;
use margay_wire::splitter::{FrameError, Frames};
use margay_wire::{Frame, HelloKind, Refusal};
use std::fmt::Display;
use std::io;

impl Network {
    /// Processes the bytes that a receive operation has delivered, with or without TLS.
    pub(crate) fn on_bytes<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        context: &mut CoreContext<'_, C>,
    ) {
        let connection = self
            .connections
            .find(key)
            .expect("a socket under way is kept");
        match &connection.phase {
            _ if connection.tls.is_some() => self.on_tls_records(key, bytes, context),
            Phase::AwaitingHello(it) if it.is_silent_inbound() && begins_handshake(bytes) => {
                if self.tls_context.is_none() {
                    return self.refuse_anonymously(
                        key,
                        (HelloKind::Client, Code::TlsOff),
                        context,
                    );
                }
                self.begin_tls(key, None, context);
                self.on_tls_records(key, bytes, context);
            }
            Phase::AwaitingHello(_) => self.on_plaintext(key, bytes, context),
            Phase::Client
            | Phase::Peer(_)
            | Phase::HandingOver(_)
            | Phase::Dialing(_)
            | Phase::Closing
            | Phase::Closed => self.on_frame_bytes(key, bytes, context),
        }
    }

    /// Processes bytes that arrived unencrypted or have been decrypted. Completes the hello first, if it is still
    /// awaited. Does nothing if the connection no longer exists.
    pub(crate) fn on_plaintext<C: Core>(
        &mut self,
        key: Key,
        mut bytes: &[u8],
        context: &mut CoreContext<'_, C>,
    ) {
        if let Some(connection) = self.connections.find_mut(key)
            && let Phase::AwaitingHello(partial_hello) = &mut connection.phase
            && let Some(hello) = partial_hello.fill_from(&mut bytes)
        {
            let dialed = partial_hello.dialed;
            self.on_hello(key, dialed, &hello, context);
        }
        if !bytes.is_empty() && self.connections.find(key).is_some() {
            self.on_frame_bytes(key, bytes, context);
        }
    }

    /// Processes the plaintext that follows the hello, according to the connection's phase:
    ///
    /// * The frames of a client or a peer are passed to the shard.
    /// * While the connection is being handed over to another shard, the bytes are buffered for that shard.
    /// * A closing connection to another node may still deliver an *introduction*, that node's list of cluster members.
    /// * In all other cases, the bytes are dropped.
    pub(crate) fn on_frame_bytes<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        context: &mut CoreContext<'_, C>,
    ) {
        let id = self.connection_id(key);
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        let frame_error = match connection.phase {
            Phase::Client => {
                let before = self.splitter_totals.prepare(&mut connection.splitter);
                let frames = connection.splitter.split(bytes);
                let frame_error =
                    deliver_frames(frames, |frame| context.core.on_client_frame(id, frame));
                self.track_partial_frame(key, before, bytes.len(), context);
                frame_error
            }
            Phase::Peer(peer) => {
                connection.splitter.trust();
                let frames = connection.splitter.split(bytes);
                let frame_error =
                    deliver_frames(frames, |frame| context.core.on_peer_frame(peer, frame));
                if context.core.take_damaged_append() {
                    return self.close_on_bad_frame(key, &"checksum mismatch in a record", context);
                }
                frame_error
            }
            Phase::HandingOver(ref mut handover) => {
                handover.buffer_early_bytes(bytes);
                None
            }
            Phase::Closing if connection.accepts_introduction => {
                let is_inbound = connection.remote.is_some();
                deliver_frames(connection.splitter.split(bytes), |frame| match is_inbound {
                    true => context.core.on_introduction_of_caller(frame),
                    false => context.core.on_introduction(frame),
                })
            }
            Phase::AwaitingHello(_) | Phase::Dialing(_) | Phase::Closing | Phase::Closed => None,
        };
        if let Some(error) = frame_error {
            self.close_on_bad_frame(key, &error, context);
        }
    }

    /// Closes a connection after an invalid or damaged frame, because the rest of the stream cannot be interpreted. A
    /// client is first sent a `BadRequest` refusal. A connection between nodes is simply dialed again later.
    fn close_on_bad_frame<C: Core>(
        &mut self,
        key: Key,
        error: &dyn Display,
        context: &mut CoreContext<'_, C>,
    ) {
        self.broken_frames += 1;
        let text = format!("{}: {error}", self.remote_label(key));
        self.notices
            .log(NoticeKind::BrokenFrames, context.now_ns, &text);
        let is_client = matches!(
            self.connections
                .find(key)
                .map(|connection| &connection.phase),
            Some(Phase::Client)
        );
        if !is_client {
            self.close(key, context);
            return;
        }
        let mut refusal = Vec::new();
        write_refusal(
            &mut refusal,
            0,
            ResponseHead::default(),
            &Refusal::BadRequest,
        );
        self.notify_closed(key, context);
        let mut outgoing = self.outgoing.borrow_mut();
        outgoing.append(key, &refusal);
        outgoing.close_when_sent(key);
    }

    pub(crate) fn set_phase(&mut self, key: Key, phase: Phase) {
        self.connections
            .find_mut(key)
            .expect("the socket is open")
            .phase = phase;
    }

    /// Returns a name for the other side, for log lines. That is "peer " followed by a peer's configured address, or
    /// else the socket address. If neither is known, returns "gone".
    pub(crate) fn remote_label(&self, key: Key) -> String {
        let Some(connection) = self.connections.find(key) else {
            return "gone".to_owned();
        };
        if let Phase::Peer(peer)
        | Phase::Dialing(peer)
        | Phase::AwaitingHello(PartialHello {
            dialed: Some(peer), ..
        }) = connection.phase
            && let Some(wanted) = self.links.address_of(peer)
        {
            return format!("peer {}", wanted.address);
        }
        let remote = connection.remote;
        remote.map_or_else(|| "gone".to_owned(), |address| address.to_string())
    }

    /// Logs a notice if `error` shows that the kernel gave up on an established connection. The notice says whether the
    /// remote host has vanished, or is alive but does not read.
    ///
    /// The kernel reports such an error only once, to either the send or the receive operation. So the handlers of both
    /// call this function.
    pub(crate) fn log_if_unresponsive(&mut self, key: Key, error: &io::Error, now_ns: u64) {
        if !listener::means_host_vanished(error) {
            return;
        }
        let text = format!("{}: {error}", self.remote_label(key));
        let Some(connection) = self.connections.find(key) else {
            return;
        };
        let is_host_alive = tcp_state::is_host_alive(&connection.socket);
        match connection.phase {
            Phase::Peer(_) if is_host_alive => {
                self.notices
                    .log_always(NoticeKind::PeerDoesNotRead, now_ns, &text);
            }
            Phase::Peer(_) => self.notices.log_always(NoticeKind::Vanished, now_ns, &text),
            Phase::Client if is_host_alive => {
                self.notices
                    .log(NoticeKind::ClientDoesNotRead, now_ns, &text);
            }
            Phase::Client => {
                self.notices.log(NoticeKind::Vanished, now_ns, &text);
            }
            Phase::Dialing(_)
            | Phase::AwaitingHello(_)
            | Phase::HandingOver(_)
            | Phase::Closing
            | Phase::Closed => {}
        }
    }
}

/// Passes each frame to `deliver`. Stops at the first invalid frame, and returns its error.
fn deliver_frames<'a>(
    frames: Frames<'a>,
    mut deliver: impl FnMut(Frame<'a>),
) -> Option<FrameError> {
    for frame in frames {
        match frame {
            Ok(frame) => deliver(frame),
            Err(error) => return Some(error),
        }
    }
    None
}
