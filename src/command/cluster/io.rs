//! Fetches and formats which I/O driver each node uses, for `margay status` and a node's web page.

use super::snapshot::ClusterSnapshot;
use super::timing::merge_node_lines;
use super::warning::Warning;
use margay_client::operator::Deadline;
use margay_engine::codes::Code;
use margay_types::NodeId;
use margay_wire::admin::{IoReport, IoRequest};
use serde::Serialize;

/// The JSON output for the I/O driver of a node.
#[derive(Debug, Serialize)]
pub(crate) struct IoOverview {
    node: NodeId,
    /// The name of the I/O driver.
    driver: &'static str,
    /// How the node accesses its files: `direct` or `buffered`.
    files: &'static str,
    #[serde(flatten)]
    report: IoReport,
}

impl IoOverview {
    /// Returns the overview of each node that is up in `snapshot`. Nodes that fail to answer, such as those of older
    /// versions, are omitted.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let answers = snapshot
            .ask_all(&IoRequest::default(), deadline)
            .into_iter();
        answers
            .map(|(node, report)| Self {
                node,
                driver: report.driver(),
                files: report.files(),
                report,
            })
            .collect()
    }

    /// Returns one line of text for each distinct driver report. The line lists the nodes that sent this report, unless
    /// all `node_count` nodes did.
    pub(crate) fn lines(all: &[Self], node_count: usize) -> Vec<String> {
        merge_node_lines(
            all.iter()
                .map(|it| (it.node.number(), format!("driver {}", it.report))),
            node_count,
        )
    }

    /// Returns the warnings in this node's report. Skips those whose code this version does not know.
    pub(crate) fn warnings(&self, snapshot: &ClusterSnapshot) -> impl Iterator<Item = Warning> {
        self.report.warnings.iter().filter_map(|(number, text)| {
            let code = Code::from_number(*number)?;
            Some(Warning::new(snapshot, code, self.node, Some(text.clone())))
        })
    }
}
