//! Handles the exchange of hellos, after which a connection belongs to a client or a peer, or is refused.
//!
//! * A *shard* is one of a node's event loop threads. `context.core` is this shard's logic.
//! * A *peer* is a shard of another node.
//! * The *hello* is the first message that each side sends. It names the sender's cluster and protocol versions. A
//!   node's hello also identifies its data directory (its `incarnation`) and the current run of its process (its
//!   `boot_id`). The answering hello may carry a refusal code.
//! * A hello's `Counts` say how often its node has moved to a new address, and how many forced recoveries from a lost
//!   quorum it knows of.
//! * The *table of nodes* is the cluster's list of members and addresses.
//! * A *probe* is a connection that checks which process answers at an address. A probe of a node that was excluded
//!   from the cluster may also send that node the table of nodes, which makes it exit.
//!
//! Two nodes of the same cluster may refuse each other because one has an outdated table. They may then exchange their
//! tables before the connection closes, which is called an *introduction*. Despite its name, `Hello::is_introduced`
//! returns whether a given refusal calls for an introduction.

use super::connection::Phase;
use super::hello_validation::{self, RemoteKind};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::probes::is_probe;
use crate::runtime::core_trait::{Core, PeerHello};
use crate::runtime::service_state;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_wire::hello::Counts;
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Code, Hello, HelloKind, WireError};

impl Network {
    /// Handles the other side's hello once all its bytes have arrived. `dialed` is the peer that this shard has dialed,
    /// or `None` if it has accepted the connection.
    pub(super) fn on_hello<C: Core>(
        &mut self,
        key: Key,
        dialed: Option<PeerId>,
        bytes: &[u8; HELLO_BYTES],
        context: &mut CoreContext<'_, C>,
    ) {
        let (hello, counts) = (Hello::decode(bytes), Hello::counts(bytes));
        match (hello, dialed) {
            (Ok(hello), None) => self.answer_hello(key, &hello, counts, context),
            (Ok(hello), Some(peer)) if is_probe(peer) => match self.links.address_of(peer) {
                Some(probed) => self.on_probe_answered(key, probed.clone(), &hello, context),
                None => self.close(key, context),
            },
            (Ok(hello), Some(peer)) => {
                self.on_hello_of_dialed_peer(key, peer, &hello, counts, context);
            }
            (Err(WireError::OtherVersion { .. }), None)
                if let Err(code) = self.check_credentials(key, HelloKind::Client) =>
            {
                self.refuse_anonymously(key, (HelloKind::Client, code), context);
            }
            (Err(error @ WireError::OtherVersion { .. }), None) => {
                let from = self.remote_label(key);
                self.notices
                    .log_per_host(NoticeKind::HelloRefused, context.now_ns, &from, &error);
                let answer = hello_validation::version_refusal(&context.core.identity());
                self.send_and_close(key, &answer.encode());
            }
            (Err(error @ WireError::BadChecksum { .. }), _) => {
                self.broken_frames += 1;
                let text = format!("{}: {error}", self.remote_label(key));
                self.notices
                    .log(NoticeKind::BrokenFrames, context.now_ns, &text);
                self.close(key, context);
            }
            (Err(error), _) => {
                let from = self.remote_label(key);
                self.notices.log_per_host(
                    NoticeKind::ForeignProtocol,
                    context.now_ns,
                    &from,
                    &error,
                );
                self.close(key, context);
            }
        }
    }

    /// Handles the answering hello of a peer that this shard has dialed. Refusals because of TLS, a moved node or a
    /// duplicate process are handled here. All other answers go to `establish_or_close`.
    fn on_hello_of_dialed_peer<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        hello: &Hello,
        counts: Counts,
        context: &mut CoreContext<'_, C>,
    ) {
        match hello.refusal {
            Some(code @ (Code::TlsRequired | Code::NotANode | Code::WrongHost)) => {
                let cause = format_args!("it refuses this node: {}", code.text());
                self.log_tls_refusal(&self.remote_label(key), &cause, context.now_ns);
                let cluster = context.core.identity().cluster;
                match hello.is_introduced(cluster, Code::OtherNode) {
                    true => self.introduce_and_close(key, context),
                    false => self.close(key, context),
                }
            }
            // The peer says that this node has been moved elsewhere. Its refusal repeats the `counts` that this node
            // sent. If this node has counted another move since then, the refusal is outdated.
            Some(Code::MovedAway) if counts.moves < context.core.node_locations().counts.moves => {
                self.close(key, context)
            }
            Some(Code::MovedAway) => {
                let refuser = self.remote_label(key);
                let explanation = "`node move` has put a copy of this data directory in its place";
                context
                    .core
                    .on_duplicate_node(&format!("{refuser} says that {explanation}"));
                self.close(key, context);
            }
            Some(code @ Code::TwinConnected) => {
                // The peer is already connected to another process with this node's identity (a *twin*). After a
                // restart, that may be this node's previous process, whose connection soon falls silent. So log the
                // refusal only if it persists. `on_refused` records the refusal, and returns whether it has persisted.
                if self.links.on_refused(peer, context.now_ns) {
                    let refuser = self.remote_label(key);
                    self.notices.log_per_host(
                        NoticeKind::HelloRefused,
                        context.now_ns,
                        &refuser,
                        &code.text(),
                    );
                }
                self.close(key, context);
            }
            Some(_) | None => self.establish_or_close(key, peer, hello, counts, context),
        }
    }

    /// Validates and answers the hello of an accepted connection. If the hello asks for another shard, hands the
    /// connection over to that shard instead.
    pub(crate) fn answer_hello<C: Core>(
        &mut self,
        key: Key,
        hello: &Hello,
        counts: Counts,
        context: &mut CoreContext<'_, C>,
    ) {
        if let Err(code) = self.check_credentials(key, hello.kind) {
            return self.refuse_anonymously(key, (hello.kind, code), context);
        }
        let me = context.core.identity();
        if me.cluster.is_zero() && hello.kind == HelloKind::Peer && !hello.cluster.is_zero() {
            service_state::note_member_contact(hello.cluster);
        }
        if let Some(to) = hello_validation::handover_target(hello, &me) {
            self.begin_handover(key, to, hello, counts);
            return;
        }
        if hello_validation::is_probe_hello(hello, &me) {
            return self.answer_probe(key, hello, context);
        }
        let verdict = hello_validation::validate_inbound(hello, &me, &self.links.wanted());
        let verdict = match verdict {
            Ok(RemoteKind::Client) if !self.has_slot_for(hello.kind) => {
                Err(Code::TooManyConnections)
            }
            verdict => verdict,
        };
        let answer = hello.answer(hello_validation::own_hello(&me, hello.kind), verdict.err());
        match verdict {
            Ok(RemoteKind::Client) => {
                self.outgoing.borrow_mut().append(key, &answer.encode());
                self.become_client(key, hello, context);
            }
            Ok(RemoteKind::Peer(peer, _)) if self.has_certificate_of_other_host(key, peer) => {
                self.log_credentials_refusal(key, Code::WrongHost, context.now_ns);
                let refusal = Some(Code::WrongHost);
                let answer = Hello { refusal, ..answer }.encode();
                // The certificate may be right, and this node's address for the peer outdated, so an introduction may
                // help. `is_introduced` accepts only certain refusal codes, so pass `OtherNode` as a stand-in for
                // `WrongHost`.
                self.refuse_hello(
                    key,
                    &answer,
                    hello.is_introduced(me.cluster, Code::OtherNode),
                    context,
                );
            }
            Ok(RemoteKind::Peer(peer, peer_hello)) => {
                let refusal = context
                    .core
                    .admit_peer(peer, peer_hello.boot_id, counts)
                    .err();
                if refusal.is_some() {
                    // Repeat the sender's own `counts` in the refusal. If the sender has moved again in the meantime,
                    // it can then see that the refusal is outdated.
                    return self
                        .send_and_close(key, &Hello { refusal, ..answer }.encode_counted(counts));
                }
                let answer = answer.encode_counted(context.core.node_locations().counts);
                self.outgoing.borrow_mut().append(key, &answer);
                self.become_peer(key, peer, peer_hello, context);
            }
            Err(code) => {
                self.log_refused_hello(key, hello, code, context);
                self.refuse_hello(
                    key,
                    &answer.encode(),
                    hello.is_introduced(me.cluster, code),
                    context,
                );
            }
        }
    }

    /// Logs that this shard refuses a hello, unless such a refusal is expected while a cluster forms or a node starts.
    fn log_refused_hello<C: Core>(
        &mut self,
        key: Key,
        hello: &Hello,
        code: Code,
        context: &CoreContext<'_, C>,
    ) {
        let me = context.core.identity();
        let reason = hello_validation::describe_refusal(code, hello, &me);
        let from = self.remote_label(key);
        // A node without a cluster is expected to refuse peers. Those peers will either add the node to their cluster,
        // or log the refusal themselves.
        let has_no_cluster = me.cluster.is_zero() && hello.kind == HelloKind::Peer;
        // A shard that has just started knows no peers, until the node's first shard has sent it the list.
        let knows_no_peers_yet = code == Code::UnknownPeer && self.links.wanted().is_empty();
        if !has_no_cluster && !knows_no_peers_yet {
            self.notices
                .log_per_host(NoticeKind::HelloRefused, context.now_ns, &from, &reason);
        }
    }

    /// Answers a probe with the identity of this process, and closes the connection.
    ///
    /// A node probes its own address, so most probes come from this process itself. A probe is logged if it comes from
    /// another process that runs on a copy of this node's data directory.
    fn answer_probe<C: Core>(&mut self, key: Key, hello: &Hello, context: &mut CoreContext<'_, C>) {
        let me = context.core.identity();
        if hello.sender == me.incarnation && hello.boot_id != me.boot_id {
            let (from, reason) = (
                self.remote_label(key),
                "it has a copy of the data directory of this node",
            );
            self.notices
                .log_per_host(NoticeKind::HelloRefused, context.now_ns, &from, &reason);
        }
        let answer = hello.answer(
            hello_validation::own_hello(&me, hello.kind),
            Some(Code::UnknownPeer),
        );
        self.send_and_close(key, &answer.encode());
    }

    /// Enables checksums on outgoing frames after the hellos. A TLS connection needs
    /// none, because TLS has its own integrity check.
    fn enable_checksums(&self, key: Key) {
        let connection = self.connections.find(key);
        if connection.is_some_and(|it| it.tls.is_none()) {
            self.outgoing.borrow_mut().begin_checksums(key);
        }
    }

    /// Establishes the connection as a client's or an operator's, and announces it to the shard.
    fn become_client<C: Core>(
        &mut self,
        key: Key,
        hello: &Hello,
        context: &mut CoreContext<'_, C>,
    ) {
        let id = self.connection_id(key);
        self.clients += 1;
        self.set_phase(key, Phase::Client);
        self.enable_checksums(key);
        self.count_if_plaintext(key, hello.kind);
        context.core.on_client_open(id, hello);
        context.core.on_client_origin(id, self.remote_label(key));
        if let Some(principal) = self.principal(key) {
            context.core.on_client_principal(id, principal);
        }
    }

    /// Sends the refusal `answer`, and closes the connection. `is_introduced` says whether to exchange the tables of
    /// nodes before the close.
    fn refuse_hello<C: Core>(
        &mut self,
        key: Key,
        answer: &[u8],
        is_introduced: bool,
        context: &mut CoreContext<'_, C>,
    ) {
        if !is_introduced {
            return self.send_and_close(key, answer);
        }
        self.outgoing.borrow_mut().append(key, answer);
        self.introduce_and_close(key, context);
    }

    /// Sends this node's table of nodes, if there is one to send, and closes the connection gracefully. While the
    /// connection is closing, it still accepts the other node's table.
    pub(super) fn introduce_and_close<C: Core>(
        &mut self,
        key: Key,
        context: &mut CoreContext<'_, C>,
    ) {
        self.notify_closed(key, context);
        self.enable_checksums(key);
        if let Some(connection) = self.connections.find_mut(key) {
            connection.accepts_introduction = true;
        }
        let mut outgoing = self.outgoing.borrow_mut();
        let table = context.core.introduction();
        if !table.is_empty() {
            outgoing.append(key, &table);
        }
        outgoing.close_when_sent(key);
    }

    /// Sends `answer`, which refuses the connection, and closes the connection once the answer has been sent.
    pub(crate) fn send_and_close(&mut self, key: Key, answer: &[u8]) {
        self.set_phase(key, Phase::Closing);
        let mut outgoing = self.outgoing.borrow_mut();
        outgoing.append(key, answer);
        outgoing.close_when_sent(key);
    }

    /// Validates the answering hello of a peer that this shard has dialed, and either establishes or closes the
    /// connection.
    fn establish_or_close<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        hello: &Hello,
        counts: Counts,
        context: &mut CoreContext<'_, C>,
    ) {
        let me = context.core.identity();
        let Some(wanted) = self.links.address_of(peer) else {
            self.close(key, context);
            return;
        };
        match hello_validation::validate_answer(hello, &me, wanted) {
            Ok(peer_hello) => match context.core.admit_peer(peer, peer_hello.boot_id, counts) {
                Ok(()) => self.become_peer(key, peer, peer_hello, context),
                Err(_) => self.close(key, context),
            },
            Err(code) => {
                let reason = hello_validation::describe_refusal(code, hello, &me);
                let text = format!("{}: {reason}", wanted.address);
                let may_be_starting = hello.cluster.is_zero() || code == Code::UnknownPeer;
                // A peer that is still starting is expected to refuse. Log such refusals only if `on_refused` reports
                // that they persist.
                if !may_be_starting || self.links.on_refused(peer, context.now_ns) {
                    self.notices.log_unless_repeated(
                        NoticeKind::HelloRefused,
                        context.now_ns,
                        text.clone(),
                        &text,
                    );
                }
                if hello.is_introduced(me.cluster, code) {
                    self.introduce_and_close(key, context);
                } else {
                    self.close(key, context);
                }
            }
        }
    }

    /// Establishes the connection as the one to `peer`, and announces it to the shard. Closes an older connection to
    /// the same peer.
    fn become_peer<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        peer_hello: PeerHello,
        context: &mut CoreContext<'_, C>,
    ) {
        self.set_phase(key, Phase::Peer(peer));
        self.enable_checksums(key);
        self.count_if_plaintext(key, HelloKind::Peer);
        if let Some(address) = self.links.logged_outage_address(peer) {
            tracing::info!("peer reached again: {address}");
        }
        if let Some(older) = self.links.on_up(peer, key) {
            self.close(older.0, context);
        }
        self.outgoing.borrow_mut().bind_peer(peer, key);
        context.core.on_peer_up(peer, peer_hello);
    }
}
