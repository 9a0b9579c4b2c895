//! Fetches each node's `LogsReport`. The report says which of the node's shards (worker threads, each with its own log)
//! have recently been full. It also names the state machines that keep part of their state in log entries.

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, ask};
use margay_types::NodeId;
use margay_wire::admin::{LogsReport, LogsRequest};
use std::collections::BTreeMap;

/// Asks these nodes in parallel for their reports. Nodes that do not answer, or whose version does not know the
/// request, are omitted.
pub(crate) fn logs_of<'a>(
    nodes: impl Iterator<Item = (NodeId, &'a str)>,
    deadline: Deadline,
) -> BTreeMap<NodeId, LogsReport> {
    let nodes: Vec<(NodeId, &str)> = nodes.collect();
    let reports = in_parallel(&nodes, |(node, address)| {
        Some((*node, ask(address, &LogsRequest, deadline).ok()?))
    });
    reports.into_iter().flatten().collect()
}
