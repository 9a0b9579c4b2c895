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
//! * A connection without an armed receive is over, or waits in `awaiting_buffer` for a buffer.

use super::connection::{Connection, PartialHello, Phase};
use super::handed_socket::HandedSocket;
use super::notice::{NoticeKind, NoticeLog};
use super::outbox::{QueueAction, SendQueues};
use super::peer_link::PeerLinks;
use super::probes::Probes;
use super::tls::TlsContext;
use crate::runtime::cold::io::ColdIo;
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::listener;
use crate::runtime::kernel::operation::{Operation, Purpose, SendPart};
use crate::runtime::kernel::ring::{Completion, OperationOutput, Ring};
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
type LookupResult = (PeerAddress, io::Result<SocketAddr>);

/// The sockets of a core.
pub(crate) struct Network {
    /// The core that they belong to.
    pub(crate) shard: ShardId,
    /// Sockets that other cores are to have.
    pub(crate) handovers: VecDeque<(ShardId, HandedSocket)>,
    pub(crate) connections: Slots<Connection>,
    pub(crate) outgoing: Rc<RefCell<SendQueues>>,
    pub(crate) links: PeerLinks,
    pub(crate) resolved: Rc<RefCell<VecDeque<LookupResult>>>,
    /// Connections whose hello or whose end is awaited, by deadline.
    pub(crate) deadlines: VecDeque<(u64, Key)>,
    pub(crate) clients: usize,
    /// Bytes of clients' frames that have begun and not ended.
    pub(crate) partial_bytes: usize,
    /// Connections that have something to say, and for which there was no receive buffer.
    pub(crate) awaiting_buffer: VecDeque<Key>,
    /// Those whose other side says no more.
    half_closed: Vec<Key>,
    /// Receives that were armed so far.
    pub(crate) receives: u64,
    pub(crate) limits: NetworkLimits,
    pub(crate) notices: NoticeLog,
    /// `None` if the node has no TLS.
    pub(crate) tls_context: Option<TlsContext>,
    /// Connections that failed because of TLS, or for the lack of it.
    pub(crate) tls_refusals: u64,
    /// Connections that ended because of a damaged or invalid frame.
    pub(crate) broken_frames: u64,
    pub(super) probes: Probes,
}

/// The shard and the time, which most calls need.
pub(crate) struct CoreContext<'a, C> {
    pub(crate) core: &'a mut C,
    pub(crate) now_ns: u64,
}

impl Network {
    /// No sockets yet.
    pub(crate) fn new(
        shard: ShardId,
        outgoing: Rc<RefCell<SendQueues>>,
        limits: NetworkLimits,
        seed: u64,
    ) -> Self {
        Self {
            shard,
            handovers: VecDeque::new(),
            connections: Slots::new(),
            outgoing,
            links: PeerLinks::new(seed),
            resolved: Rc::default(),
            deadlines: VecDeque::new(),
            clients: 0,
            partial_bytes: 0,
            awaiting_buffer: VecDeque::new(),
            half_closed: Vec::new(),
            receives: 0,
            limits,
            notices: NoticeLog::new(),
            tls_context: None,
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
        context: &mut CoreContext<'_, C>,
    ) {
        if !self.make_slot(context) {
            return;
        }
        if let Err(error) = listener::set_connection_options(&socket) {
            // It was closed before we could greet it.
            tracing::debug!(%error, "accepted socket is gone");
            return;
        }
        let greeting = Phase::AwaitingHello(PartialHello::new(None));
        let key = self.open(socket, greeting, context.now_ns);
        self.arm_receive(ring, key);
    }

    /// The kernel does not accept connections for us.
    pub(crate) fn on_accept_failed(&mut self, error: &io::Error, now_ns: u64) {
        self.notices.log_unless_repeated(
            NoticeKind::AcceptFailed,
            now_ns,
            error.to_string(),
            error,
        );
    }

    /// Something was received, or the other side is done.
    pub(crate) fn on_received<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        completion: Completion,
        context: &mut CoreContext<'_, C>,
    ) {
        let armed = completion.operation.is_none();
        if let OperationOutput::Received(buffer) = completion.output {
            self.on_bytes(key, ring.received(&buffer), context);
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
        if matches!(connection.phase, Phase::Closed) {
            self.free_if_closed(key);
            return;
        }
        if matches!(connection.phase, Phase::HandingOver(_)) {
            // Its receive was cancelled, or ended by itself; the other core arms its own.
            drop(completion.operation);
            // A handshake may still be sending, if the other side has hurried.
            if matches!(completion.result, Ok(0)) || connection.is_sending {
                self.close(key, context);
            } else {
                self.hand_over(key);
            }
            return;
        }
        match completion.result {
            // What it asked last is answered when the turn ends.
            Ok(0) => {
                self.try_fall_back(key, false);
                self.half_closed.push(key);
            }
            Ok(_) => self.arm_receive(ring, key),
            // All shared buffers were full; they are empty again when this turn ends.
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => {
                self.awaiting_buffer.push_back(key);
            }
            Err(error) => {
                self.try_fall_back(key, false);
                self.log_vanished(key, &error, context.now_ns);
                self.close(key, context);
            }
        }
    }

    /// A send is over.
    pub(crate) fn on_sent<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        completion: Completion,
        context: &mut CoreContext<'_, C>,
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
                if sent_bytes < total && !matches!(connection.phase, Phase::Closed) {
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
                self.free_if_closed(key);
            }
            Ok(_) => self.close(key, context),
            Err(error) => {
                self.log_vanished(key, &error, context.now_ns);
                self.close(key, context);
            }
        }
    }

    /// Lets everything leave that the turn has appended, and does what the shard wishes.
    pub(crate) fn flush<C: Core>(&mut self, ring: &mut Ring, context: &mut CoreContext<'_, C>) {
        self.rearm_starved_receives(ring);
        let wanted = self.outgoing.borrow_mut().take_wanted_peers();
        if let Some(wanted) = wanted {
            self.probes.set_peers(wanted);
            self.refresh_links(context);
        }
        for key in std::mem::take(&mut self.half_closed) {
            self.on_half_close(key, context);
        }
        self.enforce_backlog_limit(context);
        loop {
            let action = self.outgoing.borrow_mut().take_action();
            let Some((key, action)) = action else { break };
            match action {
                QueueAction::Nothing => {}
                QueueAction::Send(parts) => self.send(ring, key, parts),
                QueueAction::Close => self.shut_down_sending(key, context),
            }
        }
    }

    /// Ends connections until what waits for all clients is within its limit.
    fn enforce_backlog_limit<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        loop {
            let victim = self.outgoing.borrow_mut().client_to_evict(context.now_ns);
            let Some(key) = victim else { break };
            let client = self.remote_label(key);
            self.notices
                .log(NoticeKind::TooMuchUnread, context.now_ns, &client);
            if let Some(connection) = self.connections.find(key) {
                listener::end_by_reset(&connection.socket);
            }
            self.close(key, context);
        }
    }

    /// Time passes: deadlines, and peers to dial.
    pub(crate) fn on_tick<C: Core>(
        &mut self,
        ring: &mut Ring,
        io: &Rc<ColdIo>,
        context: &mut CoreContext<'_, C>,
    ) {
        while let Some((_, key)) = self
            .deadlines
            .pop_front_if(|(deadline_ns, _)| *deadline_ns <= context.now_ns)
        {
            self.on_deadline(ring, key, context);
        }
        self.close_distrusted(context);
        if self.probes.is_due(context.now_ns) {
            self.refresh_links(context);
        }
        self.dial_due(ring, io, &context.core.identity(), context.now_ns);
    }

    /// Do bytes wait that should leave?
    pub(crate) fn has_unsent_bytes(&self) -> bool {
        self.outgoing.borrow().has_unsent_bytes()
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
        self.add_deadline(key, now_ns);
        key
    }

    /// Looks at the connection when the time for a hello has passed.
    pub(crate) fn add_deadline(&mut self, key: Key, now_ns: u64) {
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

    fn send(&mut self, ring: &mut Ring, key: Key, parts: Vec<SendPart>) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a queue has its connection");
        if matches!(connection.phase, Phase::Closed) {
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
        context: &mut CoreContext<'_, C>,
    ) {
        let Some(connection) = self.connections.find(key) else {
            return;
        };
        match connection.phase {
            Phase::Dialing(peer) => {
                let error = io::ErrorKind::TimedOut.into();
                self.log_unreachable(peer, &error, context.now_ns);
                ring.cancel_for(Purpose::Connect(key));
                self.close(key, context);
            }
            Phase::AwaitingHello(PartialHello {
                dialed: Some(peer), ..
            }) => {
                let error = io::Error::other("its host takes the connection, but no hello comes");
                self.log_unreachable(peer, &error, context.now_ns);
                self.close(key, context);
            }
            Phase::AwaitingHello(_) | Phase::HandingOver(_) => {
                self.notices.log(
                    NoticeKind::SlowHello,
                    context.now_ns,
                    &self.remote_label(key),
                );
                self.close(key, context);
            }
            Phase::Closing if connection.half_close_deadline_ns > Some(context.now_ns) => {
                self.add_deadline(key, context.now_ns)
            }
            Phase::Closing => self.close(key, context),
            Phase::Client => self.check_frame_progress(key, context),
            Phase::Peer(_) | Phase::Closed => {}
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
        let outgoing = SendQueues::new(super::outbox::BacklogLimits::NONE);
        Self::new(ShardId::FIRST, outgoing, limits, 1)
    }
}
