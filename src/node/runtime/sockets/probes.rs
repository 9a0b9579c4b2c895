//! Decides which addresses a shard probes. A *probe* is a short connection that finds out which process answers at an
//! address.
//!
//! Probes keep processes out of the cluster that must not take part, such as one that runs on a copy of a node's data
//! directory. The *table of nodes* is the cluster's list of members and addresses. The real node is the process that
//! answers at the node's address in that table. Three kinds of address are probed:
//!
//! * **This node's own address.** If this process answers, the address is not probed again. If another process answers
//!   as this node, this process exits. Any other result proves nothing, for example if the port is forwarded. The
//!   node's first shard then repeats the probe later.
//! * **The address of a given-up node.** That is a former node that may have missed a *forced recovery*, in which an
//!   operator lets the cluster continue without a quorum. If the node answers, it is normally sent the table of nodes.
//!   It then sees that it was excluded, and exits.
//! * **The address of a contested node.** Two processes claim to be that node. The shard accepts the process that
//!   answers at the address, and refuses the other.
//!
//! A probe is dialed like a *peer* (a shard of another node), but has the shard id [`ShardId::ANY`], and never becomes
//! an established connection.
//!
//! When a shard has learned its own address, it delays dialing real peers until the first probe of that address has
//! ended, but for at most `FIRST_PROBE_WAIT`. This keeps a copy out of the cluster while the original is reachable.

use crate::runtime::clock::nanoseconds;
use crate::runtime::limits::{FIRST_PROBE_WAIT, LOCATIONS_POLL_INTERVAL};
use margay_engine::shard::{NodeLocations, PeerAddress, PeerId};
use margay_types::ShardId;

/// Returns whether `peer` stands for a probe, and not for a real peer.
pub(super) fn is_probe(peer: PeerId) -> bool {
    peer.shard == ShardId::ANY
}

/// The probing state of a shard, and the shard's list of real peers, to which the probes are added.
#[derive(Debug, Default)]
pub(super) struct Probes {
    /// The real peers that the shard wants to be connected to.
    peers: Vec<PeerAddress>,
    /// The addresses to probe, as last fetched from the shard.
    locations: NodeLocations,
    /// The addresses that need no more probes. An address is added in two cases:
    ///
    /// * This process has answered at its own address.
    /// * An unexpected node has answered at the address of a given-up or contested node. `refresh` removes a contested
    ///   node's address again, so its probes continue.
    finished: Vec<PeerAddress>,
    /// The time before which no real peer is dialed. It is `None` until the first probe of this node's own address is
    /// scheduled, and 0 once that probe has ended.
    peers_wait_until_ns: Option<u64>,
    /// The time at which `locations` is due to be fetched again.
    next_refresh_ns: u64,
}

impl Probes {
    /// Replaces the list of real peers that the shard wants to be connected to.
    pub(super) fn set_peers(&mut self, peers: Vec<PeerAddress>) {
        self.peers = peers;
    }

    /// Returns whether it is time to fetch the `NodeLocations` from the shard again.
    pub(super) fn is_due(&self, now_ns: u64) -> bool {
        self.next_refresh_ns <= now_ns
    }

    /// Ends the periodic fetching of the `NodeLocations`. Called when the shard stops.
    pub(super) fn stop_refreshing(&mut self) {
        self.next_refresh_ns = u64::MAX;
    }

    /// Returns whether real peers may be dialed. Returns `false` while the shard waits for the first probe of its own
    /// address.
    pub(super) fn can_dial_peers(&self, now_ns: u64) -> bool {
        self.peers_wait_until_ns.is_none_or(|it| it <= now_ns)
    }

    /// Called when an attempt to dial `peer` has ended without an established connection. If that was the probe of this
    /// node's own address, real peers may be dialed from now on.
    pub(super) fn on_dial_ended(&mut self, peer: PeerId) {
        if self
            .locations
            .own
            .as_ref()
            .is_some_and(|own| own.peer == peer)
        {
            self.peers_wait_until_ns = Some(0);
        }
    }

    /// Returns whether `probed` is a given-up node that should be sent the table of nodes.
    ///
    /// Returns `false` if this node was ever moved to another address. It could then be a copy that an operator has
    /// started elsewhere, to rehearse a forced recovery. The copy's table lists real nodes as given up, and would make
    /// them exit.
    pub(super) fn should_send_table(&self, probed: &PeerAddress) -> bool {
        self.locations.given_up.contains(probed) && !self.locations.is_moved
    }

    /// Records that an address needs no more probes.
    pub(super) fn finish_probing(&mut self, probed: PeerAddress) {
        self.finished.push(probed);
    }

    /// Stores the shard's current `locations`, and returns all addresses to dial: the real peers and the probes.
    pub(super) fn refresh(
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
        self.finished
            .retain(|it| own.as_ref() == Some(it) || given_up.contains(it));
        let Some(own) = own else {
            return self.peers.clone();
        };
        let until_ns = now_ns + nanoseconds(FIRST_PROBE_WAIT);
        let awaits_first_probe = now_ns < *self.peers_wait_until_ns.get_or_insert(until_ns);
        // A probe can make a given-up node exit, so a copy must not send one. Probe given-up nodes only after this
        // process has answered at its own address, which proves that it is the real node. The shard restricts the list
        // further: see its `node_locations`.
        let probed = match self.finished.contains(own) {
            true => given_up.as_slice(),
            false if awaits_first_probe || shard == ShardId::FIRST => std::slice::from_ref(own),
            false => &[],
        };
        let probed = probed.iter().filter(|it| !self.finished.contains(it));
        self.peers
            .iter()
            .chain(probed)
            .chain(contested)
            .cloned()
            .collect()
    }
}
