//! Fetches the cluster map, which lists the nodes, the Raft groups and the keyspaces (named sets of groups) of a
//! cluster.

use super::handle::Cluster;
use crate::terminal::Globals;
use margay_engine::codes::Failure;
use margay_wire::admin::{Map, MapRequest};

/// Returns the map from the first node that provides one.
///
/// # Errors
/// Fails if no node answers within the timeout, or if the request is refused.
pub(crate) fn read_map(globals: &Globals) -> Result<Map, Failure> {
    Cluster::of(globals).ask(&MapRequest)
}
