//! Asks nodes for the state of their *services*. These are the automatic founding of a new cluster, the etcd proxy and
//! the JSON proxy.

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::NodeId;
use margay_wire::Refusal;
use margay_wire::admin::{Map, MapNode, ServiceState, ServiceStateRequest, ServicesRequest};

/// Asks a node for the state of its services. A node of version 0.1.2 can report only `ServiceState::services`.
///
/// # Errors
/// Fails if the node does not answer, or is older than 0.1.2.
pub(crate) fn ask_service_state(
    connection: &mut Line,
    deadline: Deadline,
) -> Result<ServiceState, OperatorError> {
    match connection.ask(&ServiceStateRequest::default(), deadline) {
        Err(error) if error.refusal() == Some(&Refusal::BadRequest) => {
            let mut state = ServiceState::default();
            state.services = connection.ask(&ServicesRequest::default(), deadline)?;
            // Version 0.1.2 does not report `has_listened`. Assume that it is true, or the founding of a cluster would
            // wait for this node forever.
            state.has_listened = true;
            Ok(state)
        }
        answer => answer,
    }
}

/// Asks all nodes of the map in parallel for the state of their services, and returns each node's answer or failure.
pub(crate) fn service_answers(
    map: &Map,
    deadline: Deadline,
) -> Vec<(MapNode, Result<ServiceState, OperatorError>)> {
    in_parallel(&map.nodes, |node: &MapNode| {
        let mut line = Line::to(node.address.clone());
        (node.clone(), ask_service_state(&mut line, deadline))
    })
}

/// Asks all nodes of the map in parallel for the state of their services, and returns the answers that came in time.
pub(crate) fn service_states(map: &Map, deadline: Deadline) -> Vec<(NodeId, ServiceState)> {
    let answers = service_answers(map, deadline).into_iter();
    answers
        .filter_map(|(node, answer)| Some((node.node, answer.ok()?)))
        .collect()
}
