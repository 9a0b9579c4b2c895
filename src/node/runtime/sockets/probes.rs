//! Addresses that a core greets although no peer is there.
//!
//! ```text
//!   the node's own address ─┬─ this process answers ────> no more probes
//!                           ├─ another life of the node ─> this process ends
//!                           └─ silence ─────────────────> again later: the port may be forwarded
//!   a given-up node ─────────── it answers ──────────────> it gets the table of nodes, and ends
//!   a contested node ────────── it answers ──────────────> the shard keeps that process, and refuses the other
//! ```
//!
//! A probe is a link whose shard is [`ShardId::ANY`]. It is dialed like any other, and never comes up. A core dials no
//! peer before its first probe has ended, so a copy takes no part while the original can be seen.

use crate::runtime::clock::nanoseconds;
use crate::runtime::limits::{FIRST_PROBE_WAIT, LOCATIONS_POLL_INTERVAL};
use margay_engine::shard::{NodeLocations, PeerAddress, PeerId};
use margay_types::ShardId;
use margay_wire::{Checksums, Hello};

/// Is this the link of a probe?
pub(super) fn is_probe(peer: PeerId) -> bool {
    peer.shard == ShardId::ANY
}

/// The probes of a core, and the peers beside them.
#[derive(Debug, Default)]
pub(super) struct Probes {
    peers: Vec<PeerAddress>,
    locations: NodeLocations,
    /// The addresses that need no more probes: this process has answered there, or another node than the expected one.
    settled: Vec<PeerAddress>,
    /// Peers wait for the first probe until then. `None` before that probe.
    peers_wait_until_ns: Option<u64>,
    next_refresh_ns: u64,
}

impl Probes {
    /// The shard wants these peers.
    pub(super) fn set_peers(&mut self, peers: Vec<PeerAddress>) {
        self.peers = peers;
    }

    /// Is it time to ask the shard for its places again?
    pub(super) fn is_due(&self, now_ns: u64) -> bool {
        self.next_refresh_ns <= now_ns
    }

    /// The core stops, and dials no more.
    pub(super) fn stop(&mut self) {
        self.next_refresh_ns = u64::MAX;
    }

    /// May peers be dialed?
    pub(super) fn can_dial_peers(&self, now_ns: u64) -> bool {
        self.peers_wait_until_ns.is_none_or(|it| it <= now_ns)
    }

    /// An attempt to reach an address has ended, in whatever way.
    pub(super) fn on_ended(&mut self, peer: PeerId) {
        if self
            .locations
            .own
            .as_ref()
            .is_some_and(|own| own.peer == peer)
        {
            self.peers_wait_until_ns = Some(0);
        }
    }

    /// Is this the probe of a given-up node that gets the table of nodes? A moved node may be a copy that was recovered
    /// for a rehearsal, and the real nodes would take it for their peer. So it only asks who answers.
    pub(super) fn should_send_table(&self, probed: &PeerAddress) -> bool {
        self.locations.given_up.contains(probed) && !self.locations.is_moved
    }

    /// Must the given-up node that has sent this hello be left alone? An older binary believes any table, also that of
    /// a copy.
    pub(super) fn must_leave_alone(&self, probed: &PeerAddress, hello: &Hello) -> bool {
        self.locations.given_up.contains(probed)
            && self.locations.has_moves
            && !Checksums::are_known_by(hello)
    }

    /// An address needs no more probes.
    pub(super) fn settle(&mut self, probed: PeerAddress) {
        self.settled.push(probed);
    }

    /// All links that the core should have, now that its shard has these places.
    pub(super) fn links(
        &mut self,
        locations: NodeLocations,
        shard: ShardId,
        now_ns: u64,
    ) -> Vec<PeerAddress> {
        self.locations = locations;
        self.next_refresh_ns = self
            .next_refresh_ns
            .max(now_ns + nanoseconds(LOCATIONS_POLL_INTERVAL));
        let NodeLocations {
            own,
            given_up,
            contested,
            ..
        } = &self.locations;
        self.settled
            .retain(|it| own.as_ref() == Some(it) || given_up.contains(it));
        let Some(own) = own else {
            return self.peers.clone();
        };
        let until_ns = now_ns + nanoseconds(FIRST_PROBE_WAIT);
        let is_first = now_ns < *self.peers_wait_until_ns.get_or_insert(until_ns);
        // Only a node that has found itself ends others. The shard has further doubts: see its `locations`.
        let probed = match self.settled.contains(own) {
            true => given_up.as_slice(),
            false if is_first || shard == ShardId::FIRST => std::slice::from_ref(own),
            false => &[],
        };
        let probed = probed.iter().filter(|it| !self.settled.contains(it));
        self.peers
            .iter()
            .chain(probed)
            .chain(contested)
            .cloned()
            .collect()
    }
}
