//! What the nodes say about their logs, and about the entries that machines keep there.

use super::parallel::in_parallel;
use margay_client::operator::{Deadline, ask};
use margay_types::NodeId;
use margay_wire::admin::{LogsReport, LogsRequest};
use std::collections::BTreeMap;

/// Asks these nodes in parallel. Those that are too old, or do not answer, are left out.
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
