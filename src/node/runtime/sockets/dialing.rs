//! Connecting to the peers that it is our turn to dial: look the name up, connect, say hello.
//!
//! Why a peer is not reached is told once for each reason while it is away, and not at every try.

use super::connection::{Greeting, Phase};
use super::handshake;
use super::network::{Network, Surroundings};
use super::notice::Notice;
use super::peer_link::{Due, LookedUp};
use crate::runtime::cold::helper::{Job, JobAnswer};
use crate::runtime::cold::io::Io;
use crate::runtime::driven::{Core, Identity};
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
    /// Dials the peers that are due, and those whose name was found meanwhile.
    pub(crate) fn dial_due(&mut self, ring: &mut Ring, io: &Rc<Io>, me: &Identity, now_ns: u64) {
        // A blank node has no number yet, so its peers would refuse it.
        let due = if me.cluster.is_zero() {
            Vec::new()
        } else if self.probes.lets_dial(now_ns) {
            self.links.take_due(me.node, now_ns)
        } else {
            self.links.take_due_probes(now_ns)
        };
        for Due {
            wanted,
            at,
            wants_name,
        } in due
        {
            if let Some(address) = at {
                self.try_dial(ring, wanted.peer, address, now_ns);
            }
            if wants_name {
                self.look_up(io, wanted);
            }
        }
        for wanted in self.links.take_unknown() {
            self.look_up(io, wanted);
        }
        loop {
            let next = self.resolved.borrow_mut().pop_front();
            let Some((wanted, found)) = next else { break };
            self.on_looked_up(ring, &wanted, found, now_ns);
        }
    }

    fn look_up(&self, io: &Rc<Io>, wanted: PeerAddress) {
        if let Ok(address) = wanted.address.parse() {
            self.resolved.borrow_mut().push_back((wanted, Ok(address)));
            return;
        }
        let (io, resolved) = (Rc::clone(io), Rc::clone(&self.resolved));
        io.clone().spawn(Box::pin(async move {
            let found = match io.ask(Job::Resolve(wanted.address.clone())).await {
                Ok(JobAnswer::Resolved(found)) => found,
                Ok(other) => unreachable!("a name was asked for, {other:?} came"),
                Err(error) => Err(error),
            };
            resolved.borrow_mut().push_back((wanted, found));
        }));
    }

    fn on_looked_up(
        &mut self,
        ring: &mut Ring,
        wanted: &PeerAddress,
        found: io::Result<SocketAddr>,
        now_ns: u64,
    ) {
        let looked_up = self
            .links
            .on_looked_up(wanted, found.as_ref().ok().copied());
        match (looked_up, found) {
            (LookedUp::ForNothing, _) | (LookedUp::ForLater, Ok(_)) => {}
            (LookedUp::Awaited, Ok(address)) => self.try_dial(ring, wanted.peer, address, now_ns),
            (LookedUp::ForLater, Err(error)) => self.tell_unresolved(wanted, &error, now_ns),
            (LookedUp::Awaited, Err(error)) => {
                self.tell_unresolved(wanted, &error, now_ns);
                self.links.on_failed(wanted.peer, now_ns);
                self.probes.on_ended(wanted.peer);
            }
        }
    }

    fn tell_unresolved(&mut self, wanted: &PeerAddress, error: &io::Error, now_ns: u64) {
        let instead = match self.links.last_address(wanted.peer) {
            Some(last) => format!("using its last address, {last}"),
            None => "it cannot be reached until the name resolves".to_owned(),
        };
        let text = format!("{}: {error}; {instead}", wanted.address);
        self.tell_once(Notice::NameUnresolved, wanted.peer, text, now_ns);
    }

    fn try_dial(&mut self, ring: &mut Ring, peer: PeerId, address: SocketAddr, now_ns: u64) {
        match listener::dialing_socket(address) {
            Ok(socket) => self.dial(ring, peer, (socket, address), now_ns),
            Err(error) => {
                self.tell_unreachable(peer, &error, now_ns);
                self.links.on_failed(peer, now_ns);
                self.probes.on_ended(peer);
            }
        }
    }

    fn dial(
        &mut self,
        ring: &mut Ring,
        peer: PeerId,
        (socket, address): (OwnedFd, SocketAddr),
        now_ns: u64,
    ) {
        let key = self.open(socket, Phase::Dialing(peer), now_ns);
        self.links.on_dialing(peer, key, address);
        let connection = self.connections.find_mut(key).expect("opened above");
        connection.is_sending = true;
        connection.tls = self.securing.as_mut().and_then(|it| it.for_dial(peer));
        let socket = Rc::clone(&connection.socket);
        ring.start(
            Purpose::Connect(key),
            Operation::Connect { socket, address },
        );
    }

    /// Tells why a peer is not reached.
    pub(crate) fn tell_unreachable(&mut self, peer: PeerId, error: &io::Error, now_ns: u64) {
        let address = self.links.address_of(peer).map(|wanted| &wanted.address);
        let text = format!("{}: {error}", address.map_or("", String::as_str));
        self.tell_once(Notice::PeerUnreachable, peer, text, now_ns);
    }

    /// Tells something of a peer that is away, if it is news.
    fn tell_once(&mut self, notice: Notice, peer: PeerId, text: String, now_ns: u64) {
        if self.links.is_news(peer, &text) && self.notices.tell(notice, now_ns, &text) {
            self.links.on_told(peer, text);
        }
    }

    /// Greets a peer that this node has dialed, if its certificate is that of a node.
    pub(crate) fn say_hello<C: Core>(
        &mut self,
        key: Key,
        peer: PeerId,
        around: &mut Surroundings<'_, C>,
    ) {
        match (
            self.check_kind(key, HelloKind::Peer),
            self.links.address_of(peer),
        ) {
            (Ok(()), Some(wanted)) => {
                let mut hello = handshake::dialing_hello(&around.core.identity(), wanted);
                // Only the first shard of a given-up node takes the table of nodes.
                if self.probes.brings_table(wanted) {
                    hello.to_shard = ShardId::FIRST;
                }
                let hello = hello.encode_counted(None, around.core.places().counts);
                self.outgoing.borrow_mut().append(key, &hello);
            }
            (Ok(()), None) => self.end(key, around),
            (Err(code), _) => {
                self.tell_unwelcome(key, code, around.now_ns);
                self.end(key, around);
            }
        }
    }

    /// An attempt to connect to a peer has succeeded or failed.
    pub(crate) fn on_connected<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        result: io::Result<u32>,
        around: &mut Surroundings<'_, C>,
    ) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        connection.is_sending = false;
        let Phase::Dialing(peer) = connection.phase else {
            self.retire(key);
            return;
        };
        let wanted = self.links.address_of(peer).cloned();
        match (result, wanted) {
            (Ok(_), Some(wanted)) => {
                connection.phase = Phase::Greeting(Greeting::new(Some(peer)));
                let has_tls = connection.tls.is_some();
                self.arm_receive(ring, key);
                match has_tls {
                    true => self.begin_tls(key, Some(&wanted.address), around),
                    false => self.say_hello(key, peer, around),
                }
            }
            (Err(error), Some(_)) => {
                self.tell_unreachable(peer, &error, around.now_ns);
                self.end(key, around);
            }
            (_, None) => self.end(key, around),
        }
    }
}
