//! Fetches the cluster map, which lists the nodes, keyspaces and groups of a cluster.

use super::handle::Cluster;
use crate::terminal::Globals;
use margay_engine::codes::Failure;
use margay_wire::admin::{Map, MapRequest};

/// Returns the map from the first endpoint that has one.
///
/// # Errors
/// Fails if no endpoint answers within the timeout.
pub(crate) fn read_map(globals: &Globals) -> Result<Map, Failure> {
    Cluster::of(globals).ask(&MapRequest)
}
