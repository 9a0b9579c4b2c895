//! All sockets of a core: accepts, greets, receives, sends, dials and closes them.
//!
//! Bytes go from the shared receive buffers straight into frames and from there into the shard; what the shard
//! answers is in the outbox and leaves when the turn ends.
//!
//! Invariants:
//! * A connection's key is the same in `connections` and in the outbox: both tables see the same opens and closes
//!   in the same order.
//! * `on_client_open` and `on_client_closed`, `on_peer_up` and `on_peer_down` come in pairs.
//! * The place of a connection is freed when the kernel has completed everything on its socket.
//! * A connection without an armed receive is over, or waits in `unheard` for a buffer.

use super::connection::{Connection, Greeting, Phase};
use super::handed::HandedSocket;
use super::notice::{Notice, Notices};
use super::outbox::{Outgoing, Wish};
use super::peer_link::PeerLinks;
use super::probes::Probes;
use super::tls::Securing;
use crate::runtime::cold::io::Io;
use crate::runtime::driven::Core;
use crate::runtime::kernel::listener;
use crate::runtime::kernel::operation::{Operation, Part, Purpose};
use crate::runtime::kernel::ring::{Completion, Product, Ring};
use crate::runtime::slots::{Key, Slots};
use margay_engine::shard::{ConnectionId, PeerAddress};
use margay_types::ShardId;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;

/// Numbers that tests make small.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct NetworkLimits {
    /// Clients and operators.
    pub(crate) clients_max: usize,
    /// Time for a hello, and for last bytes.
    pub(crate) handshake_timeout_ns: u64,
    /// Bytes of clients' frames that have begun and not ended.
    pub(crate) partial_bytes_max: usize,
    /// The longest pause within an unfinished frame.
    pub(crate) frame_pause_ns: u64,
}

/// A name that was looked up, or not.
type Resolved = (PeerAddress, io::Result<SocketAddr>);

/// The sockets of a core.
pub(crate) struct Network {
    /// The core that they belong to.
    pub(crate) shard: ShardId,
    /// Sockets that other cores are to have.
    pub(crate) handed: VecDeque<(ShardId, HandedSocket)>,
    pub(crate) connections: Slots<Connection>,
    pub(crate) outgoing: Rc<RefCell<Outgoing>>,
    pub(crate) links: PeerLinks,
    pub(crate) resolved: Rc<RefCell<VecDeque<Resolved>>>,
    /// Connections whose hello or whose end is awaited, by deadline.
    pub(crate) deadlines: VecDeque<(u64, Key)>,
    pub(crate) clients: usize,
    /// Bytes of clients' frames that have begun and not ended.
    pub(crate) partial_bytes: usize,
    /// Connections that have something to say, and for which there was no receive buffer.
    pub(crate) unheard: VecDeque<Key>,
    /// Those whose other side says no more.
    said_all: Vec<Key>,
    /// Receives that were armed so far.
    pub(crate) receives: u64,
    pub(crate) limits: NetworkLimits,
    pub(crate) notices: Notices,
    /// `None` if the node has no TLS.
    pub(crate) securing: Option<Securing>,
    /// Connections that failed because of TLS, or for the lack of it.
    pub(crate) tls_refusals: u64,
    /// Connections that ended because of a damaged or invalid frame.
    pub(crate) broken_frames: u64,
    pub(super) probes: Probes,
}

/// The shard and the time, which most calls need.
pub(crate) struct Surroundings<'a, C> {
    pub(crate) core: &'a mut C,
    pub(crate) now_ns: u64,
}

impl Network {
    /// No sockets yet.
    pub(crate) fn new(
        shard: ShardId,
        outgoing: Rc<RefCell<Outgoing>>,
        limits: NetworkLimits,
        seed: u64,
    ) -> Self {
        Self {
            shard,
            handed: VecDeque::new(),
            connections: Slots::new(),
            outgoing,
            links: PeerLinks::new(seed),
            resolved: Rc::default(),
            deadlines: VecDeque::new(),
            clients: 0,
            partial_bytes: 0,
            unheard: VecDeque::new(),
            said_all: Vec::new(),
            receives: 0,
            limits,
            notices: Notices::new(),
            securing: None,
            tls_refusals: 0,
            broken_frames: 0,
            probes: Probes::default(),
        }
    }

    /// Sockets that are open.
    pub(crate) fn connection_count(&self) -> usize {
        self.connections.len()
    }

    /// Clients and operators that are connected.
    pub(crate) fn client_count(&self) -> usize {
        self.clients
    }

    /// A new connection was accepted.
    pub(crate) fn on_accepted<C: Core>(
        &mut self,
        ring: &mut Ring,
        socket: OwnedFd,
        around: &mut Surroundings<'_, C>,
    ) {
        if !self.make_place(around) {
            return;
        }
        if let Err(error) = listener::prepare(&socket) {
            // It was closed before we could greet it.
            tracing::debug!(%error, "accepted socket is gone");
            return;
        }
        let greeting = Phase::Greeting(Greeting::new(None));
        let key = self.open(socket, greeting, around.now_ns);
        self.arm_receive(ring, key);
    }

    /// The kernel does not accept connections for us.
    pub(crate) fn on_accept_failed(&mut self, error: &io::Error, now_ns: u64) {
        self.notices
            .tell_unless_said(Notice::AcceptFailed, now_ns, error.to_string(), error);
    }

    /// Something was received, or the other side is done.
    pub(crate) fn on_received<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        completion: Completion,
        around: &mut Surroundings<'_, C>,
    ) {
        let armed = completion.operation.is_none();
        if let Product::Received(buffer) = completion.product {
            self.take_bytes(key, ring.received(&buffer), around);
            ring.give_back(buffer);
        }
        if armed {
            self.stop_receiving_for_handover(ring, key);
            return;
        }
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        connection.receive = None;
        if matches!(connection.phase, Phase::Dead) {
            self.retire(key);
            return;
        }
        if matches!(connection.phase, Phase::HandingOver(_)) {
            // Its receive was cancelled, or ended by itself; the other core arms its own.
            drop(completion.operation);
            // A handshake may still be sending, if the other side has hurried.
            if matches!(completion.result, Ok(0)) || connection.is_sending {
                self.end(key, around);
            } else {
                self.hand_over(key);
            }
            return;
        }
        match completion.result {
            // What it asked last is answered when the turn ends.
            Ok(0) => {
                self.try_fall_back(key, false);
                self.said_all.push(key);
            }
            Ok(_) => self.arm_receive(ring, key),
            // All shared buffers were full; they are empty again when this turn ends.
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => {
                self.unheard.push_back(key);
            }
            Err(error) => {
                self.try_fall_back(key, false);
                self.tell_vanished(key, &error, around.now_ns);
                self.end(key, around);
            }
        }
    }

    /// A send is over.
    pub(crate) fn on_sent<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        completion: Completion,
        around: &mut Surroundings<'_, C>,
    ) {
        let Some(Operation::Send {
            socket,
            parts,
            sent_bytes,
        }) = completion.operation
        else {
            unreachable!("a send completes once, with its parts")
        };
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        connection.is_sending = false;
        let total: usize = parts.iter().map(|part| part.bytes().len()).sum();
        match completion.result {
            Ok(count) if count > 0 => {
                let sent_bytes = sent_bytes + usize::try_from(count).expect("32 bits");
                if sent_bytes < total && !matches!(connection.phase, Phase::Dead) {
                    connection.is_sending = true;
                    let send = Operation::Send {
                        socket,
                        parts,
                        sent_bytes,
                    };
                    ring.start(Purpose::Send(key), send);
                    return;
                }
                self.outgoing.borrow_mut().on_sent(key, parts);
                self.retire(key);
            }
            Ok(_) => self.end(key, around),
            Err(error) => {
                self.tell_vanished(key, &error, around.now_ns);
                self.end(key, around);
            }
        }
    }

    /// Lets everything leave that the turn has appended, and does what the shard wishes.
    pub(crate) fn flush<C: Core>(&mut self, ring: &mut Ring, around: &mut Surroundings<'_, C>) {
        self.hear_the_unheard(ring);
        let wanted = self.outgoing.borrow_mut().take_wanted();
        if let Some(wanted) = wanted {
            self.probes.set_peers(wanted);
            self.follow_places(around);
        }
        for key in std::mem::take(&mut self.said_all) {
            self.on_all_said(key, around);
        }
        self.free_backlogs(around);
        loop {
            let wish = self.outgoing.borrow_mut().take_wish();
            let Some((key, wish)) = wish else { break };
            match wish {
                Wish::Nothing => {}
                Wish::Send(parts) => self.send(ring, key, parts),
                Wish::Close => self.leave(key, around),
            }
        }
    }

    /// Ends connections until what waits for all clients is within its limit.
    fn free_backlogs<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        loop {
            let victim = self.outgoing.borrow_mut().take_victim(around.now_ns);
            let Some(key) = victim else { break };
            let client = self.remote(key);
            self.notices
                .tell(Notice::TooMuchUnread, around.now_ns, &client);
            if let Some(connection) = self.connections.find(key) {
                listener::end_by_reset(&connection.socket);
            }
            self.end(key, around);
        }
    }

    /// Time passes: deadlines, and peers to dial.
    pub(crate) fn on_tick<C: Core>(
        &mut self,
        ring: &mut Ring,
        io: &Rc<Io>,
        around: &mut Surroundings<'_, C>,
    ) {
        while let Some((_, key)) = self
            .deadlines
            .pop_front_if(|(deadline_ns, _)| *deadline_ns <= around.now_ns)
        {
            self.on_deadline(ring, key, around);
        }
        self.end_distrusted(around);
        if self.probes.is_due(around.now_ns) {
            self.follow_places(around);
        }
        self.dial_due(ring, io, &around.core.identity(), around.now_ns);
    }

    /// Do bytes wait that should leave?
    pub(crate) fn is_busy(&self) -> bool {
        self.outgoing.borrow().is_busy()
    }

    /// The id by which shards know a connection.
    pub(crate) fn connection_id(&self, key: Key) -> ConnectionId {
        ConnectionId {
            shard: self.shard,
            number: key.number(),
        }
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        self.connections.iter().map(|(key, _)| key).collect()
    }

    pub(crate) fn open(&mut self, socket: OwnedFd, phase: Phase, now_ns: u64) -> Key {
        let key = self
            .connections
            .insert(Connection::new(Rc::new(socket), phase));
        let queue = self.outgoing.borrow_mut().open();
        assert!(key == queue, "connection {key} has queue {queue}");
        self.watch(key, now_ns);
        key
    }

    /// Looks at the connection when the time for a hello has passed.
    pub(crate) fn watch(&mut self, key: Key, now_ns: u64) {
        self.deadlines
            .push_back((now_ns + self.limits.handshake_timeout_ns, key));
    }

    pub(crate) fn arm_receive(&mut self, ring: &mut Ring, key: Key) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket that receives is open");
        let socket = Rc::clone(&connection.socket);
        let receive = ring.start(Purpose::Receive(key), Operation::Receive { socket });
        connection.receive = Some(receive);
        self.receives += 1;
    }

    fn send(&mut self, ring: &mut Ring, key: Key, parts: Vec<Part>) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a queue has its connection");
        if matches!(connection.phase, Phase::Dead) {
            return;
        }
        connection.is_sending = true;
        let parts = match &mut connection.tls {
            Some(tls) => tls.seal(&parts),
            None => parts,
        };
        let send = Operation::Send {
            socket: Rc::clone(&connection.socket),
            parts,
            sent_bytes: 0,
        };
        ring.start(Purpose::Send(key), send);
    }

    fn on_deadline<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        around: &mut Surroundings<'_, C>,
    ) {
        let Some(connection) = self.connections.find(key) else {
            return;
        };
        match connection.phase {
            Phase::Dialing(peer) => {
                let error = io::ErrorKind::TimedOut.into();
                self.tell_unreachable(peer, &error, around.now_ns);
                ring.cancel_for(Purpose::Connect(key));
                self.end(key, around);
            }
            Phase::Greeting(Greeting {
                dialed: Some(peer), ..
            }) => {
                let error = io::Error::other("its host takes the connection, but no hello comes");
                self.tell_unreachable(peer, &error, around.now_ns);
                self.end(key, around);
            }
            Phase::Greeting(_) | Phase::HandingOver(_) => {
                self.notices
                    .tell(Notice::SlowHello, around.now_ns, &self.remote(key));
                self.end(key, around);
            }
            Phase::Leaving if connection.farewell_by_ns > Some(around.now_ns) => {
                self.watch(key, around.now_ns)
            }
            Phase::Leaving => self.end(key, around),
            Phase::Client => self.look_at_frame(key, around),
            Phase::Peer(_) | Phase::Dead => {}
        }
    }
}

#[cfg(test)]
impl Network {
    /// For tests in which nothing is sent.
    pub(crate) fn idle(clients_max: usize) -> Self {
        let limits = NetworkLimits {
            clients_max,
            ..NetworkLimits::default()
        };
        let outgoing = Outgoing::new(super::outbox::BacklogLimits::NONE);
        Self::new(ShardId::FIRST, outgoing, limits, 1)
    }
}
