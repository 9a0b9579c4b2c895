//! Asks nodes for the state of their *services*: the automatic founding of the cluster, the door (etcd proxy) and the
//! gateway (JSON proxy).

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::NodeId;
use margay_wire::Refusal;
use margay_wire::admin::{Map, MapNode, ServiceState, ServiceStateRequest, ServicesRequest};

/// A node of the cluster map, and the answer that came from its address.
pub(crate) struct ServiceAnswer {
    pub(crate) node: MapNode,
    /// The state of the services at that address. After a disk was replaced, it comes from another data directory than
    /// the one that `node` names.
    pub(crate) state: Result<ServiceState, OperatorError>,
}

/// Asks a node for the state of its services. A node of version 0.1.2 supplies only the field `services`.
///
/// # Errors
/// Fails if the node does not answer, or is older than 0.1.2.
pub(crate) fn ask_service_state(
    line: &mut Line,
    deadline: Deadline,
) -> Result<ServiceState, OperatorError> {
    match line.ask(&ServiceStateRequest::default(), deadline) {
        Err(error) if error.refusal() == Some(&Refusal::BadRequest) => {
            let mut state = ServiceState::default();
            state.services = line.ask(&ServicesRequest::default(), deadline)?;
            // Such a node cannot report `has_listened`, and the founding of a cluster would wait for that flag forever.
            state.has_listened = true;
            Ok(state)
        }
        answer => answer,
    }
}

/// Asks all nodes of the map in parallel for the state of their services, and returns each node's answer or failure.
pub(crate) fn service_answers(map: &Map, deadline: Deadline) -> Vec<ServiceAnswer> {
    in_parallel(&map.nodes, |node: &MapNode| ServiceAnswer {
        node: node.clone(),
        state: ask_service_state(&mut Line::to(node.address.clone()), deadline),
    })
}

/// Asks all nodes of the map in parallel for the state of their services, and returns the answers that came in time.
pub(crate) fn service_states(map: &Map, deadline: Deadline) -> Vec<(NodeId, ServiceState)> {
    let answers = service_answers(map, deadline).into_iter();
    answers
        .filter_map(|answer| Some((answer.node.node, answer.state.ok()?)))
        .collect()
}
