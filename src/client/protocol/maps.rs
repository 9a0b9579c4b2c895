//! Gets the map from the cluster, and tries other nodes when it does not arrive.
//!
//! ```text
//!   wanted ──> asked at a ready connection ──> answered
//!     ^            │ refused, lost, or late
//!     └── pause ───┘ try the next address
//! ```

use super::Protocol;
use super::number::{Kind, Number};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{Link, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_wire::WireError;
use margay_wire::admin::{ClusterMap, MapFields, MapNode};
use margay_wire::client::{Answer, Response};

/// While there is no connection, the next address is tried after this time: the first node may be frozen.
const NEXT_ADDRESS_NS: u64 = 200_000_000;

impl Protocol {
    /// Asks for a newer map, which [`Self::map`] returns after it has arrived.
    pub fn refresh_map(&mut self) {
        self.ask_for_map();
    }

    /// Asks for a newer map and returns its number. [`Self::has_map`] says when it has arrived. A map that was
    /// requested earlier does not count, because it may lack what the caller already knows.
    pub(crate) fn ask_for_map(&mut self) -> u64 {
        if self.maps.asked.is_some() {
            self.maps.is_wanted_again = true;
            return self.maps.asked_count + 1;
        }
        self.want_map();
        match self.maps.asked {
            Some(_) => self.maps.asked_count,
            None => self.maps.asked_count + 1,
        }
    }

    /// Whether the map with this number, or a later one, has arrived.
    pub(crate) const fn has_map(&self, number: u64) -> bool {
        self.maps.answered >= number
    }

    /// Whether a map was requested that has not arrived yet.
    #[must_use]
    pub const fn is_map_wanted(&self) -> bool {
        self.maps.is_wanted
    }

    /// The map is missing or wrong. Requests it on a ready connection, or dials one.
    pub(super) fn want_map(&mut self) {
        self.maps.is_wanted = true;
        self.ask_map();
    }

    /// The map is missing, or lacks a group. Other nodes may have a newer one.
    pub(super) fn want_newer_map(&mut self) {
        if self.router.map().is_some() {
            self.want_next_endpoint();
        }
        self.want_map();
    }

    pub(super) fn ask_map(&mut self) {
        if !self.maps.is_wanted
            || self.maps.asked.is_some()
            || self.maps.paused_until_ns > self.now_ns
        {
            return;
        }
        // After a refusal, this asks on another connection, and also dials the next address.
        let count = self.links.len();
        let ready = (0..count).find_map(|at| {
            let number = at.wrapping_add(self.endpoint_cursor) % count;
            u32::try_from(number)
                .ok()
                .and_then(|number| self.ready(number))
        });
        if ready.is_none() || self.maps.backoff.failures() > 0 {
            self.want_next_endpoint();
        }
        let Some(connection) = ready else {
            self.look_at_map_in(NEXT_ADDRESS_NS);
            return;
        };
        self.maps.asked = Some(connection);
        self.maps.asked_count += 1;
        self.look_at_map_in(self.options.silence_ns);
        let number = Number::plain(Kind::Map).pack();
        let fields = self.map_fields(connection);
        self.write(connection, |out| fields.write_request(out, number));
    }

    /// The fields of the map that the server has. If the slots are not among them, no keyspace is spread.
    fn map_fields(&self, connection: ConnectionId) -> MapFields {
        MapFields::of_protocol(self.link(connection).map_or(0, |link| link.protocol))
    }

    fn look_at_map_in(&mut self, time_ns: u64) {
        self.maps.late_ns = self.now_ns + time_ns;
        self.timers.insert((self.maps.late_ns, Timer::Map));
    }

    /// Called when the pause is over, or when no map has arrived in time. In the second case, tries another address or
    /// connection.
    pub(super) fn on_map_timer(&mut self) {
        if self.maps.is_wanted && self.maps.late_ns <= self.now_ns {
            self.endpoint_cursor += 1;
            if self.maps.asked.is_some() {
                self.pause_map();
            }
        }
        self.ask_map();
    }

    /// Dials the address whose turn it is, unless it is connected.
    fn want_next_endpoint(&mut self) {
        let place = self.endpoint_cursor % self.endpoints.len();
        let link = self.link_to(Target::Endpoint(place));
        self.want_link(link);
    }

    /// No map arrived. Asks again after a delay.
    pub(super) fn pause_map(&mut self) {
        let bounds = self.retry_bounds();
        self.maps.asked = None;
        let due_ns = self.now_ns + self.maps.backoff.delay_ns(&mut self.random, bounds, 0);
        self.maps.paused_until_ns = due_ns;
        self.maps.late_ns = u64::MAX;
        self.timers.insert((due_ns, Timer::Map));
    }

    pub(super) fn on_map_link_lost(&mut self, connection: ConnectionId) {
        if self.maps.asked == Some(connection) {
            self.maps.asked = None;
        }
        if self.maps.is_wanted && self.maps.asked.is_none() {
            self.pause_map();
        }
    }

    /// Handles the answer to a map request: a map, or a refusal.
    pub(super) fn on_map_answer(
        &mut self,
        connection: ConnectionId,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let Answer::Done(output) = response.answer else {
            self.endpoint_cursor += 1;
            self.pause_map();
            return Ok(());
        };
        let map = ClusterMap::decode(output, self.map_fields(connection))?;
        let known = self.router.map().map(|map| map.nodes.clone());
        let is_newer = self.router.install(map);
        self.maps.asked = None;
        self.maps.answered = self.maps.asked_count;
        self.maps.is_wanted = core::mem::take(&mut self.maps.is_wanted_again);
        self.maps.backoff.reset();
        if !is_newer {
            // The node may be cut off from the others, so the next request goes elsewhere.
            self.endpoint_cursor += 1;
        }
        self.leave_replaced(&known.unwrap_or_default());
        self.on_map();
        self.ask_map();
        Ok(())
    }

    /// Closes the connections to nodes whose place another one has taken. They may still run, and know no leader.
    fn leave_replaced(&mut self, known: &[MapNode]) {
        for old in known {
            let map = self.router.map();
            let place = map.and_then(|map| map.node(old.node));
            if place.is_none_or(|place| place.incarnation == old.incarnation) {
                continue;
            }
            let links = (0..).zip(&self.links);
            let is_there =
                |link: &Link| matches!(link.target, Target::Shard { node, .. } if node == old.node);
            let links = links.filter(|(_, link)| is_there(link) && link.state != LinkState::Idle);
            let left: Vec<_> = links
                .map(|(link, it)| ConnectionId {
                    link,
                    life: it.life,
                })
                .collect();
            for connection in left {
                self.hang_up(connection, "another node has its place");
            }
        }
    }
}
