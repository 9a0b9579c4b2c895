//! Holds the state of the search for a newer *map*, which lists the cluster's nodes, groups and keyspaces. `maps.rs`
//! has the logic.
//!
//! A map is *unconfirmed* if its node had no contact with a quorum of the group that holds the cluster's metadata. Such
//! a map may be outdated, so one search may send requests to several nodes.

use crate::protocol::keys::ConnectionId;
use crate::protocol::state::backoff::Backoff;

/// The state of the search for a newer map.
#[derive(Debug, Default)]
pub(crate) struct MapSearch {
    /// Whether a search is in progress.
    pub(crate) is_active: bool,
    /// The connection on which a map request is in flight.
    pub(crate) request_on: Option<ConnectionId>,
    /// The number of the latest map request. Requests are numbered from 1.
    pub(crate) last_request: u64,
    /// The number of the request with which the last search ended, or 0 if no search has ended.
    pub(crate) last_accepted: u64,
    /// Whether another search must follow this one, because a caller needs a map that is fresher than the request in
    /// flight.
    pub(crate) must_repeat: bool,
    /// If no map has arrived by this time, another node is asked.
    pub(crate) timeout_at_ns: u64,
    pub(crate) backoff: Backoff,
    /// No request is sent before this time.
    pub(crate) paused_until_ns: u64,
    /// When the last map arrived.
    pub(crate) received_ns: u64,
    /// The number of the last request that got a map, whether or not that map ended the search.
    pub(crate) last_received: u64,
    /// The time since which all received maps have been unconfirmed, or `None` if the last map was confirmed.
    pub(crate) unconfirmed_since_ns: Option<u64>,
    /// The deadline of the *cross-check*, or `None` before it begins. If the client doubts its first map, it
    /// cross-checks by asking the other addresses that the user gave.
    pub(crate) cross_check_until_ns: Option<u64>,
    /// The position, in the map's list of nodes, of the node that `dial_another_node` dialed last.
    pub(crate) node_cursor: usize,
    /// The name that the cluster must have.
    pub(crate) expected_name: Option<String>,
}
