//! Reads the map of a cluster.

use super::handle::Cluster;
use crate::terminal::Globals;
use margay_engine::codes::Failure;
use margay_wire::admin::{Map, MapRequest};

/// The map, from the first endpoint that has one.
///
/// # Errors
/// Why no endpoint has answered within the timeout.
pub(crate) fn read_map(globals: &Globals) -> Result<Map, Failure> {
    Cluster::of(globals).ask(&MapRequest)
}
