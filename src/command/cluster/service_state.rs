//! Asks nodes for the state of their founding, their door and their gateway.

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::NodeId;
use margay_wire::Refusal;
use margay_wire::admin::{Map, MapNode, ServiceState, ServiceStateRequest, ServicesRequest};
use std::collections::BTreeMap;

/// Asks a node for the state of its services. For a node of 0.1.2, only the field `services` is filled in.
///
/// # Errors
/// The node does not answer, or is older still.
pub(crate) fn ask_service_state(
    line: &mut Line,
    deadline: Deadline,
) -> Result<ServiceState, OperatorError> {
    match line.ask(&ServiceStateRequest::default(), deadline) {
        Err(error) if error.refusal() == Some(&Refusal::BadRequest) => {
            let mut state = ServiceState::default();
            state.services = line.ask(&ServicesRequest::default(), deadline)?;
            // Such a node never reports that it has listened, and a founding must not wait for that for ever.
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
) -> BTreeMap<NodeId, Result<ServiceState, OperatorError>> {
    BTreeMap::from_iter(in_parallel(&map.nodes, |node: &MapNode| {
        let mut line = Line::to(node.address.clone());
        (node.node, ask_service_state(&mut line, deadline))
    }))
}

/// Asks all nodes of the map in parallel for the state of their services, and returns the answers that came in time.
pub(crate) fn service_states(map: &Map, deadline: Deadline) -> Vec<(NodeId, ServiceState)> {
    let answers = service_answers(map, deadline).into_iter();
    answers
        .filter_map(|(node, answer)| Some((node, answer.ok()?)))
        .collect()
}
