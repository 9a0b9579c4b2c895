//! The I/O drivers of the nodes, as `status` and the page show them.

use super::parallel::in_parallel;
use super::snapshot::ClusterSnapshot;
use super::timing::by_nodes;
use super::warning::Warning;
use margay_client::operator::{Deadline, ask};
use margay_engine::codes::Code;
use margay_types::NodeId;
use margay_wire::admin::{IoReport, IoRequest, MapNode};
use serde::Serialize;

/// The driver of a node, for programs.
#[derive(Debug, Serialize)]
pub(crate) struct IoOverview {
    node: NodeId,
    driver: &'static str,
    files: &'static str,
    #[serde(flatten)]
    report: IoReport,
}

impl IoOverview {
    /// Asks the nodes that are up. Those of older versions are left out.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let nodes: Vec<&MapNode> = snapshot.up().map(|(node, _)| node).collect();
        let answers = in_parallel(&nodes, |node| {
            let report = ask(
                snapshot.contact_address(node),
                &IoRequest::default(),
                deadline,
            )
            .ok()?;
            Some(Self {
                node: node.node,
                driver: report.driver(),
                files: report.files(),
                report,
            })
        });
        answers.into_iter().flatten().collect()
    }

    /// A line names its nodes unless it holds for all `node_count` of them.
    pub(crate) fn lines(all: &[Self], node_count: usize) -> Vec<String> {
        by_nodes(
            all.iter()
                .map(|it| (it.node.number(), format!("driver {}", it.report))),
            node_count,
        )
    }

    pub(crate) fn warnings(&self, snapshot: &ClusterSnapshot) -> impl Iterator<Item = Warning> {
        self.report.warnings.iter().filter_map(|(number, text)| {
            let code = Code::from_number(*number)?;
            Some(Warning::new(snapshot, code, self.node, Some(text.clone())))
        })
    }
}
