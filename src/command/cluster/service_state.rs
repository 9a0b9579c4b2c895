//! Asks nodes for the state of their *services*. These are the automatic founding of a new cluster, the etcd proxy and
//! the JSON proxy.

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::NodeId;
use margay_wire::admin::{Map, MapNode, ServiceState, ServiceStateRequest};

/// Asks all nodes of the map in parallel for the state of their services, and returns each node's answer or failure.
pub(crate) fn service_answers(
    map: &Map,
    deadline: Deadline,
) -> Vec<(MapNode, Result<ServiceState, OperatorError>)> {
    in_parallel(&map.nodes, |node: &MapNode| {
        let mut line = Line::to(node.address.clone());
        (
            node.clone(),
            line.ask(&ServiceStateRequest::default(), deadline),
        )
    })
}

/// Asks all nodes of the map in parallel for the state of their services, and returns the answers that came in time.
pub(crate) fn service_states(map: &Map, deadline: Deadline) -> Vec<(NodeId, ServiceState)> {
    let answers = service_answers(map, deadline).into_iter();
    answers
        .filter_map(|(node, answer)| Some((node.node, answer.ok()?)))
        .collect()
}
