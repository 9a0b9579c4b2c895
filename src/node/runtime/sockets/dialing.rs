//! Opens connections from this shard (an event loop thread) to its peers, which are shards of other nodes.
//!
//! Dialing resolves the host name, connects, and sends the *hello*, the first message, which identifies this shard.
//! `Network::links` decides which peers are due to be dialed. A *probe* is dialed in the same way as a peer. It is a
//! short connection that checks which process answers at an address.
//!
//! While a peer stays unreachable, each distinct reason is logged only once, and not at every attempt.

use super::connection::{PartialHello, Phase};
use super::hello_validation;
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::peer_link::{DueDial, LookupUse};
use super::socket_budget::SocketPermit;
use crate::runtime::cold::blocking_threads::{Job, JobAnswer};
use crate::runtime::cold::io::ColdIo;
use crate::runtime::core_trait::{Core, Identity};
use crate::runtime::kernel::listener;
use crate::runtime::kernel::operation::{Operation, Purpose};
use crate::runtime::kernel::ring::Ring;
use crate::runtime::slots::Key;
use margay_engine::shard::{PeerAddress, PeerId};
use margay_types::ShardId;
use margay_wire::HelloKind;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;

impl Network {
    /// Dials the peers whose next attempt is due, starts name lookups, and handles the lookups that have completed.
    pub(crate) fn dial_due(
        &mut self,
        ring: &mut Ring,
        io: &Rc<ColdIo>,
        me: &Identity,
        now_ns: u64,
    ) {
        // A zero cluster id means that this node has not joined a cluster. It has no node id yet, so peers would refuse
        // it.
        let due = if me.cluster.is_zero() {
            Vec::new()
        } else if self.probes.can_dial_peers(now_ns) {
            self.links.take_due(me.node, now_ns)
        } else {
            self.links.take_due_probes(now_ns)
        };
        for DueDial {
            wanted: target,
            address: known_address,
            needs_lookup,
        } in due
        {
            if let Some(address) = known_address {
                self.try_dial(ring, target.peer, address, now_ns);
            }
            if needs_lookup {
                self.look_up(io, target);
            }
        }
        for target in self.links.take_unresolved() {
            self.look_up(io, target);
        }
        loop {
            let next = self.resolved.borrow_mut().pop_front();
            let Some((target, lookup_result)) = next else {
                break;
            };
            self.on_looked_up(ring, &target, lookup_result, now_ns);
        }
    }

    /// Resolves the peer's address, in the background if it is a host name. The result is queued in `resolved`.
    fn look_up(&self, io: &Rc<ColdIo>, target: PeerAddress) {
        if let Ok(address) = target.address.parse() {
            self.resolved.borrow_mut().push_back((target, Ok(address)));
            return;
        }
        let (io, resolved) = (Rc::clone(io), Rc::clone(&self.resolved));
        io.clone().spawn(Box::pin(async move {
            let lookup_result = match io.run_job(Job::Resolve(target.address.clone())).await {
                Ok(JobAnswer::Resolved(lookup_result)) => lookup_result,
                Ok(other) => unreachable!("a name was asked for, {other:?} came"),
                Err(error) => Err(error),
            };
            resolved.borrow_mut().push_back((target, lookup_result));
        }));
    }

    /// Handles the result of a name lookup. Dials the peer if an attempt was waiting for the address, and logs a failed
    /// lookup unless it is no longer needed.
    fn on_looked_up(
        &mut self,
        ring: &mut Ring,
        target: &PeerAddress,
        lookup_result: io::Result<SocketAddr>,
        now_ns: u64,
    ) {
        let lookup_use = self
            .links
            .on_looked_up(target, lookup_result.as_ref().ok().copied());
        match (lookup_use, lookup_result) {
            (LookupUse::Unneeded, _) | (LookupUse::ForLater, Ok(_)) => {}
            (LookupUse::Awaited, Ok(address)) => self.try_dial(ring, target.peer, address, now_ns),
            (LookupUse::ForLater, Err(error)) => self.log_unresolved(target, &error, now_ns),
            (LookupUse::Awaited, Err(error)) => {
                self.log_unresolved(target, &error, now_ns);
                self.links.on_failed(target.peer, now_ns);
                self.probes.on_dial_ended(target.peer);
            }
        }
    }

    fn log_unresolved(&mut self, target: &PeerAddress, error: &io::Error, now_ns: u64) {
        let consequence = match self.links.last_address(target.peer) {
            Some(last_address) => format!("using its last address, {last_address}"),
            None => "it cannot be reached until the name resolves".to_owned(),
        };
        let text = format!("{}: {error}; {consequence}", target.address);
        self.log_once(NoticeKind::NameUnresolved, target.peer, text, now_ns);
    }

    /// Creates a socket and calls `dial`. If no socket can be created, records a failed attempt.
    fn try_dial(&mut self, ring: &mut Ring, peer: PeerId, address: SocketAddr, now_ns: u64) {
        let permit = self.budget.permit_dialed();
        let permit = permit.ok_or_else(|| {
            io::Error::other("this node has no socket left: raise its limit of open files")
        });
        match permit.and_then(|permit| Ok((listener::outgoing_socket(address)?, permit))) {
            Ok((socket, permit)) => self.dial(ring, peer, (socket, permit, address), now_ns),
            Err(error) => {
                self.log_unreachable(peer, &error, now_ns);
                self.links.on_failed(peer, now_ns);
                self.probes.on_dial_ended(peer);
            }
        }
    }

    /// Registers `socket` as a connection to `peer`, and starts the connect operation.
    fn dial(
        &mut self,
        ring: &mut Ring,
        peer: PeerId,
        (socket, permit, address): (OwnedFd, SocketPermit, SocketAddr),
        now_ns: u64,
    ) {
        let key = self.add_connection(socket, permit, Phase::Dialing(peer), now_ns);
        self.links.on_dialing(peer, key, address);
        let connection = self.connections.find_mut(key).expect("opened above");
        connection.is_sending_or_connecting = true;
        connection.tls = self.tls_context.as_mut().and_then(|it| it.begin_dial(peer));
        let socket = Rc::clone(&connection.socket);
        ring.start(
            Purpose::Connect(key),
            Operation::Connect { socket, address },
        );
    }

    /// Logs why a peer is unreachable, subject to the limits of `log_once`.
    pub(crate) fn log_unreachable(&mut self, peer: PeerId, error: &io::Error, now_ns: u64) {
        let address = self.links.address_of(peer).map(|target| &target.address);
        let text = format!("{}: {error}", address.map_or("", String::as_str));
        self.log_once(NoticeKind::PeerUnreachable, peer, text, now_ns);
    }

    /// Logs `text`, which says why `peer` is unreachable. Nothing is logged in these cases:
    ///
    /// * The same text, or `LOGGED_REASONS_MAX` other texts, were already logged during this outage.
    /// * The rate limit for `notice` applies.
    /// * `peer` stands for a probe.
    fn log_once(&mut self, notice: NoticeKind, peer: PeerId, text: String, now_ns: u64) {
        if self.links.should_log_reason(peer, &text) && self.notices.log(notice, now_ns, &text) {
            self.links.on_reason_logged(peer, text);
        }
    }

    /// Sends the hello on a connection that this node has dialed. Closes the connection instead if the peer is no
    /// longer in `links`, or if its credentials are not acceptable for a node.
    pub(crate) fn send_hello<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        context: &mut CoreContext<'_, C>,
    ) {
        match (
            self.check_credentials(key, HelloKind::Peer),
            self.links.address_of(peer),
        ) {
            (Ok(()), Some(target)) => {
                let mut hello = hello_validation::dialing_hello(&context.core.identity(), target);
                // This probe goes to a node that an operator has excluded from the cluster. The probe will send it the
                // cluster's table of members, which only its first shard accepts.
                if self.probes.should_send_table(target) {
                    hello.to_shard = ShardId::FIRST;
                }
                let hello = hello.encode_counted(context.core.node_locations().counts);
                self.outgoing.borrow_mut().append(key, &hello);
            }
            (Ok(()), None) => self.close(key, context),
            (Err(code), _) => {
                self.log_credentials_refusal(key, code, context.now_ns);
                self.close(key, context);
            }
        }
    }

    /// Handles the completion of a connect operation. On success, starts the TLS handshake or sends the hello.
    pub(crate) fn on_connected<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        result: io::Result<u32>,
        context: &mut CoreContext<'_, C>,
    ) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        connection.is_sending_or_connecting = false;
        let Phase::Dialing(peer) = connection.phase else {
            self.free_if_closed(key);
            return;
        };
        let target = self.links.address_of(peer).cloned();
        match (result, target) {
            (Ok(_), Some(target)) => {
                connection.phase = Phase::AwaitingHello(PartialHello::new(Some(peer)));
                let has_tls = connection.tls.is_some();
                self.start_receive(ring, key);
                match has_tls {
                    true => self.begin_tls(key, Some(&target.address), context),
                    false => self.send_hello(key, peer, context),
                }
            }
            (Err(error), Some(_)) => {
                self.log_unreachable(peer, &error, context.now_ns);
                self.close(key, context);
            }
            (_, None) => self.close(key, context),
        }
    }
}
