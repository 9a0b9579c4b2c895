//! Checks that the *endpoints* (the addresses that the user gave) of a new client lead to one cluster.
//!
//! An address may have been reassigned to a node of another cluster. A client that used the first cluster that answers
//! could then write to the wrong one. So as soon as one endpoint has reported its cluster, the client dials the others
//! and asks them too. Connecting fails if two of them report different clusters.
//!
//! An endpoint that refuses the connection causes no wait, and one that is silent only a short one. Blank nodes do not
//! count, and neither do clusters with another name than the application expects.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{LinkState, Target};
use crate::protocol::state::sightings::Sighting;
use crate::protocol::state::timer::Timer;
use margay_wire::admin::{self, Formation, NodeInfoRequest};
use margay_wire::client::{Answer, Response};
use margay_wire::{Refusal, WireError};

/// How long the client waits for silent endpoints after the first endpoint has reported its cluster.
/// Test: `a_silent_endpoint_does_not_keep_a_client_from_connecting`.
const SILENT_TIMEOUT_NS: u64 = 500_000_000;

/// How long the client waits for silent endpoints after a majority of the endpoints has reported a cluster.
const MAJORITY_GRACE_NS: u64 = 100_000_000;

/// The request number with which the client asks an endpoint for its cluster. It differs from the number of a map
/// request only in `sequence`.
pub(super) const SIGHTING_REQUEST: RequestNumber = RequestNumber {
    sequence: 2,
    ..RequestNumber::plain(RequestKind::Map)
};

impl Protocol {
    /// Makes the client compare the clusters of its endpoints, if it has several. Call this before the client connects.
    pub(crate) fn compare_endpoints(&mut self) {
        if self.endpoints.len() > 1 {
            self.sightings.open();
        }
    }

    /// Returns whether the comparison waits for an endpoint that is connected or being dialed.
    pub(crate) fn is_comparing_endpoints(&self) -> bool {
        let mut links = (0..).zip(&self.links);
        links.any(|(number, link)| link.state != LinkState::Idle && self.awaits_sighting(number))
    }

    /// Returns a description of the endpoints if the comparison has found different clusters.
    pub(crate) fn endpoint_conflict(&self) -> Option<String> {
        self.sightings.conflict()
    }

    /// Returns whether the link with this number leads to an endpoint that has yet to report its cluster.
    pub(super) fn awaits_sighting(&self, number: u32) -> bool {
        self.sightings.lacks(number) && self.links[number as usize].targets_endpoint()
    }

    /// Asks the node of a connection that has become ready for its cluster, if the comparison needs that.
    pub(super) fn request_sighting(&mut self, connection: ConnectionId) {
        if self.awaits_sighting(connection.link) {
            self.write(connection, |out| {
                let written = admin::write_request(out, SIGHTING_REQUEST.pack(), &NodeInfoRequest);
                written.expect("an empty request fits in a frame");
            });
        }
    }

    /// Handles the answer to `SIGHTING_REQUEST`.
    pub(super) fn on_sighting(
        &mut self,
        connection: ConnectionId,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let formation = match response.answer {
            Answer::Done(output) => admin::read_answer::<NodeInfoRequest>(output)?.formation,
            Answer::Refused(_) => Formation::Blank,
        };
        let (Formation::Member { cluster, name, .. }, Some(link)) =
            (formation, self.link(connection))
        else {
            self.sightings.record(connection.link, None);
            return Ok(());
        };
        let is_candidate = self
            .maps
            .expected_name
            .as_ref()
            .is_none_or(|it| *it == name);
        let address = link.address.clone();
        let sighting = is_candidate.then_some(Sighting {
            address,
            cluster,
            name,
        });
        if let Some(count) = self.sightings.record(connection.link, sighting) {
            self.await_other_endpoints(count);
        }
        // The handshake of this connection has named no cluster, so the node could not refuse it.
        if self.router.map().is_some_and(|map| map.cluster != cluster) {
            let refusal = Refusal::OtherCluster;
            self.hang_up_refused(connection, Some(refusal), &refusal.to_string());
        }
        Ok(())
    }

    /// Called when `count` endpoints have reported a cluster. Dials the others, and limits the wait for them.
    fn await_other_endpoints(&mut self, count: usize) {
        if count == 1 {
            for position in 0..self.endpoints.len() {
                let number = self.link_to(Target::Endpoint(position));
                self.ensure_dialed(number);
            }
        }
        let wait_ns = match count * 2 > self.endpoints.len() {
            true => MAJORITY_GRACE_NS,
            false => SILENT_TIMEOUT_NS,
        };
        self.timers
            .insert((self.now_ns + wait_ns, Timer::Sightings));
    }
}
