//! The hellos of a connection: it becomes that of a client or a peer, or is refused.

use super::connection::Phase;
use super::handshake::{self, Arrival};
use super::network::{Network, Surroundings};
use super::notice::Notice;
use super::probes::is_probe;
use crate::runtime::driven::{Core, PeerHello};
use crate::runtime::service_state;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_types::Rules;
use margay_wire::code::AnyCode;
use margay_wire::hello::Counts;
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Checksums, Code, Hello, HelloKind, WireError};

impl Network {
    pub(super) fn take_hello<C: Core>(
        &mut self,
        key: Key,
        dialed: Option<PeerId>,
        bytes: &[u8; HELLO_BYTES],
        around: &mut Surroundings<'_, C>,
    ) {
        let (hello, counts) = (Hello::decode(bytes), Hello::counts(bytes));
        if let Ok(hello) = &hello {
            self.note_checksums(key, hello);
        }
        match (hello, dialed) {
            (Ok(hello), None) => self.greet(key, &hello, counts, around),
            (Ok(hello), Some(peer)) if is_probe(peer) => match self.links.address_of(peer) {
                Some(probed) => self.on_probed(key, probed.clone(), &hello, around),
                None => self.end(key, around),
            },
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
                Some(AnyCode::MovedAway) if counts.moves < around.core.places().counts.moves => {
                    self.end(key, around)
                }
                Some(AnyCode::MovedAway) => {
                    let by = self.remote(key);
                    let what = "`node move` has put a copy of this data directory in its place";
                    around.core.on_twin(&format!("{by} says that {what}"));
                    self.end(key, around);
                }
                Some(code @ AnyCode::TwinConnected) => {
                    // After a restart, the link to the earlier life falls silent before long.
                    if self.links.on_refused(peer, around.now_ns) {
                        let by = self.remote(key);
                        self.notices.tell_calmly(
                            Notice::HelloRefused,
                            around.now_ns,
                            &by,
                            &code.text(),
                        );
                    }
                    self.end(key, around);
                }
                Some(_) | None => self.take_answer(key, peer, &hello, counts, around),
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
            (Err(error @ WireError::BadChecksum { .. }), _) => {
                self.broken_frames += 1;
                let text = format!("{}: {error}", self.remote(key));
                self.notices
                    .tell(Notice::BrokenFrames, around.now_ns, &text);
                self.end(key, around);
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
        counts: Counts,
        around: &mut Surroundings<'_, C>,
    ) {
        if let Err(code) = self.check_kind(key, hello.kind) {
            return self.turn_away(key, (hello.kind, code), around);
        }
        let me = around.core.identity();
        if me.cluster.is_zero() && hello.kind == HelloKind::Peer && !hello.cluster.is_zero() {
            service_state::note_member_contact(hello.cluster);
        }
        if let Some(to) = handshake::other_shard(hello, &me) {
            self.begin_handover(key, to, hello, counts);
            return;
        }
        self.note_checksums(key, hello);
        if handshake::asks_who_answers(hello, &me) {
            return self.answer_probe(key, hello, around);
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
                let refusal = around.core.admit_peer(peer, said.life, counts).err();
                // An older node would take a code that it does not know for a refusal of its version.
                let refusal = refusal.map(|it| {
                    if said.newest < Rules::TRUST {
                        AnyCode::UnknownPeer
                    } else {
                        it
                    }
                });
                if refusal.is_some() {
                    // With the count that was refused: the sender may have a greater one by now.
                    return self.send_away(key, &answer.encode_counted(refusal, counts));
                }
                let answer = answer.encode_counted(None, around.core.places().counts);
                self.outgoing.borrow_mut().append(key, &answer);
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

    /// Tells a probe who answers here. Mostly it comes from this very process.
    fn answer_probe<C: Core>(&mut self, key: Key, hello: &Hello, around: &mut Surroundings<'_, C>) {
        let me = around.core.identity();
        if hello.sender == me.incarnation && hello.life != me.life {
            let (from, reason) = (
                self.remote(key),
                "it has a copy of the data directory of this node",
            );
            self.notices
                .tell_calmly(Notice::HelloRefused, around.now_ns, &from, &reason);
        }
        let answer = hello.answer(
            handshake::own_hello(&me, hello.kind),
            Some(Code::UnknownPeer),
        );
        self.send_away(key, &answer.encode());
    }

    fn note_checksums(&mut self, key: Key, hello: &Hello) {
        if let Some(connection) = self.connections.find_mut(key) {
            connection.knows_checksums = Checksums::are_known_by(hello);
        }
    }

    /// The hellos are over. TLS has checksums of its own.
    fn begin_frames(&self, key: Key) {
        let connection = self.connections.find(key);
        if connection.is_some_and(|it| it.knows_checksums && it.tls.is_none()) {
            self.outgoing.borrow_mut().begin_checksums(key);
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
        self.begin_frames(key);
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
    pub(super) fn introduce<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        self.announce_end(key, around);
        self.begin_frames(key);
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
        counts: Counts,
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
            Ok(said) => match around.core.admit_peer(peer, said.life, counts) {
                Ok(()) => self.become_peer(key, peer, said, around),
                Err(_) => self.end(key, around),
            },
            Err(code) => {
                let reason = handshake::describe(code, hello, &me);
                let text = format!("{}: {reason}", wanted.address);
                let may_be_starting = hello.cluster.is_zero() || code == Code::UnknownPeer;
                if !may_be_starting || self.links.on_refused(peer, around.now_ns) {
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
        self.begin_frames(key);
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
}
