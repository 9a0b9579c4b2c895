//! What arrives on a socket: its hello first, and then frames, straight out of the receive buffer.
//!
//! Nothing of what a stranger sends is kept beyond a handshake and the 96 bytes of a hello; a frame that is not
//! complete is kept by the connection's splitter, which for a client grows with what arrived and not with what was
//! announced.

use super::connection::{Greeting, Phase};
use super::network::{Network, Surroundings};
use super::notice::Notice;
use super::silence;
use crate::runtime::driven::Core;
use crate::runtime::kernel::listener;
use crate::runtime::slots::Key;
use margay_tls::begins_handshake;
use margay_wire::client::{ResponseHead, write_refusal};
use margay_wire::code::AnyCode;
use margay_wire::splitter::{FrameError, Frames};
use margay_wire::{AnyFrame, AnyKind, HelloKind, Refusal};
use std::fmt::Display;
use std::io;

impl Network {
    pub(crate) fn take_bytes<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        around: &mut Surroundings<'_, C>,
    ) {
        let connection = self
            .connections
            .find(key)
            .expect("a socket under way is kept");
        match &connection.phase {
            _ if connection.tls.is_some() => self.take_records(key, bytes, around),
            Phase::Greeting(it) if it.is_blank() && begins_handshake(bytes) => {
                if self.securing.is_none() {
                    return self.turn_away(key, (HelloKind::Client, AnyCode::TlsOff), around);
                }
                self.begin_tls(key, None, around);
                self.take_records(key, bytes, around);
            }
            Phase::Greeting(_) => self.take_plain(key, bytes, around),
            Phase::Client
            | Phase::Peer(_)
            | Phase::HandingOver(_)
            | Phase::Dialing(_)
            | Phase::Leaving
            | Phase::Dead => self.take_frames(key, bytes, around),
        }
    }

    /// Takes bytes that had no TLS, or have none any more. Their connection may have ended.
    pub(crate) fn take_plain<C: Core>(
        &mut self,
        key: Key,
        mut bytes: &[u8],
        around: &mut Surroundings<'_, C>,
    ) {
        if let Some(connection) = self.connections.find_mut(key)
            && let Phase::Greeting(greeting) = &mut connection.phase
            && let Some(hello) = greeting.take(&mut bytes)
        {
            let dialed = greeting.dialed;
            self.take_hello(key, dialed, &hello, around);
        }
        if !bytes.is_empty() && self.connections.find(key).is_some() {
            self.take_frames(key, bytes, around);
        }
    }

    pub(crate) fn take_frames<C: Core>(
        &mut self,
        key: Key,
        bytes: &[u8],
        around: &mut Surroundings<'_, C>,
    ) {
        let id = self.connection_id(key);
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        let broken = match connection.phase {
            Phase::Client => {
                let kept = connection.splitter.partial_bytes();
                let frames = connection.splitter.split_any(bytes);
                let broken = frames_to(frames, |frame| around.core.on_client_frame(id, frame));
                self.on_piece(key, kept + bytes.len(), kept, around);
                broken
            }
            Phase::Peer(peer) => {
                connection.splitter.trust();
                let frames = connection.splitter.split_any(bytes);
                let broken = frames_to(frames, |frame| around.core.on_peer_frame(peer, frame));
                if around.core.take_damaged_append() {
                    return self.refuse_frames(key, &"checksum mismatch in a record", around);
                }
                broken
            }
            Phase::HandingOver(ref mut handover) => {
                handover.take(bytes);
                None
            }
            Phase::Leaving if connection.is_introduced => {
                let is_caller = connection.remote.is_some();
                frames_to(
                    connection.splitter.split_any(bytes),
                    |frame| match is_caller {
                        true => around.core.on_introduction_of_caller(frame),
                        false => around.core.on_introduction(frame),
                    },
                )
            }
            Phase::Greeting(_) | Phase::Dialing(_) | Phase::Leaving | Phase::Dead => None,
        };
        if let Some(error) = broken {
            self.refuse_frames(key, &error, around);
        }
    }

    /// A stream that lost its frames has no meaning any more: a client is told, a peer dials again.
    fn refuse_frames<C: Core>(
        &mut self,
        key: Key,
        error: &dyn Display,
        around: &mut Surroundings<'_, C>,
    ) {
        self.broken_frames += 1;
        let text = format!("{}: {error}", self.remote(key));
        self.notices
            .tell(Notice::BrokenFrames, around.now_ns, &text);
        let is_client = matches!(
            self.connections
                .find(key)
                .map(|connection| &connection.phase),
            Some(Phase::Client)
        );
        if !is_client {
            self.end(key, around);
            return;
        }
        let mut refusal = Vec::new();
        write_refusal(
            &mut refusal,
            0,
            ResponseHead::default(),
            &Refusal::BadRequest,
        );
        self.announce_end(key, around);
        let mut outgoing = self.outgoing.borrow_mut();
        outgoing.append(key, &refusal);
        outgoing.close_after(key);
    }

    pub(crate) fn set_phase(&mut self, key: Key, phase: Phase) {
        self.connections
            .find_mut(key)
            .expect("the socket is open")
            .phase = phase;
    }

    /// The other side, for log lines: a peer by its address in the cluster, a client by its socket address.
    pub(crate) fn remote(&self, key: Key) -> String {
        let Some(connection) = self.connections.find(key) else {
            return "gone".to_owned();
        };
        if let Phase::Peer(peer)
        | Phase::Dialing(peer)
        | Phase::Greeting(Greeting {
            dialed: Some(peer), ..
        }) = connection.phase
            && let Some(wanted) = self.links.address_of(peer)
        {
            return format!("peer {}", wanted.address);
        }
        let remote = connection.remote;
        remote.map_or_else(|| "gone".to_owned(), |address| address.to_string())
    }

    /// Tells that the other side of a connection vanished, or takes nothing, if the kernel gave it up for that. The
    /// kernel says so only once, to the send or to the receive.
    pub(crate) fn tell_vanished(&mut self, key: Key, error: &io::Error, now_ns: u64) {
        if !listener::is_vanished(error) {
            return;
        }
        let text = format!("{}: {error}", self.remote(key));
        let Some(connection) = self.connections.find(key) else {
            return;
        };
        let is_there = silence::is_there(&connection.socket);
        match connection.phase {
            Phase::Peer(_) if is_there => {
                self.notices
                    .announce(Notice::PeerDoesNotRead, now_ns, &text);
            }
            Phase::Peer(_) => self.notices.announce(Notice::Vanished, now_ns, &text),
            Phase::Client if is_there => {
                self.notices.tell(Notice::ClientDoesNotRead, now_ns, &text);
            }
            Phase::Client => {
                self.notices.tell(Notice::Vanished, now_ns, &text);
            }
            Phase::Dialing(_)
            | Phase::Greeting(_)
            | Phase::HandingOver(_)
            | Phase::Leaving
            | Phase::Dead => {}
        }
    }
}

/// Hands frames on until they end or break.
fn frames_to<'a>(
    frames: Frames<'a, AnyKind>,
    mut taker: impl FnMut(AnyFrame<'a>),
) -> Option<FrameError> {
    for frame in frames {
        match frame {
            Ok(frame) => taker(frame),
            Err(error) => return Some(error),
        }
    }
    None
}
