//! Decides when a shard dials its *peers*, the shards of other nodes. This file does no I/O.
//!
//! The shard supplies a list of *wanted* peers, to which it should be connected. Each has a *link*, which normally goes
//! through the states `Waiting`, `Resolving`, `Dialing` and `Up`. A connection is `Up` once both sides have accepted
//! each other's *hello*, the first message, which identifies the sender. If the peer dials this shard, the link can go
//! to `Up` from any state.
//!
//! After a failed attempt or a lost connection, the link returns to `Waiting` for a back-off. The back-off doubles with
//! each failure up to `REDIAL_BACKOFF_MAX`, and is reset by a success. It has jitter, so that nodes do not all retry at
//! the same time.
//!
//! Of two nodes, the one with the smaller id normally dials. The node with the greater id dials in two cases:
//!
//! * It dials each new peer once, for example after its own start, unless the peer connects first. A restarted replica
//!   must query the other members before it votes, and should not have to wait for the other node's long back-off.
//! * Later it dials only the other node's first shard, at long intervals. This helps if the other node does not know
//!   this node or its address.
//!
//! Each attempt starts a lookup of the peer's host name unless one is in progress, because the peer may have moved. But
//! DNS may be down too, so an attempt waits for the lookup only if no address is known. Otherwise it uses the result of
//! a lookup that has completed since the previous attempt, or else the peer's last known address. An outdated address
//! is harmless, because the hello shows whether the right node has answered.
//!
//! The list of links also contains *probes*, short connections that check which process answers at an address (see
//! `probes`).

use super::probes::is_probe;
use crate::runtime::clock::nanoseconds;
use crate::runtime::limits::{
    FIRST_DIAL_DELAY, LOGGED_REASONS_MAX, PROBE_INTERVAL, REDIAL_BACKOFF_MAX, REDIAL_BACKOFF_MIN,
    REFUSAL_GRACE,
};
use crate::runtime::slots::Key;
use margay_engine::shard::{PeerAddress, PeerId};
use margay_types::{NodeId, ShardId};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The state of the link to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// There is no connection. The next attempt is not due before `until_ns`.
    Waiting { until_ns: u64 },
    /// An attempt has begun, but has no socket yet. If no address is known, it waits here for the name lookup.
    Resolving,
    /// This shard is connecting, or waits for the peer's hello.
    Dialing(Key),
    /// The connection is established.
    Up(Key),
}

/// The connection state and the dialing history of one peer.
struct Link {
    /// The peer's identity and its configured address, which may be a host name.
    wanted: PeerAddress,
    state: State,
    back_off_ns: u64,
    /// The address of the current or latest attempt.
    dialed_address: Option<SocketAddr>,
    /// The peer's last known socket address. It is set when a dial succeeds. If the peer connects first, it comes from
    /// a name lookup.
    known_address: Option<SocketAddr>,
    /// Whether `take_unresolved` has yet to start a name lookup, because the peer connected while its socket address
    /// was unknown.
    must_resolve: bool,
    /// The address that the peer's name has resolved to since the latest attempt began.
    lookup_result: Option<SocketAddr>,
    /// Whether a lookup of the peer's name is in progress.
    is_lookup_pending: bool,
    /// Whether the peer has never been dialed or connected.
    is_new: bool,
    /// The failure reasons that have been logged since the peer was last connected.
    logged_reasons: Vec<String>,
    /// The time since which the peer has refused every attempt.
    refuses_since_ns: Option<u64>,
    /// Whether the peer has refused the current attempt.
    is_refused: bool,
}

/// A peer to dial now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DueDial {
    /// The peer's identity and its configured address, which may be a host name.
    pub(crate) wanted: PeerAddress,
    /// The socket address to dial, or `None` if the name must be resolved first.
    pub(crate) address: Option<SocketAddr>,
    /// Whether the caller must start a lookup of the name. It is `false` if a lookup is already in progress.
    pub(crate) needs_lookup: bool,
}

/// How the result of a name lookup is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupUse {
    /// An attempt was waiting for the result, so the peer can be dialed now.
    Awaited,
    /// The result is saved for the next attempt.
    ForLater,
    /// No attempt needs the result, because the peer is connected or no longer wanted. A connected peer that has no
    /// known address still stores it.
    Unneeded,
}

/// The links to all peers of a shard.
pub(crate) struct PeerLinks {
    links: BTreeMap<PeerId, Link>,
    /// The state of the random generator for the jitter.
    random_state: u64,
}

/// A connection that the caller must close, because the list of peers has changed or a newer connection has replaced
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StaleConnection(pub(crate) Key);

impl PeerLinks {
    /// Creates an empty set of links. `seed` makes the jitter of this process differ from that of others.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            links: BTreeMap::new(),
            random_state: seed | 1,
        }
    }

    /// Replaces the list of wanted peers. Returns the connections to peers that are no longer listed, or whose address
    /// or incarnation (the id of their data directory) has changed.
    pub(crate) fn set_peers(
        &mut self,
        wanted: Vec<PeerAddress>,
        now_ns: u64,
    ) -> Vec<StaleConnection> {
        let mut previous = std::mem::take(&mut self.links);
        for wanted in wanted {
            let link = match previous.remove(&wanted.peer) {
                Some(link) if link.wanted == wanted => link,
                other => {
                    if let Some(link) = other {
                        previous.insert(wanted.peer, link);
                    }
                    Link::new(wanted.clone(), now_ns)
                }
            };
            self.links.insert(wanted.peer, link);
        }
        let keys = previous
            .into_values()
            .filter_map(|link| link.state.connection());
        keys.map(StaleConnection).collect()
    }

    /// Returns the identities and addresses of all wanted peers, excluding probes.
    pub(crate) fn wanted(&self) -> Vec<PeerAddress> {
        let wanted = self.links.values().map(|link| link.wanted.clone());
        wanted.filter(|it| !is_probe(it.peer)).collect()
    }

    /// Returns the key of the connection to a peer, whether it is established or still being dialed.
    pub(crate) fn connection(&self, peer: PeerId) -> Option<Key> {
        self.links.get(&peer)?.state.connection()
    }

    /// Returns the identity and the configured address of a peer, or `None` if the peer is not wanted.
    pub(crate) fn address_of(&self, peer: PeerId) -> Option<&PeerAddress> {
        self.links.get(&peer).map(|link| &link.wanted)
    }

    /// Returns the peers and probes to dial now, and marks their attempts as begun.
    pub(crate) fn take_due(&mut self, me: NodeId, now_ns: u64) -> Vec<DueDial> {
        self.take_due_links(Some(me), now_ns)
    }

    /// Returns only the probes to dial now, and marks their attempts as begun.
    pub(crate) fn take_due_probes(&mut self, now_ns: u64) -> Vec<DueDial> {
        self.take_due_links(None, now_ns)
    }

    /// Returns the links to dial now, and marks their attempts as begun. `me` is this node's id, or `None` to select
    /// only probes.
    ///
    /// A link is normally due at `until_ns`. A repeated probe waits longer. So does a link to a node with a smaller id,
    /// because that node is expected to dial.
    fn take_due_links(&mut self, me: Option<NodeId>, now_ns: u64) -> Vec<DueDial> {
        let due = self.links.values_mut().filter(|link| {
            let State::Waiting { until_ns } = link.state else {
                return false;
            };
            if is_probe(link.wanted.peer) {
                return link.is_new || until_ns + nanoseconds(PROBE_INTERVAL) <= now_ns;
            }
            let Some(me) = me else {
                return false;
            };
            match me < link.wanted.peer.node {
                true => until_ns <= now_ns,
                false if link.is_new => until_ns + FIRST_DIAL_DELAY_NS <= now_ns,
                false => {
                    link.wanted.peer.shard == ShardId::FIRST && until_ns + REDIAL_MAX_NS <= now_ns
                }
            }
        });
        due.map(|link| {
            link.state = State::Resolving;
            link.is_new = false;
            DueDial {
                wanted: link.wanted.clone(),
                address: link.lookup_result.take().or(link.known_address),
                needs_lookup: !std::mem::replace(&mut link.is_lookup_pending, true),
            }
        })
        .collect()
    }

    /// Returns the peers that connected to this node while their socket address was unknown. Each is returned once, and
    /// the caller must start a lookup of its name. Waiting until the connection is lost would be risky, because DNS may
    /// be down by then.
    pub(crate) fn take_unresolved(&mut self) -> Vec<PeerAddress> {
        let unresolved = self.links.values_mut().filter_map(|link| {
            let is_due = std::mem::take(&mut link.must_resolve)
                && !std::mem::replace(&mut link.is_lookup_pending, true);
            is_due.then(|| link.wanted.clone())
        });
        unresolved.collect()
    }

    /// Returns the last socket address that the peer is known to have had.
    pub(crate) fn last_address(&self, peer: PeerId) -> Option<SocketAddr> {
        self.links.get(&peer)?.known_address
    }

    /// Returns whether `reason` should be logged, because it has not been logged since the peer was last connected.
    /// Returns `false` for probes, and after `LOGGED_REASONS_MAX` reasons.
    pub(crate) fn should_log_reason(&self, peer: PeerId, reason: &str) -> bool {
        let link = self.links.get(&peer).filter(|_| !is_probe(peer));
        link.is_some_and(|link| {
            link.logged_reasons.len() < LOGGED_REASONS_MAX
                && link.logged_reasons.iter().all(|logged| logged != reason)
        })
    }

    /// Returns the peer's configured address if its current outage has been logged. Returns `None` if no failure has
    /// been logged since the peer was last connected.
    pub(crate) fn logged_outage_address(&self, peer: PeerId) -> Option<&str> {
        let link = self.links.get(&peer)?;
        (!link.logged_reasons.is_empty()).then_some(link.wanted.address.as_str())
    }

    /// Records that `reason` has been logged for the peer.
    pub(crate) fn on_reason_logged(&mut self, peer: PeerId, reason: String) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.logged_reasons.push(reason);
        }
    }

    /// Records the result of a name lookup, which is `None` if the lookup failed. Returns how the result is to be used.
    pub(crate) fn on_looked_up(
        &mut self,
        wanted: &PeerAddress,
        lookup_result: Option<SocketAddr>,
    ) -> LookupUse {
        let link = self.links.get_mut(&wanted.peer);
        let Some(link) = link.filter(|link| link.wanted == *wanted) else {
            return LookupUse::Unneeded;
        };
        link.is_lookup_pending = false;
        match link.state {
            State::Resolving => LookupUse::Awaited,
            State::Waiting { .. } | State::Dialing(_) => {
                link.lookup_result = lookup_result;
                LookupUse::ForLater
            }
            State::Up(_) => {
                link.known_address = link.known_address.or(lookup_result);
                LookupUse::Unneeded
            }
        }
    }

    /// Records that the connection `key` is being dialed to the peer at `address`.
    pub(crate) fn on_dialing(&mut self, peer: PeerId, key: Key, address: SocketAddr) {
        if let Some(link) = self.links.get_mut(&peer) {
            assert!(
                link.state == State::Resolving,
                "dialing {peer:?} while {:?}",
                link.state
            );
            link.state = State::Dialing(key);
            link.dialed_address = Some(address);
        }
    }

    /// Records that the peer has refused the current attempt. Returns whether it has refused every attempt for at least
    /// `REFUSAL_GRACE`.
    ///
    /// A short period of refusals is normal, because a starting node may not know its cluster or its peers yet. If an
    /// attempt fails in another way, for example because the peer is down, the period starts again.
    pub(crate) fn on_refused(&mut self, peer: PeerId, now_ns: u64) -> bool {
        self.links.get_mut(&peer).is_some_and(|link| {
            link.is_refused = true;
            *link.refuses_since_ns.get_or_insert(now_ns) + nanoseconds(REFUSAL_GRACE) <= now_ns
        })
    }

    /// Schedules the next attempt, and doubles the back-off up to its maximum. Called when an attempt or the lookup
    /// that it waited for has failed, and when a connection is lost.
    pub(crate) fn on_failed(&mut self, peer: PeerId, now_ns: u64) {
        self.random_state = next_random(self.random_state);
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        if !std::mem::take(&mut link.is_refused) {
            link.refuses_since_ns = None;
        }
        let half = link.back_off_ns / 2;
        let wait_ns = half + self.random_state % (half + 1);
        link.state = State::Waiting {
            until_ns: now_ns + wait_ns,
        };
        link.back_off_ns = (link.back_off_ns * 2).min(REDIAL_MAX_NS);
    }

    /// Records that the connection `key` to the peer is established. Returns the earlier connection that it replaces,
    /// if any.
    pub(crate) fn on_up(&mut self, peer: PeerId, key: Key) -> Option<StaleConnection> {
        let link = self.links.get_mut(&peer)?;
        link.back_off_ns = REDIAL_MIN_NS;
        link.is_new = false;
        link.logged_reasons.clear();
        link.refuses_since_ns = None;
        link.lookup_result = None;
        if link.state == State::Dialing(key) {
            link.known_address = link.dialed_address;
        }
        link.must_resolve = link.known_address.is_none();
        let previous = std::mem::replace(&mut link.state, State::Up(key)).connection();
        previous
            .filter(|previous| *previous != key)
            .map(StaleConnection)
    }

    /// Records that the connection `key` has ended, and schedules the next attempt. Does nothing if `key` is not the
    /// peer's current connection.
    pub(crate) fn on_down(&mut self, peer: PeerId, key: Key, now_ns: u64) {
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        if link.state.connection() == Some(key) {
            self.on_failed(peer, now_ns);
        }
    }
}

impl Link {
    fn new(wanted: PeerAddress, now_ns: u64) -> Self {
        Self {
            wanted,
            state: State::Waiting { until_ns: now_ns },
            back_off_ns: REDIAL_MIN_NS,
            dialed_address: None,
            known_address: None,
            must_resolve: false,
            lookup_result: None,
            is_lookup_pending: false,
            is_new: true,
            logged_reasons: Vec::new(),
            refuses_since_ns: None,
            is_refused: false,
        }
    }
}

impl State {
    fn connection(self) -> Option<Key> {
        match self {
            Self::Dialing(key) | Self::Up(key) => Some(key),
            Self::Waiting { .. } | Self::Resolving => None,
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "milliseconds")]
const REDIAL_MIN_NS: u64 = REDIAL_BACKOFF_MIN.as_nanos() as u64;
#[expect(clippy::cast_possible_truncation, reason = "a second")]
const REDIAL_MAX_NS: u64 = REDIAL_BACKOFF_MAX.as_nanos() as u64;
#[expect(clippy::cast_possible_truncation, reason = "milliseconds")]
const FIRST_DIAL_DELAY_NS: u64 = FIRST_DIAL_DELAY.as_nanos() as u64;
const _: () = assert!(REDIAL_MIN_NS < REDIAL_MAX_NS, "the back-off grows");

/// Returns the next value of Marsaglia's xorshift generator, which is random enough for jitter.
fn next_random(mut state: u64) -> u64 {
    state ^= state << 13;
    state ^= state >> 7;
    state ^ (state << 17)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::slots::Slots;
    use margay_types::Incarnation;

    fn address(node: u16) -> PeerAddress {
        PeerAddress {
            peer: PeerId {
                node: NodeId::new(node),
                shard: ShardId::new(0),
            },
            incarnation: Incarnation::new([1; 16]),
            address: "n:1".to_owned(),
        }
    }

    fn socket_address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn links(nodes: &[u16]) -> PeerLinks {
        let mut links = PeerLinks::new(7);
        links.set_peers(nodes.iter().map(|node| address(*node)).collect(), 0);
        links
    }

    /// The node with the smaller id may not dial for up to a second, because its back-off has grown.
    #[test]
    fn the_greater_id_dials_soon_after_its_start_and_then_slowly() {
        let mut links = links(&[1, 2]);
        let me = NodeId::new(3);
        links.on_up(address(2).peer, Slots::new().insert(()));
        assert!(
            links.take_due(me, 0).is_empty(),
            "the other one comes first"
        );
        let due = links.take_due(me, FIRST_DIAL_DELAY_NS);
        assert_eq!(due.len(), 1);
        assert_eq!(due[0].wanted, address(1));
        links.on_failed(address(1).peer, FIRST_DIAL_DELAY_NS);
        assert!(
            links
                .take_due(me, FIRST_DIAL_DELAY_NS + REDIAL_MAX_NS)
                .is_empty()
        );
        assert_eq!(links.take_due(me, 2 * REDIAL_MAX_NS).len(), 1);
    }

    #[test]
    fn the_smaller_id_dials_first() {
        let mut links = links(&[1, 3]);
        let due = DueDial {
            wanted: address(3),
            address: None,
            needs_lookup: true,
        };
        assert_eq!(links.take_due(NodeId::new(2), 0), [due]);
        assert!(
            links.take_due(NodeId::new(2), 0).is_empty(),
            "it is being looked up"
        );
    }

    #[test]
    fn the_back_off_doubles_up_to_a_second_and_starts_again_after_success() {
        let mut links = links(&[2]);
        let peer = address(2).peer;
        let mut now = 0;
        for _ in 0..20 {
            assert_eq!(links.take_due(NodeId::new(1), now).len(), 1);
            links.on_failed(peer, now);
            assert!(links.take_due(NodeId::new(1), now).is_empty());
            now += REDIAL_MAX_NS;
        }
        links.take_due(NodeId::new(1), now);
        let key = Slots::new().insert(());
        links.on_dialing(peer, key, socket_address(1));
        assert_eq!(links.on_up(peer, key), None);
        links.on_down(peer, key, now);
        assert_eq!(links.take_due(NodeId::new(1), now + REDIAL_MIN_NS).len(), 1);
    }

    /// A lookup that never completes, for example because DNS is down, must not prevent redialing.
    #[test]
    fn a_lost_peer_is_dialed_at_its_last_address_until_a_lookup_completes() {
        let mut links = links(&[2]);
        let peer = address(2).peer;
        let key = Slots::new().insert(());
        let me = NodeId::new(1);
        let due = links.take_due(me, 0).remove(0);
        assert_eq!((due.address, due.needs_lookup), (None, true));
        let lookup_result = links.on_looked_up(&address(2), Some(socket_address(1)));
        assert_eq!(lookup_result, LookupUse::Awaited);
        links.on_dialing(peer, key, socket_address(1));
        assert_eq!(links.last_address(peer), None, "nobody answered there yet");
        links.on_up(peer, key);
        links.on_down(peer, key, 0);
        for round in 1..10 {
            let due = links.take_due(me, round * REDIAL_MAX_NS).remove(0);
            assert_eq!(
                (due.address, due.needs_lookup),
                (Some(socket_address(1)), round == 1)
            );
            links.on_dialing(peer, key, socket_address(1));
            links.on_down(peer, key, round * REDIAL_MAX_NS);
        }
        let lookup_result = links.on_looked_up(&address(2), Some(socket_address(2)));
        assert_eq!(lookup_result, LookupUse::ForLater);
        let due = links.take_due(me, 10 * REDIAL_MAX_NS).remove(0);
        assert_eq!(
            (due.address, due.needs_lookup),
            (Some(socket_address(2)), true)
        );
    }

    /// When a cluster is created, either node may be the first to dial.
    #[test]
    fn a_peer_that_dialed_first_is_resolved_while_it_is_connected() {
        let mut links = links(&[2]);
        let (peer, key) = (address(2).peer, Slots::new().insert(()));
        links.on_up(peer, key);
        assert_eq!(links.take_unresolved(), [address(2)]);
        links.on_looked_up(&address(2), Some(socket_address(1)));
        assert_eq!(links.take_unresolved(), []);
        links.on_down(peer, key, 0);
        let due = links.take_due(NodeId::new(1), REDIAL_MAX_NS).remove(0);
        assert_eq!(
            (due.address, due.needs_lookup),
            (Some(socket_address(1)), true)
        );
    }

    #[test]
    fn a_reason_is_logged_once_per_outage() {
        let mut links = links(&[2]);
        let peer = address(2).peer;
        assert!(links.should_log_reason(peer, "refused"));
        assert_eq!(links.logged_outage_address(peer), None);
        links.on_reason_logged(peer, "refused".to_owned());
        assert!(!links.should_log_reason(peer, "refused"));
        assert!(links.should_log_reason(peer, "late"));
        for number in 1..LOGGED_REASONS_MAX {
            links.on_reason_logged(peer, number.to_string());
        }
        assert!(!links.should_log_reason(peer, "late"), "enough was told");
        assert_eq!(links.logged_outage_address(peer), Some("n:1"));
        links.on_up(peer, Slots::new().insert(()));
        assert!(
            links.should_log_reason(peer, "refused"),
            "it was up meanwhile"
        );
    }

    #[test]
    fn the_newer_connection_of_a_peer_wins_and_the_end_of_the_older_changes_nothing() {
        let mut links = links(&[1]);
        let peer = address(1).peer;
        let mut slots = Slots::new();
        let (older, newer) = (slots.insert(()), slots.insert(()));
        assert_eq!(links.on_up(peer, older), None);
        assert_eq!(links.on_up(peer, newer), Some(StaleConnection(older)));
        links.on_down(peer, older, 0);
        assert_eq!(links.on_up(peer, newer), None, "still up by the newer one");
    }

    #[test]
    fn a_peer_that_is_not_wanted_any_more_is_dropped() {
        let mut links = links(&[1, 2]);
        let key = Slots::new().insert(());
        links.on_up(address(1).peer, key);
        assert_eq!(links.set_peers(vec![address(2)], 0), [StaleConnection(key)]);
        assert!(links.address_of(address(1).peer).is_none());
    }
}
