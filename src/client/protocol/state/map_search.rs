//! Holds the state of the search for a newer *map*, which lists the cluster's nodes, groups and keyspaces.
//!
//! A search may ask several nodes, because a map can be *unconfirmed*: its node had no contact with a quorum of the
//! group that holds the cluster's metadata. `maps.rs` has the logic.

use crate::protocol::keys::ConnectionId;
use crate::protocol::state::backoff::Backoff;

/// The state of the search for a newer map.
#[derive(Debug, Default)]
pub(crate) struct MapSearch {
    /// Whether a search is in progress.
    pub(crate) is_wanted: bool,
    /// The connection on which a map request is in flight.
    pub(crate) asked: Option<ConnectionId>,
    /// The number of map requests so far. Requests are numbered from 1, so this is also the number of the latest
    /// request.
    pub(crate) asked_count: u64,
    /// The number of the request with which the last search ended.
    pub(crate) answered: u64,
    /// Whether another search must follow this one, because a caller needs a map that is requested after its call.
    pub(crate) is_wanted_again: bool,
    /// If no map has arrived by this time, another node is asked.
    pub(crate) timeout_at_ns: u64,
    pub(crate) backoff: Backoff,
    /// No request is sent before this time.
    pub(crate) paused_until_ns: u64,
    /// When the last map arrived.
    pub(crate) received_ns: u64,
    /// The number of the last request that got a map, even if the search continued afterwards.
    pub(crate) received: u64,
    /// The time since which all received maps have been unconfirmed.
    pub(crate) unconfirmed_since_ns: Option<u64>,
    /// The time until which the first search waits for the maps of the other addresses that the user gave. It is set
    /// when that wait begins.
    pub(crate) cross_check_until_ns: Option<u64>,
    /// The position, in the map's list of nodes, of the node that `dial_another_node` dialed last.
    pub(crate) node_cursor: usize,
    /// The name that the cluster must have.
    pub(crate) expected_name: Option<String>,
}
