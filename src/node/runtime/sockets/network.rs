//! Defines `Network`, which owns all sockets of one shard (an event loop thread) and handles their I/O completions.
//!
//! A connection begins with a *hello*, a message that identifies the sender as a client or as a peer (a shard of
//! another node). After that, received bytes are split into frames and passed to the shard's logic, which implements
//! the trait `Core`. Without TLS, complete frames are read directly from the shared receive buffers. The shard queues
//! its output in `outgoing`, which is flushed at the end of each *turn* (one iteration of the event loop).
//!
//! Invariants:
//! * A connection has the same key in `connections` and in `outgoing`, because both tables see the same insertions and
//!   removals in the same order.
//! * The shard gets one `on_client_closed` for each `on_client_open`, and one `on_peer_down` for each `on_peer_up`.
//! * A connection is removed from `connections` only when the kernel has completed all operations on its socket.
//! * A connected socket has a receive operation in flight, unless it is closed, its input has ended, or it waits in
//!   `awaiting_buffer`.

use super::connection::{Connection, PartialHello, Phase};
use super::handed_socket::HandedSocket;
use super::notice::{NoticeKind, NoticeLog};
use super::outbox::{QueueAction, SendQueues};
use super::peer_link::PeerLinks;
use super::probes::Probes;
use super::socket_budget::{SocketBudget, SocketPermit};
use super::splitter_memory::SplitterMemory;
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
use std::sync::Arc;

/// The limits and timeouts of a `Network`. `clients_max` depends on the limit on open files. The others are parameters
/// so that tests can lower them.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct NetworkLimits {
    /// The maximum number of clients. Operators count as clients, but may exceed this limit by `OPERATORS_RESERVED`.
    pub(crate) clients_max: usize,
    /// The time allowed for connecting and exchanging hellos. It also limits how long a graceful close waits for the
    /// other side to close, and is the interval at which a client's incomplete frame is checked.
    pub(crate) handshake_timeout_ns: u64,
    /// The maximum total size of the incomplete frames of all clients.
    pub(crate) partial_bytes_max: usize,
    /// The longest allowed pause between two pieces of a client's frame.
    pub(crate) frame_pause_ns: u64,
}

/// A peer, and the result of resolving its host name.
type LookupResult = (PeerAddress, io::Result<SocketAddr>);

/// The sockets of one shard.
pub(crate) struct Network {
    /// The shard that owns these sockets.
    pub(crate) shard: ShardId,
    /// The sockets that wait to be handed over to other shards, each with its target.
    pub(crate) handovers: VecDeque<(ShardId, HandedSocket)>,
    pub(crate) connections: Slots<Connection>,
    /// The send queue of each connection.
    pub(crate) outgoing: Rc<RefCell<SendQueues>>,
    /// The peers with which this shard should have a connection, and when to dial each.
    pub(crate) links: PeerLinks,
    /// The name lookups that have completed, and have not been handled yet.
    pub(crate) resolved: Rc<RefCell<VecDeque<LookupResult>>>,
    /// The scheduled timeout checks, each with its time and its connection, earliest first. A check can end a
    /// connection whose connect, hello, graceful close or incomplete frame takes too long.
    pub(crate) deadlines: VecDeque<(u64, Key)>,
    /// The final timeout checks of the TLS connections that have outlasted their first check, earliest first.
    pub(super) slow_handshakes: VecDeque<(u64, Key)>,
    /// The number of connected clients, including operators.
    pub(crate) clients: usize,
    /// The memory that the splitters of all clients use for incomplete frames.
    pub(super) splitter_totals: SplitterMemory,
    /// The connections that have data to read, but whose receive operation found no free buffer.
    pub(crate) awaiting_buffer: VecDeque<Key>,
    /// The connections whose input ended in this turn. `flush` handles them.
    half_closed: Vec<Key>,
    /// The number of receive operations started so far.
    pub(crate) receives: u64,
    pub(crate) limits: NetworkLimits,
    /// The sockets that all shards of the node may have together.
    pub(super) budget: Arc<SocketBudget>,
    /// The rate-limited log for warnings about connections.
    pub(crate) notices: NoticeLog,
    /// The shard's TLS state, or `None` if the node has no TLS.
    pub(crate) tls_context: Option<TlsContext>,
    /// The number of connections that failed because of TLS, or for the lack of it.
    pub(crate) tls_refusals: u64,
    /// The number of connections that were closed because of a damaged or invalid frame, or a damaged hello.
    pub(crate) broken_frames: u64,
    /// The state of the test connections that check which process answers at an address.
    pub(super) probes: Probes,
}

/// The shard's logic (`core`) and the current time, which most methods of `Network` need.
pub(crate) struct CoreContext<'a, C> {
    pub(crate) core: &'a mut C,
    pub(crate) now_ns: u64,
}

impl Network {
    /// Creates a network without sockets. `seed` determines the jitter of redials.
    pub(crate) fn new(
        shard: ShardId,
        outgoing: Rc<RefCell<SendQueues>>,
        limits: NetworkLimits,
        budget: Arc<SocketBudget>,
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
            slow_handshakes: VecDeque::new(),
            clients: 0,
            splitter_totals: SplitterMemory::default(),
            awaiting_buffer: VecDeque::new(),
            half_closed: Vec::new(),
            receives: 0,
            limits,
            budget,
            notices: NoticeLog::new(),
            tls_context: None,
            tls_refusals: 0,
            broken_frames: 0,
            probes: Probes::default(),
        }
    }

    /// Returns the number of connections, in any phase.
    pub(crate) fn connection_count(&self) -> usize {
        self.connections.len()
    }

    /// Returns the number of connected clients, including operators.
    pub(crate) fn client_count(&self) -> usize {
        self.clients
    }

    /// Registers a newly accepted socket and starts to receive its hello. Drops the socket if the node has too many.
    pub(crate) fn on_accepted<C: Core>(
        &mut self,
        ring: &mut Ring,
        socket: OwnedFd,
        context: &mut CoreContext<'_, C>,
    ) {
        let Some(permit) = self.admit_socket(context) else {
            return;
        };
        if let Err(error) = listener::set_connection_options(&socket) {
            // Drop a socket whose options cannot be set.
            tracing::debug!(%error, "accepted socket is gone");
            return;
        }
        let phase = Phase::AwaitingHello(PartialHello::new(None));
        let key = self.add_connection(socket, permit, phase, context.now_ns);
        self.start_receive(ring, key);
    }

    /// Logs that accepting a connection has failed.
    pub(crate) fn on_accept_failed(&mut self, error: &io::Error, now_ns: u64) {
        self.notices.log_unless_repeated(
            NoticeKind::AcceptFailed,
            now_ns,
            error.to_string(),
            error,
        );
    }

    /// Handles a completion of a receive operation, which brings data, the end of the input, or an error.
    pub(crate) fn on_received<C: Core>(
        &mut self,
        ring: &mut Ring,
        key: Key,
        completion: Completion,
        context: &mut CoreContext<'_, C>,
    ) {
        // One receive operation can complete many times. `completion.operation` is set only in its last completion.
        let is_still_receiving = completion.operation.is_none();
        if let OperationOutput::Received(buffer) = completion.output {
            self.on_bytes(key, ring.received_bytes(&buffer), context);
            ring.give_back(buffer);
        }
        if is_still_receiving {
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
            // The receive has ended, so the socket can move. Drop the operation first, because it holds a reference to
            // the socket. The target shard starts its own receive.
            drop(completion.operation);
            // Close instead if the input has ended, or if a send is in flight, because a socket in use cannot move.
            // Such a send can be the last part of the TLS handshake, if the other side sent its hello early.
            if matches!(completion.result, Ok(0)) || connection.is_sending_or_connecting {
                self.close(key, context);
            } else {
                self.hand_over(key);
            }
            return;
        }
        match completion.result {
            // The input has ended. The close is deferred to `flush`, so that this turn can still answer the last
            // requests.
            Ok(0) => {
                self.half_closed.push(key);
            }
            Ok(_) => self.start_receive(ring, key),
            // All shared receive buffers were in use. `flush` restarts the receive after buffers have been returned.
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => {
                self.awaiting_buffer.push_back(key);
            }
            Err(error) => {
                self.log_if_unresponsive(key, &error, context.now_ns);
                self.close(key, context);
            }
        }
    }

    /// Handles the completion of a send operation. After a partial send, sends the remainder.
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
        connection.is_sending_or_connecting = false;
        let total: usize = parts.iter().map(|part| part.bytes().len()).sum();
        match completion.result {
            Ok(count) if count > 0 => {
                let sent_bytes = sent_bytes + usize::try_from(count).expect("32 bits");
                if sent_bytes < total && !matches!(connection.phase, Phase::Closed) {
                    connection.is_sending_or_connecting = true;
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
                self.log_if_unresponsive(key, &error, context.now_ns);
                self.close(key, context);
            }
        }
    }

    /// Called at the end of each turn. Restarts the receives that found no free buffer, and applies the shard's new
    /// list of peers if there is one. Then starts to send the queued bytes, and closes the connections that are due to
    /// close.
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

    /// Disconnects slow clients until the unsent bytes of all clients are within their limit.
    fn enforce_backlog_limit<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        loop {
            let victim = self.outgoing.borrow_mut().client_to_evict(context.now_ns);
            let Some(key) = victim else { break };
            let client = self.remote_label(key);
            self.notices
                .log(NoticeKind::TooMuchUnread, context.now_ns, &client);
            if let Some(connection) = self.connections.find(key) {
                listener::reset_on_close(&connection.socket);
            }
            self.close(key, context);
        }
    }

    /// Does the periodic work: handles expired deadlines, rechecks certificates, and dials the peers that are due.
    pub(crate) fn on_tick<C: Core>(
        &mut self,
        ring: &mut Ring,
        io: &Rc<ColdIo>,
        context: &mut CoreContext<'_, C>,
    ) {
        let is_due = |now_ns: u64| move |(deadline_ns, _): &mut (u64, Key)| *deadline_ns <= now_ns;
        while let Some((_, key)) = self
            .deadlines
            .pop_front_if(is_due(context.now_ns))
            .or_else(|| self.slow_handshakes.pop_front_if(is_due(context.now_ns)))
        {
            self.on_deadline(ring, key, context);
        }
        self.close_distrusted(context);
        if self.probes.is_due(context.now_ns) {
            self.refresh_links(context);
        }
        self.dial_due(ring, io, &context.core.identity(), context.now_ns);
    }

    /// Returns whether any connection has bytes that are queued or being sent.
    pub(crate) fn has_unsent_bytes(&self) -> bool {
        self.outgoing.borrow().has_unsent_bytes()
    }

    /// Returns the id by which shards refer to a connection.
    pub(crate) fn connection_id(&self, key: Key) -> ConnectionId {
        ConnectionId {
            shard: self.shard,
            number: key.number(),
        }
    }

    /// Returns the keys of all connections.
    pub(crate) fn keys(&self) -> Vec<Key> {
        self.connections.iter().map(|(key, _)| key).collect()
    }

    /// Adds a connection and its send queue, and starts the timeout for its hello.
    pub(crate) fn add_connection(
        &mut self,
        socket: OwnedFd,
        permit: SocketPermit,
        phase: Phase,
        now_ns: u64,
    ) -> Key {
        let key = self
            .connections
            .insert(Connection::new(Rc::new(socket), permit, phase));
        let queue = self.outgoing.borrow_mut().open();
        assert!(key == queue, "connection {key} has queue {queue}");
        self.add_deadline(key, now_ns);
        key
    }

    /// Schedules a timeout check of the connection at `now_ns + handshake_timeout_ns`.
    pub(crate) fn add_deadline(&mut self, key: Key, now_ns: u64) {
        self.deadlines
            .push_back((now_ns + self.limits.handshake_timeout_ns, key));
    }

    /// Starts a receive operation on the connection.
    pub(crate) fn start_receive(&mut self, ring: &mut Ring, key: Key) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket that receives is open");
        let socket = Rc::clone(&connection.socket);
        let receive = ring.start(Purpose::Receive(key), Operation::Receive { socket });
        connection.receive = Some(receive);
        self.receives += 1;
    }

    /// Starts a send operation for `parts`, and encrypts them first if the connection has TLS. Does nothing if the
    /// connection is closed.
    fn send(&mut self, ring: &mut Ring, key: Key, parts: Vec<SendPart>) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a queue has its connection");
        if matches!(connection.phase, Phase::Closed) {
            return;
        }
        connection.is_sending_or_connecting = true;
        let parts = match &mut connection.tls {
            Some(tls) => tls.encrypt(&parts),
            None => parts,
        };
        let send = Operation::Send {
            socket: Rc::clone(&connection.socket),
            parts,
            sent_bytes: 0,
        };
        ring.start(Purpose::Send(key), send);
    }

    /// Runs a scheduled timeout check. The connection's current phase determines what, if anything, has taken too long.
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
                ring.cancel_by_purpose(Purpose::Connect(key));
                self.close(key, context);
            }
            Phase::AwaitingHello(PartialHello {
                dialed: Some(peer), ..
            }) => {
                let error = io::Error::other("its host takes the connection, but no hello comes");
                self.log_unreachable(peer, &error, context.now_ns);
                self.close(key, context);
            }
            Phase::AwaitingHello(_) | Phase::HandingOver(_)
                if let Some(deadline_ns) = connection
                    .tls
                    .as_ref()
                    .and_then(|it| it.extended_deadline_ns(context.now_ns)) =>
            {
                // The deadline counts from the first TLS bytes, so it can precede that of an older connection.
                let position = self
                    .slow_handshakes
                    .partition_point(|it| it.0 <= deadline_ns);
                self.slow_handshakes.insert(position, (deadline_ns, key));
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
    /// Creates a network for tests in which nothing is sent.
    pub(crate) fn for_tests(clients_max: usize) -> Self {
        let limits = NetworkLimits {
            clients_max,
            ..NetworkLimits::default()
        };
        let outgoing = SendQueues::new(super::outbox::BacklogLimits::NONE);
        Self::new(
            ShardId::FIRST,
            outgoing,
            limits,
            SocketBudget::new(1, clients_max, 0),
            1,
        )
    }
}
