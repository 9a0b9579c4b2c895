//! What arrives on a socket: its hello first, and then frames, straight out of the receive buffer.
//!
//! Nothing of what a stranger sends is kept beyond a handshake and the 96 bytes of a hello; a frame that is not
//! complete is kept by the connection's splitter, which for a client grows with what arrived and not with what was
//! announced.

use super::connection::{Greeting, Phase};
use super::handshake::{self, Arrival};
use super::network::{Network, Surroundings};
use super::notice::Notice;
use super::silence;
use crate::runtime::driven::{Core, PeerHello};
use crate::runtime::kernel::listener;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_tls::begins_handshake;
use margay_wire::client::{ResponseHead, write_refusal};
use margay_wire::code::AnyCode;
use margay_wire::hello::HELLO_BYTES;
use margay_wire::splitter::{FrameError, Frames};
use margay_wire::{AnyFrame, AnyKind, Code, Hello, HelloKind, Refusal, WireError};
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
                frames_to(frames, |frame| around.core.on_peer_frame(peer, frame))
            }
            Phase::HandingOver(ref mut handover) => {
                handover.take(bytes);
                None
            }
            Phase::Leaving if connection.is_introduced => {
                let frames = connection.splitter.split_any(bytes);
                frames_to(frames, |frame| around.core.on_introduction(frame))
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
        error: &FrameError,
        around: &mut Surroundings<'_, C>,
    ) {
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

    fn take_hello<C: Core>(
        &mut self,
        key: Key,
        dialed: Option<PeerId>,
        bytes: &[u8; HELLO_BYTES],
        around: &mut Surroundings<'_, C>,
    ) {
        match (Hello::decode(bytes), dialed) {
            (Ok(hello), None) => self.greet(key, &hello, around),
            (Ok(hello), Some(peer)) => match Hello::exact_refusal(bytes) {
                Some(code @ (AnyCode::TlsRequired | AnyCode::NotANode | AnyCode::WrongHost)) => {
                    let cause = format_args!("it refuses this node: {}", code.text());
                    self.tell_tls(&self.remote(key), &cause, around.now_ns);
                    let cluster = around.core.identity().cluster;
                    match hello.is_introduced(cluster, Code::OtherNode) {
                        true => self.introduce(key, around),
                        false => self.end(key, around),
                    }
                }
                Some(_) | None => self.take_answer(key, peer, &hello, around),
            },
            (Err(WireError::OtherVersion { .. }), None)
                if let Err(code) = self.check_kind(key, HelloKind::Client) =>
            {
                self.turn_away(key, (HelloKind::Client, code), around);
            }
            (Err(error @ WireError::OtherVersion { .. }), None) => {
                let from = self.remote(key);
                self.notices
                    .tell_calmly(Notice::HelloRefused, around.now_ns, &from, &error);
                let answer = handshake::unread_answer(&around.core.identity());
                self.send_away(key, &answer.encode());
            }
            (Err(error), _) => {
                let from = self.remote(key);
                self.notices
                    .tell_calmly(Notice::NotOurs, around.now_ns, &from, &error);
                self.end(key, around);
            }
        }
    }

    /// Checks the hello of a new connection, and answers it.
    pub(crate) fn greet<C: Core>(
        &mut self,
        key: Key,
        hello: &Hello,
        around: &mut Surroundings<'_, C>,
    ) {
        if let Err(code) = self.check_kind(key, hello.kind) {
            return self.turn_away(key, (hello.kind, code), around);
        }
        let me = around.core.identity();
        if let Some(to) = handshake::other_shard(hello, &me) {
            self.begin_handover(key, to, hello);
            return;
        }
        let judged = handshake::judge_arrival(hello, &me, &self.links.wanted());
        let judged = match judged {
            Ok(Arrival::Client) if !self.has_place_for(hello.kind) => Err(Code::TooManyConnections),
            judged => judged,
        };
        let answer = hello.answer(handshake::own_hello(&me, hello.kind), judged.err());
        match judged {
            Ok(Arrival::Client) => {
                self.outgoing.borrow_mut().append(key, &answer.encode());
                self.become_client(key, hello, around);
            }
            Ok(Arrival::Peer(peer, _)) if self.is_of_other_host(key, peer) => {
                self.tell_unwelcome(key, AnyCode::WrongHost, around.now_ns);
                let answer = answer.encode_with(Some(AnyCode::WrongHost));
                // The node may have moved, which its table of nodes would tell.
                self.refuse_hello(
                    key,
                    &answer,
                    hello.is_introduced(me.cluster, Code::OtherNode),
                    around,
                );
            }
            Ok(Arrival::Peer(peer, said)) => {
                self.outgoing.borrow_mut().append(key, &answer.encode());
                self.become_peer(key, peer, said, around);
            }
            Err(code) => {
                let reason = handshake::describe(code, hello, &me);
                let from = self.remote(key);
                // The others tell it of its cluster next, or say themselves that it does not belong to theirs.
                let is_blank = me.cluster.is_zero() && hello.kind == HelloKind::Peer;
                // A shard that has just started learns its peers from the first one.
                let is_early = code == Code::UnknownPeer && self.links.wanted().is_empty();
                if !is_blank && !is_early {
                    self.notices
                        .tell_calmly(Notice::HelloRefused, around.now_ns, &from, &reason);
                }
                self.refuse_hello(
                    key,
                    &answer.encode(),
                    hello.is_introduced(me.cluster, code),
                    around,
                );
            }
        }
    }

    fn become_client<C: Core>(
        &mut self,
        key: Key,
        hello: &Hello,
        around: &mut Surroundings<'_, C>,
    ) {
        let id = self.connection_id(key);
        self.clients += 1;
        self.set_phase(key, Phase::Client);
        self.count_if_plain(key, hello.kind);
        around.core.on_client_open(id, hello);
        around.core.on_client_origin(id, self.remote(key));
        if let Some(principal) = self.principal(key) {
            around.core.on_client_principal(id, principal);
        }
    }

    fn refuse_hello<C: Core>(
        &mut self,
        key: Key,
        answer: &[u8],
        is_introduced: bool,
        around: &mut Surroundings<'_, C>,
    ) {
        if !is_introduced {
            return self.send_away(key, answer);
        }
        self.outgoing.borrow_mut().append(key, answer);
        self.introduce(key, around);
    }

    /// Ends a connection to a node of this cluster that is no peer, once both have sent their tables of nodes.
    fn introduce<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        self.announce_end(key, around);
        if let Some(connection) = self.connections.find_mut(key) {
            connection.is_introduced = true;
        }
        let mut outgoing = self.outgoing.borrow_mut();
        let table = around.core.introduction();
        if !table.is_empty() {
            outgoing.append(key, &table);
        }
        outgoing.close_after(key);
    }

    /// Ends a connection that was refused, once the answer has left.
    pub(crate) fn send_away(&mut self, key: Key, answer: &[u8]) {
        self.set_phase(key, Phase::Leaving);
        let mut outgoing = self.outgoing.borrow_mut();
        outgoing.append(key, answer);
        outgoing.close_after(key);
    }

    /// Takes the answer of a peer that we dialed.
    fn take_answer<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        hello: &Hello,
        around: &mut Surroundings<'_, C>,
    ) {
        let me = around.core.identity();
        let is_mistake = self.settle_guess(key, peer, hello.protocol_max);
        let Some(wanted) = self.links.address_of(peer) else {
            self.end(key, around);
            return;
        };
        match handshake::judge_answer(hello, &me, wanted) {
            Ok(_) if is_mistake => self.end(key, around),
            Ok(said) => self.become_peer(key, peer, said, around),
            Err(code) => {
                let reason = handshake::describe(code, hello, &me);
                let text = format!("{}: {reason}", wanted.address);
                let may_be_starting = hello.cluster.is_zero() || code == Code::UnknownPeer;
                if !may_be_starting || self.links.keeps_failing(peer) {
                    self.notices.tell_unless_said(
                        Notice::HelloRefused,
                        around.now_ns,
                        text.clone(),
                        &text,
                    );
                }
                if hello.is_introduced(me.cluster, code) {
                    self.introduce(key, around);
                } else {
                    self.end(key, around);
                }
            }
        }
    }

    fn become_peer<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        said: PeerHello,
        around: &mut Surroundings<'_, C>,
    ) {
        self.set_phase(key, Phase::Peer(peer));
        self.count_if_plain(key, HelloKind::Peer);
        if let Some(address) = self.links.missed(peer) {
            tracing::info!("peer reached again: {address}");
        }
        if let Some(older) = self.links.on_up(peer, key) {
            self.end(older.0, around);
        }
        self.outgoing.borrow_mut().bind_peer(peer, key);
        around.core.on_peer_up(peer, said);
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
