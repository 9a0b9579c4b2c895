//! Fetches and formats the background I/O of each node, for `margay status`.

use super::snapshot::ClusterSnapshot;
use crate::terminal::rough_size;
use margay_client::operator::Deadline;
use margay_types::NodeId;
use margay_wire::admin::{BackgroundLimit, BackgroundReport, BackgroundRequest};
use serde::Serialize;

/// The JSON output for the background I/O of a node.
#[derive(Debug, Serialize)]
pub(crate) struct BackgroundOverview {
    node: NodeId,
    #[serde(flatten)]
    report: BackgroundReport,
}

impl BackgroundOverview {
    /// Returns the overview of each node that is up in `snapshot`. Nodes that fail to answer, such as those of older
    /// versions, are omitted.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let answers = snapshot
            .ask_all(&BackgroundRequest::default(), deadline)
            .into_iter();
        answers
            .map(|(node, report)| Self { node, report })
            .collect()
    }

    /// Returns a line with the node's allowance, its users and its limit. Returns `None` if no background I/O runs.
    pub(crate) fn line(&self) -> Option<String> {
        let running = self.report.uses.iter().filter(|it| it.bytes_per_second > 0);
        let uses = running.map(|it| format!("{} {}/s", it.class, rough_size(it.bytes_per_second)));
        let uses = uses.collect::<Vec<_>>().join(", ");
        (!uses.is_empty() && self.report.limit != BackgroundLimit::NoWork).then(|| {
            format!(
                "node {}   background {uses}   allowance {}/s, limited by {}",
                self.node,
                rough_size(self.report.allowance_bytes_per_second),
                self.report.limit
            )
        })
    }
}
