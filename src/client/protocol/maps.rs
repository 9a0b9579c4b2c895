//! Fetches the *map*, which lists the cluster's nodes, groups and keyspaces.
//!
//! The client begins with its *endpoints*, the addresses that the user gave, and requests the map on a ready
//! connection. If the request is refused, times out or loses its connection, the client pauses and tries another
//! endpoint or node. This *search* ends when the client *accepts* a map.
//!
//! A map is *unconfirmed* if its sender had no contact with a quorum of group 0, the Raft group that holds the
//! cluster's metadata. Such a map may be arbitrarily old. The client uses it for routing if it has no newer one, but
//! keeps searching for up to `CONFIRMED_MAP_TIMEOUT_NS` before it accepts the map.
//!
//! Map requests are numbered, so that a caller can wait for a map that was requested after its call.
//!
//! The first map decides which cluster the client belongs to. If the application expects a certain cluster name, the
//! client checks a node's cluster name before it requests that first map.

use super::Protocol;
use super::contacts::CHECK_INTERVAL_NS;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_wire::admin::{self, ClusterMap, Formation, MapFields, NodeInfoRequest};
use margay_wire::client::{Answer, Response};
use margay_wire::{Refusal, WireError};

/// While no connection is ready, the client dials a further address at this interval, in case the nodes dialed so far
/// hang.
const NEXT_DIAL_DELAY_NS: u64 = 200_000_000;

/// How long the client keeps looking for a confirmed map while it receives only unconfirmed ones. After this time, it
/// accepts an unconfirmed map at once. That lets it use the other groups, which keep serving while group 0 has no
/// quorum.
const CONFIRMED_MAP_TIMEOUT_NS: u64 = 800_000_000;

/// The longest time for which `cross_check` waits for endpoints that have not answered yet.
const CROSS_CHECK_NS: u64 = 250_000_000;

/// The request number with which the client asks a node for the name of its cluster. It differs from the number of a
/// map request only in `sequence`.
const NAME_REQUEST: RequestNumber = RequestNumber {
    sequence: 1,
    ..RequestNumber::plain(RequestKind::Map)
};

impl Protocol {
    /// Restricts the client to the cluster with this name. An address that belongs to another cluster is treated as if
    /// it had refused the connection. Call this before the client connects.
    pub fn expect_cluster(&mut self, name: &str) {
        self.maps.expected_name = Some(name.to_owned());
    }

    /// Requests a newer map of the cluster. [`Self::map`] returns that map once it has arrived.
    pub fn refresh_map(&mut self) {
        self.request_fresh_map();
    }

    /// Requests a map that is at least as recent as this call, and returns a request number to pass to
    /// [`Self::has_accepted_map`].
    ///
    /// If a request is already in flight, its answer may lack changes that the caller knows of. The returned number is
    /// then that of the following request.
    pub(crate) fn request_fresh_map(&mut self) -> u64 {
        if self.maps.request_on.is_some() {
            self.maps.must_repeat = true;
            return self.maps.last_request + 1;
        }
        self.want_map();
        match self.maps.request_on {
            Some(_) => self.maps.last_request,
            None => self.maps.last_request + 1,
        }
    }

    /// Returns whether the client has accepted a map as the answer to request `number` or to a later request.
    pub(crate) const fn has_accepted_map(&self, number: u64) -> bool {
        self.maps.last_accepted >= number
    }

    /// Returns whether any map has arrived for request `number` or a later request. Unlike `has_accepted_map`, this
    /// does not require that the map was accepted.
    pub(crate) const fn has_any_map(&self, number: u64) -> bool {
        self.maps.last_received >= number
    }

    /// Returns whether a search for a map is in progress.
    #[must_use]
    pub const fn is_map_wanted(&self) -> bool {
        self.maps.is_active
    }

    /// Starts a search for a map, unless one is in progress. Called when the map is missing or may be outdated.
    pub(super) fn want_map(&mut self) {
        self.maps.is_active = true;
        self.request_map_if_wanted();
    }

    /// Starts a search like `want_map`. If the client already has a map, also dials an endpoint, whose node may have a
    /// newer map. Called when the client finds no node to ask for a group.
    pub(super) fn want_newer_map(&mut self) {
        if self.router.map().is_some() {
            self.dial_next_endpoint();
        }
        self.want_map();
    }

    /// Sends the map request if a map is wanted, unless a request is in flight or the client is pausing.
    pub(super) fn request_map_if_wanted(&mut self) {
        if !self.maps.is_active
            || self.maps.request_on.is_some()
            || self.maps.paused_until_ns > self.now_ns
        {
            return;
        }
        // Choose a ready connection. Prefer those whose last map was neither unconfirmed nor in need of `cross_check`
        // (`unconfirmed_map` is then 0), and among them the first from `endpoint_cursor` on. The cursor advances after
        // a failed request, so that the requests rotate.
        let count = self.links.len();
        let rotated = (0..count).map(|at| at.wrapping_add(self.endpoint_cursor) % count);
        let ready = rotated.filter_map(|number| self.ready_connection(u32::try_from(number).ok()?));
        let ready = ready.min_by_key(|it| self.link(*it).map(|link| link.unconfirmed_map));
        if ready.is_none() || self.maps.backoff.failures() > 0 {
            self.dial_next_endpoint();
            self.dial_another_node();
        }
        let Some(connection) = ready else {
            self.arm_map_timer(NEXT_DIAL_DELAY_NS);
            return;
        };
        self.maps.request_on = Some(connection);
        self.maps.last_request += 1;
        self.arm_map_timer(self.options.silence_ns);
        if self.router.map().is_some() || self.maps.expected_name.is_none() {
            return self.send_map_request(connection);
        }
        self.write(connection, |out| {
            let written = admin::write_request(out, NAME_REQUEST.pack(), &NodeInfoRequest);
            written.expect("an empty request fits in a frame");
        });
    }

    fn send_map_request(&mut self, connection: ConnectionId) {
        let number = RequestNumber::plain(RequestKind::Map).pack();
        let fields = self.map_fields(connection);
        self.write(connection, |out| fields.write_request(out, number));
    }

    /// Returns the optional fields of the map that this connection's server supports.
    fn map_fields(&self, connection: ConnectionId) -> MapFields {
        MapFields::of_protocol(self.link(connection).map_or(0, |link| link.protocol))
    }

    fn arm_map_timer(&mut self, delay_ns: u64) {
        self.maps.timeout_at_ns = self.now_ns + delay_ns;
        self.timers.insert((self.maps.timeout_at_ns, Timer::Map));
    }

    /// Called when the pause before the next request has ended, or when no map has arrived in time. After such a
    /// timeout, the search moves on to another address or connection.
    pub(super) fn on_map_timer(&mut self) {
        if self.maps.is_active && self.maps.timeout_at_ns <= self.now_ns {
            self.endpoint_cursor += 1;
            if self.maps.request_on.is_some() {
                self.pause_search();
            }
        }
        self.request_map_if_wanted();
    }

    /// Dials the endpoint at the cursor, unless it is already connected or being dialed.
    fn dial_next_endpoint(&mut self) {
        let position = self.endpoint_cursor % self.endpoints.len();
        let link = self.link_to(Target::Endpoint(position));
        self.ensure_dialed(link);
    }

    /// Gives up the current map request, and sends the next request after a backoff delay.
    pub(super) fn pause_search(&mut self) {
        let bounds = self.retry_bounds();
        let pause_ns = self.maps.backoff.next_delay_ns(&mut self.random, bounds, 0);
        self.pause_search_for(pause_ns);
    }

    fn pause_search_for(&mut self, pause_ns: u64) {
        self.maps.request_on = None;
        let due_ns = self.now_ns + pause_ns;
        self.maps.paused_until_ns = due_ns;
        self.maps.timeout_at_ns = u64::MAX;
        self.timers.insert((due_ns, Timer::Map));
    }

    pub(super) fn on_map_link_lost(&mut self, connection: ConnectionId) {
        if self.maps.request_on == Some(connection) {
            self.maps.request_on = None;
        }
        if self.maps.is_active && self.maps.request_on.is_none() {
            self.pause_search();
        }
    }

    /// Handles the answer to a request for the map or the name of the cluster.
    pub(super) fn on_map_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        match response.answer {
            Answer::Refused(_) => self.ask_elsewhere(),
            Answer::Done(output) if number == NAME_REQUEST => {
                let info = admin::read_answer::<NodeInfoRequest>(output)?;
                self.on_cluster_name(connection, info.formation);
            }
            Answer::Done(output) => {
                let map = ClusterMap::decode(output, self.map_fields(connection))?;
                self.on_map_received(connection, map);
            }
        }
        Ok(())
    }

    /// Gives up the current request, and moves the search on to the next address after a backoff delay.
    fn ask_elsewhere(&mut self) {
        self.endpoint_cursor += 1;
        self.pause_search();
    }

    /// Handles a node's answer to `NAME_REQUEST`. `formation` says which cluster the node belongs to, if any. Requests
    /// the map if that is the expected cluster.
    fn on_cluster_name(&mut self, connection: ConnectionId, formation: Formation) {
        let expected = self.maps.expected_name.clone().unwrap_or_default();
        match formation {
            Formation::Blank => self.ask_elsewhere(),
            Formation::Member { name, .. } if name == expected => self.send_map_request(connection),
            Formation::Member { name, .. } => {
                let reason = format!("it belongs to cluster {name}, not to {expected}");
                self.hang_up_refused(connection, Some(Refusal::OtherCluster), &reason);
            }
        }
    }

    fn on_map_received(&mut self, connection: ConnectionId, received: ClusterMap) {
        match self.router.map().map(|previous| previous.cluster) {
            None => {
                self.timers
                    .insert((self.now_ns + CHECK_INTERVAL_NS, Timer::Contacts));
            }
            // The handshake checks the cluster only once the client has a map. So a connection that was made before the
            // first map arrived may lead to another cluster.
            Some(cluster) if cluster != received.map.cluster => {
                let refusal = Refusal::OtherCluster;
                return self.hang_up_refused(connection, Some(refusal), &refusal.to_string());
            }
            Some(_) => {}
        }
        let (previous, is_unconfirmed) = (self.router.nodes().to_vec(), received.is_unconfirmed);
        let (now_ns, number) = (self.now_ns, self.maps.last_request);
        let needs_cross_check = received.misses_nodes && self.maps.last_accepted == 0;
        if !self.router.install(received) {
            // The map is not newer than the client's. The node may be cut off from the others, so advance the cursor
            // that selects the connection for the next request.
            self.endpoint_cursor += 1;
        }
        if let Some(link) = self.link_mut(connection) {
            // A map is *suspect* if it is unconfirmed or needs a cross-check. Record the number of the request that got
            // such a map on this link, or 0 if the map is trusted.
            link.unconfirmed_map = if is_unconfirmed || needs_cross_check {
                number
            } else {
                0
            };
        }
        (self.maps.last_received, self.maps.received_ns) = (number, now_ns);
        let since_ns = self.maps.unconfirmed_since_ns.or(Some(now_ns));
        self.maps.unconfirmed_since_ns = since_ns.filter(|_| is_unconfirmed);
        match self.maps.unconfirmed_since_ns {
            Some(since_ns) if now_ns - since_ns < CONFIRMED_MAP_TIMEOUT_NS => self.pause_search(),
            Some(_) | None if needs_cross_check => self.cross_check(),
            Some(_) | None => self.accept_map(),
        }
        self.on_nodes_changed(&previous);
        if is_unconfirmed {
            self.dial_next_endpoint();
            self.dial_another_node();
        }
        self.resume_after_map();
        self.request_map_if_wanted();
    }

    /// Delays the acceptance of the first map, in order to ask the other endpoints too. Called if the sender of the map
    /// lacks a connection to some other node.
    ///
    /// Such a sender may have been left out when an operator rebuilt the cluster by a *forced recovery*. The sender
    /// would not know that, but the map of another endpoint would show it. So the client keeps asking for up to
    /// `CROSS_CHECK_NS`, as long as some endpoint may still answer.
    fn cross_check(&mut self) {
        let until_ns = *self
            .maps
            .cross_check_until_ns
            .get_or_insert(self.now_ns + CROSS_CHECK_NS);
        if self.now_ns >= until_ns {
            return self.accept_map();
        }
        let mut pauses_ns = Vec::new();
        for position in 0..self.endpoints.len() {
            let number = self.link_to(Target::Endpoint(position));
            if self.links[number as usize].generation == 0 {
                self.ensure_dialed(number);
            }
            let link = &self.links[number as usize];
            // An endpoint is worth asking if it is connected or connecting, and has not sent a suspect map. Ask a ready
            // endpoint at once, and poll one that is still connecting every 10 ms.
            if link.unconfirmed_map == 0 && link.state != LinkState::Idle {
                pauses_ns.push(if link.is_ready() {
                    0
                } else {
                    CROSS_CHECK_NS / 25
                });
            }
        }
        match pauses_ns.into_iter().min() {
            Some(pause_ns) => self.pause_search_for(pause_ns),
            None => self.accept_map(),
        }
    }

    /// Makes the client accept its first map without asking the other endpoints. The simulator uses this, because the
    /// extra connections would change the runs of its saved seeds.
    #[doc(hidden)]
    pub fn skip_cross_check(&mut self) {
        self.maps.cross_check_until_ns = Some(0);
    }

    /// Accepts the current map and ends the search. If a caller needs a later request, marks a new search as wanted.
    fn accept_map(&mut self) {
        self.maps.request_on = None;
        self.maps.last_accepted = self.maps.last_request;
        self.maps.is_active = core::mem::take(&mut self.maps.must_repeat);
        self.maps.backoff.reset();
    }
}
