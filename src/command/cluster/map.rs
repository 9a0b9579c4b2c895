//! Reads the map of a cluster.

use super::operator_failure::{Named, operator_failure};
use crate::terminal::Globals;
use margay_client::operator::{Deadline, ask_cluster};
use margay_engine::codes::Failure;
use margay_wire::admin::{Map, MapRequest};

/// The map, from the first endpoint that has one.
///
/// # Errors
/// Why no endpoint has answered within the timeout.
pub(crate) fn read_map(globals: &Globals) -> Result<Map, Failure> {
    let deadline = Deadline::after(globals.timeout());
    ask_cluster(&globals.addresses(), &MapRequest, deadline)
        .map_err(|error| operator_failure(error, Named::WithEndpoints))
}
