//! The search for a newer map of the cluster.

use crate::protocol::keys::ConnectionId;
use crate::protocol::state::backoff::Backoff;

/// The state of the search for a newer map.
#[derive(Debug, Default)]
pub(crate) struct MapSearch {
    pub(crate) is_wanted: bool,
    pub(crate) asked: Option<ConnectionId>,
    /// Number of requests so far, and the number of the last one that was answered.
    pub(crate) asked_count: u64,
    pub(crate) answered: u64,
    /// A caller needs a map that is requested after the present request.
    pub(crate) is_wanted_again: bool,
    /// If no map has arrived by this time, another node is asked.
    pub(crate) late_ns: u64,
    pub(crate) backoff: Backoff,
    /// No request is sent before this time.
    pub(crate) paused_until_ns: u64,
    /// When the last map arrived.
    pub(crate) received_ns: u64,
    /// The number of the last request that got a map, even one with which the search goes on.
    pub(crate) received: u64,
    /// Since when all maps were unconfirmed.
    pub(crate) unconfirmed_since_ns: Option<u64>,
    /// Until when the first search waits for the maps of all endpoints, once it does.
    pub(crate) cross_check_until_ns: Option<u64>,
    /// The position in the map of the node that was last dialed for a map.
    pub(crate) node_cursor: usize,
    /// The name that the cluster must have.
    pub(crate) expected_name: Option<String>,
}
