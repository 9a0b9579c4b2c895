//! Manages the client's connections: dials them, performs the handshake, passes bytes in both directions, and handles
//! failures.
//!
//! The protocol does no I/O itself. Its *driver* polls the `next_*` functions for work, and reports the results through
//! the `on_*` functions.
//!
//! A *link* holds the connection to one destination, and persists across reconnects. There are two kinds of
//! destination:
//!
//! * An *endpoint* is an address that the user gave.
//! * A *shard* is one core of a node. The client learns the nodes from the *map*, its copy of the cluster's nodes and
//!   groups.
//!
//! In the handshake, each side sends a *hello* message. The link is *ready* once the server has accepted the client's
//! hello.

use super::binding::STABLE_AFTER_NS;
use super::probes::PROBE_AFTER_NS;
use super::{Dial, Protocol, Timer};
use crate::protocol::ConnectionId;
use crate::protocol::SessionKey;
use crate::protocol::state::link::{AddressKind, Link, LinkState, Target};
use crate::protocol::state::session::Binding;
use margay_types::{ClusterId, Incarnation, NodeId, ShardId};
use margay_wire::hello::{HELLO_BYTES, Hello, HelloKind};
use margay_wire::{Frame, FrameKind, Refusal};

impl Protocol {
    /// Returns the next connection to dial. Report the result with `on_connected` or `on_closed`.
    pub fn next_dial(&mut self) -> Option<Dial> {
        self.dials.pop_front()
    }

    /// Returns the next connection to close. The protocol has already forgotten the connection, so nothing needs to be
    /// reported.
    pub fn next_hangup(&mut self) -> Option<ConnectionId> {
        self.hangups.pop_front()
    }

    /// Returns the next connection that has new bytes to send. If the driver cannot send all of them at once, it must
    /// remember the connection itself: leftover bytes do not make this function return it again.
    ///
    /// With TLS, this call encrypts the new bytes. Before the call, [`Self::unsent`] does not include them.
    pub fn next_unsent(&mut self) -> Option<ConnectionId> {
        let connection = self.unsent.pop_front()?;
        if let Some(link) = self.link_mut(connection) {
            link.encrypt_output();
        }
        Some(connection)
    }

    /// Returns the bytes to send on a connection. The slice is empty if the connection has ended.
    #[must_use]
    pub fn unsent(&self, connection: ConnectionId) -> &[u8] {
        self.link(connection).map_or(&[], Link::unsent)
    }

    /// Reports that the first `bytes` bytes of [`Self::unsent`] were sent. Does nothing if the connection has ended.
    ///
    /// # Panics
    /// Panics if the connection has not ended, and fewer than `bytes` bytes were unsent.
    pub fn on_sent(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(link) = self.link_mut(connection) {
            link.on_sent(bytes);
            if link.tls.is_some() {
                self.close_if_alert_sent(connection);
            }
        }
    }

    /// Reports that a dial succeeded.
    pub fn on_connected(&mut self, connection: ConnectionId, now_ns: u64) {
        self.now_ns = self.now_ns.max(now_ns);
        let Some(target) = self.link(connection).map(|link| link.target) else {
            return;
        };
        // A node of another cluster would refuse a hello that names a cluster, and so could not report its own.
        let map = self
            .router
            .map()
            .filter(|_| !self.awaits_sighting(connection.link));
        let cluster = map.map_or(ClusterId::ZERO, |map| map.cluster);
        let mut hello = Hello::of_client(HelloKind::Client, cluster);
        if let Target::Shard { node, shard, .. } = target {
            hello.to_shard = shard;
            let map_node = self.router.map().and_then(|map| map.node(node));
            hello.receiver = map_node.map_or(Incarnation::ZERO, |map_node| map_node.incarnation);
        }
        let (now_ns, is_open) = (self.now_ns, self.begin_tls(connection));
        let Some(link) = self.link_mut(connection).filter(|_| is_open) else {
            return;
        };
        (link.state, link.hello_sent_ns) = (LinkState::Greeting, now_ns);
        self.write(connection, |out| out.extend_from_slice(&hello.encode()));
    }

    /// Reports that a dial failed or a connection ended. `reason` is a human-readable description.
    pub fn on_closed(&mut self, connection: ConnectionId, now_ns: u64, reason: &str) {
        self.now_ns = self.now_ns.max(now_ns);
        if self.may_fall_back(connection) {
            self.fall_back(connection);
        } else if let Some(failure) = self.link(connection).map(Link::tls_failure) {
            self.fail_link(connection, failure.as_deref().unwrap_or(reason));
        }
    }

    /// Reports received bytes.
    pub fn on_received(&mut self, connection: ConnectionId, bytes: &[u8], now_ns: u64) {
        self.now_ns = self.now_ns.max(now_ns);
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        if link.tls.is_none() {
            link.silent_since_ns = None;
            return self.on_plaintext(connection, bytes);
        }
        // `silent_since_ns` drives the response timeout. Clear it only once the link is ready, because TLS handshake
        // records do not count as a response.
        link.silent_since_ns = link.silent_since_ns.filter(|_| !link.is_ready());
        self.on_tls_records(connection, bytes);
    }

    /// Handles received bytes that need no decryption, or are already decrypted.
    pub(super) fn on_plaintext(&mut self, connection: ConnectionId, mut bytes: &[u8]) {
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        if link.state == LinkState::Greeting {
            let Some((hello, after_hello)) = link.take_hello(bytes) else {
                return;
            };
            if !self.on_hello(connection, &hello) {
                return;
            }
            bytes = after_hello;
        }
        self.on_frames(connection, bytes);
        self.acknowledge_events();
    }

    fn on_frames(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        let mut splitter = core::mem::take(&mut link.splitter);
        let mut failure = None;
        for frame in splitter.split(bytes) {
            let result = frame
                .map_err(|error| error.to_string())
                .and_then(|frame| self.on_frame(connection, frame));
            if let Err(reason) = result {
                failure = Some(reason);
                break;
            }
        }
        if let Some(link) = self.link_mut(connection) {
            link.splitter = splitter;
        }
        if let Some(failure) = failure {
            self.hang_up(connection, &failure);
        }
    }

    fn on_frame(&mut self, connection: ConnectionId, frame: Frame<'_>) -> Result<(), String> {
        let result = if frame.kind == FrameKind::Response {
            self.on_response(connection, frame.request, frame.body)
        } else if frame.kind == FrameKind::Event {
            self.on_event(connection, &frame)
        } else {
            return Err(format!(
                "the server sent an unexpected {:?} frame",
                frame.kind
            ));
        };
        result.map_err(|error| error.to_string())
    }

    /// Handles the hello of a server. Returns whether the connection is ready.
    fn on_hello(&mut self, connection: ConnectionId, bytes: &[u8; HELLO_BYTES]) -> bool {
        let hello = match Hello::decode(bytes) {
            Ok(hello) => hello,
            Err(error) => {
                self.hang_up(connection, &error.to_string());
                return false;
            }
        };
        if let Some(code) = hello.refusal {
            self.hang_up_refused(connection, Refusal::without_detail(code), code.text());
            return false;
        }
        let now_ns = self.now_ns;
        let Some(link) = self.link_mut(connection) else {
            return false;
        };
        link.become_ready(&hello, now_ns);
        let waiting = core::mem::take(&mut link.waiting);
        self.last_failure = None;
        self.refused_since_ns = None;
        for key in waiting {
            if self.is_waiting(key) {
                self.bind(key);
            }
        }
        self.request_sighting(connection);
        self.request_map_if_wanted();
        self.send_waiting_queries();
        self.link(connection).is_some()
    }

    /// Closes a connection whose server refuses to serve this client, and records the refusal in the link. Also ends
    /// all sessions if the cluster seems to be gone.
    pub(super) fn hang_up_refused(
        &mut self,
        connection: ConnectionId,
        refusal: Option<Refusal>,
        reason: &str,
    ) {
        self.hang_up(connection, reason);
        if let Some(link) = self.links.get_mut(connection.link as usize) {
            link.refused = refusal;
        }
        self.end_sessions_if_cluster_gone();
    }

    /// Ends all sessions if the cluster seems to be gone, for example because another cluster has taken over its
    /// addresses.
    ///
    /// That is assumed once `stranger` has reported a refusal by all endpoints for longer than the session timeout. By
    /// then the sessions have expired, and the application must be notified.
    fn end_sessions_if_cluster_gone(&mut self) {
        let Some(refusal) = self.stranger() else {
            self.refused_since_ns = None;
            return;
        };
        let since_ns = *self.refused_since_ns.get_or_insert(self.now_ns);
        let timeout_ns = u64::from(self.options.session_timeout_ms) * 1_000_000;
        if self.now_ns - since_ns > timeout_ns {
            let keys: Vec<SessionKey> = self.sessions.keys().collect();
            for key in keys {
                self.end_session(key, refusal);
            }
        }
    }

    /// Returns whether the session is waiting for a link to become ready.
    fn is_waiting(&self, key: SessionKey) -> bool {
        self.sessions
            .get(key)
            .is_some_and(|session| session.binding == Binding::Waiting)
    }

    /// Returns the number of the link to `target`. Creates the link if it does not exist.
    pub(super) fn link_to(&mut self, target: Target) -> u32 {
        if let Some(link) = self.link_by_target.get(&target) {
            return *link;
        }
        let number = u32::try_from(self.links.len()).expect("a client has few links");
        self.links.push(Link::new(target));
        self.link_by_target.insert(target, number);
        number
    }

    /// Dials an idle link, or sets a timer if the link is still backing off.
    pub(super) fn ensure_dialed(&mut self, number: u32) {
        let Some(link) = self.links.get(number as usize) else {
            return;
        };
        if link.state != LinkState::Idle {
            return;
        }
        if link.retry_at_ns > self.now_ns {
            self.timers.insert((link.retry_at_ns, Timer::Dial(number)));
            return;
        }
        let Some((address, address_kind)) = self.address_for(link.target, link.address_kind) else {
            return;
        };
        let Some(link) = self.links.get_mut(number as usize) else {
            return;
        };
        link.become_dialing(address.clone(), address_kind);
        let connection = ConnectionId {
            link: number,
            generation: link.generation,
        };
        self.dials.push_back(Dial {
            connection,
            address,
        });
        if address_kind == AddressKind::NodeAddress {
            self.arm_slow_dial_timer(connection);
        }
        self.arm_silence_timer(connection);
    }

    /// Closes a connection from the client's side, and handles that as a failure of its link.
    pub(super) fn hang_up(&mut self, connection: ConnectionId, reason: &str) {
        if self.link(connection).is_some() {
            self.hangups.push_back(connection);
            self.fail_link(connection, reason);
        }
    }

    /// Handles a failed dial or the end of a connection. Starts the link's backoff, and retries whatever used the link:
    /// sessions, queries, and a request for the map.
    fn fail_link(&mut self, connection: ConnectionId, reason: &str) {
        self.dials.retain(|dial| dial.connection != connection);
        let (now_ns, bounds) = (self.now_ns, self.retry_bounds());
        let Some(link) = self.links.get_mut(connection.link as usize) else {
            return;
        };
        self.last_failure = Some(format!("{}: {reason}", link.address));
        link.failure = Some(reason.to_owned());
        let was_ready = link.is_ready();
        if was_ready && now_ns - link.ready_ns > STABLE_AFTER_NS {
            link.backoff.reset();
        }
        link.refused = None;
        link.become_idle();
        link.retry_at_ns = now_ns + link.backoff.next_delay_ns(&mut self.random, bounds, 0);
        let (target, address_kind) = (link.target, link.address_kind);
        // The connection never became ready, so try the other kind of address next time.
        if !was_ready {
            link.address_kind = match address_kind {
                AddressKind::NodeAddress => AddressKind::Endpoint,
                AddressKind::Endpoint => AddressKind::NodeAddress,
            };
        }
        // The node may have left or changed its address, which a new map would show. To limit the requests while a node
        // stays down, the map is requested only after 1, 2, 4, 8 ... failures.
        let may_have_moved = link.backoff.failures().is_power_of_two();
        let waiting = core::mem::take(&mut link.waiting);
        match target {
            Target::Endpoint(_) => self.endpoint_cursor += 1,
            Target::Shard { node, .. } => self.router.on_unreachable(node),
        }
        if address_kind == AddressKind::NodeAddress && !was_ready {
            self.explore_endpoints();
        }
        let is_cluster_node = was_ready || matches!(target, Target::Shard { .. });
        if may_have_moved && is_cluster_node && self.router.map().is_some() {
            self.want_map();
        }
        self.on_map_link_lost(connection);
        self.move_sessions_from(connection);
        self.rebind_waiting(waiting);
        self.on_query_link_lost(connection);
    }

    /// Moves sessions away from a failed connection. A session that was bound through it looks for its leader again. A
    /// session that read through it stops reading from that replica.
    fn move_sessions_from(&mut self, connection: ConnectionId) {
        for key in self.sessions.keys().collect::<Vec<SessionKey>>() {
            let session = self.sessions.get(key);
            let reads_there = session.is_some_and(|it| it.reader_connection() == Some(connection));
            if session.is_some_and(|it| it.connection() == Some(connection)) {
                self.unbind_and_retry(key, 0);
            }
            if reads_there {
                self.leave_reader(key);
            }
        }
    }

    /// Rebinds sessions that were waiting for a link that has failed or was reset.
    pub(super) fn rebind_waiting(&mut self, waiting: Vec<SessionKey>) {
        for key in waiting {
            if self.is_waiting(key) {
                self.unbind_and_retry(key, 0);
            }
        }
    }

    /// Returns the node that a connection was dialed for, or `None` if it was dialed for an endpoint or has ended.
    pub(super) fn node_of(&self, connection: ConnectionId) -> Option<NodeId> {
        match self.link(connection)?.target {
            Target::Endpoint(_) => None,
            Target::Shard { node, .. } => Some(node),
        }
    }

    /// Returns the number of a link to a shard of a node, and creates the link if needed. The client can have several
    /// parallel links to each shard, called *lanes*. The lane is `lane_seed` modulo the number of lanes.
    pub(super) fn shard_link(&mut self, node: NodeId, shard: ShardId, lane_seed: u32) -> u32 {
        let lanes = u32::from(self.options.connections_per_shard.max(1));
        let lane = u16::try_from(lane_seed % lanes).expect("there are at most 65,535 lanes");
        self.link_to(Target::Shard { node, shard, lane })
    }

    /// Returns the link of a connection, or `None` if that connection has ended.
    pub(super) fn link(&self, connection: ConnectionId) -> Option<&Link> {
        let link = self.links.get(connection.link as usize)?;
        (link.generation == connection.generation && link.state != LinkState::Idle).then_some(link)
    }

    pub(super) fn link_mut(&mut self, connection: ConnectionId) -> Option<&mut Link> {
        let link = self.links.get_mut(connection.link as usize)?;
        (link.generation == connection.generation && link.state != LinkState::Idle).then_some(link)
    }

    /// Returns the id of a link's current connection, if the link is ready.
    pub(super) fn ready_connection(&self, number: u32) -> Option<ConnectionId> {
        let link = self.links.get(number as usize)?;
        link.is_ready().then_some(ConnectionId {
            link: number,
            generation: link.generation,
        })
    }

    /// Calls `write` to append request frames to a connection's output buffer.
    pub(super) fn write(&mut self, connection: ConnectionId, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        let before_bytes = link.out.len();
        write(&mut link.out);
        self.on_written(connection, before_bytes);
    }

    /// Must be called after request frames were appended to a connection's output buffer. `before_bytes` is the
    /// buffer's length before the append. Queues the connection for sending, and starts the response timeout.
    pub(super) fn on_written(&mut self, connection: ConnectionId, before_bytes: usize) {
        if let Some(link) = self.link_mut(connection) {
            link.add_checksums(before_bytes);
        }
        if before_bytes == 0 {
            self.unsent.push_back(connection);
        }
        self.arm_silence_timer(connection);
    }

    /// Starts the timer that detects a silent connection, unless it is already running. The timer fires after at most
    /// `PROBE_AFTER_NS`, so that the client can check for a new leader before the response timeout ends.
    fn arm_silence_timer(&mut self, connection: ConnectionId) {
        let now_ns = self.now_ns;
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        link.silent_since_ns.get_or_insert(now_ns);
        let was_armed = core::mem::replace(&mut link.is_silence_armed, true);
        if !was_armed {
            let due_ns = now_ns + self.options.silence_ns.min(PROBE_AFTER_NS);
            self.timers.insert((due_ns, Timer::Silence(connection)));
        }
    }

    /// Returns the first and the largest backoff, in nanoseconds, before jitter is applied.
    pub(super) fn retry_bounds(&self) -> core::ops::Range<u64> {
        self.options.retry_ns_min..self.options.retry_ns_max
    }
}
