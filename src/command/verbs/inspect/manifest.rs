//! `margay inspect manifest`: shows the node's identity, and the segment files that belong to each of its logs. It
//! reads only the *manifests*, which are the metadata files of the node and of each log. It does not read the logs
//! themselves.

use super::data_directory::{DataDirectory, LogDirectory};
use super::data_option::DataOption;
use super::manifest_view::{
    CopiesView, SegmentView, counted, manifest_failure, or_dash, segment_table,
};
use super::table_view::TableView;
use crate::terminal::rough_size;
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use margay_engine::storage::node_manifest::NodeManifest;
use serde::Serialize;

/// Show which node this is, and the segments of its logs
#[derive(Args, Debug)]
pub(super) struct Manifest {
    #[command(flatten)]
    data_option: DataOption,
}

/// The JSON output: all manifests of a data directory.
#[derive(Serialize)]
struct Report {
    directory: String,
    /// The state of the two on-disk copies of the node's manifest.
    manifest: CopiesView,
    /// The content of the node's manifest. Null if neither copy of it can be used.
    node: Option<NodeView>,
    /// The list of the cluster's nodes, as this node has stored it. Null if the directory has no files for that list.
    nodes: Option<TableView>,
    logs: Vec<LogView>,
    /// The ids of the logs that exist in the directory, but that the node's manifest does not list.
    unlisted_logs: Vec<u32>,
}

/// The content of the node's manifest. `cluster`, `cluster_name` and `node` are null while the node belongs to no
/// cluster.
#[derive(Serialize)]
struct NodeView {
    /// The random id that the data directory got when it was formatted.
    incarnation: String,
    cluster: Option<String>,
    cluster_name: Option<String>,
    node: Option<u16>,
    /// The number of nodes with which the cluster was formed.
    founders: u16,
    shard_count: u16,
    /// A counter that is meant to count changes of `shard_count` (the number of per-core threads). This version never
    /// raises it.
    placement_epoch: u64,
    /// The boot id: the random id of the process run that wrote the manifest. Null if the node was never started.
    process_life: Option<String>,
    /// The election timeout that the node honours after a restart, in ticks. 0 means the default. After hearing from a
    /// leader, a follower promises not to vote for another node for one election timeout. A restart must not break that
    /// promise.
    honoured_election_ticks: u32,
    /// An index in the log of group 0 (the metadata group), whose entries tell nodes to create replicas. This node has
    /// carried out all such entries up to this index.
    created_up_to: u64,
}

/// A log and its manifest, for the JSON and text output.
#[derive(Serialize)]
struct LogView {
    log: u32,
    directory: String,
    placement_epoch: Option<u64>,
    manifest: CopiesView,
    segment_bytes: Option<u64>,
    segments: Vec<SegmentView>,
}

impl Manifest {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let data_dir = self.data_option.open(console, globals)?;
        data_dir.require_unused()?;
        let report = Report {
            directory: data_dir.path.display().to_string(),
            manifest: CopiesView::of(&data_dir.node),
            node: data_dir.node.content.as_ref().ok().map(NodeView::of),
            nodes: data_dir.node_table.as_ref().map(TableView::of),
            logs: data_dir.logs.iter().map(LogView::of).collect(),
            unlisted_logs: data_dir.unlisted.clone(),
        };
        console.result(&report, |report| text(&data_dir, report));
        Ok(report_unusable(console, &data_dir))
    }
}

/// Prints an error for each unusable manifest of the node or of a log, and returns the exit code. The node needs all
/// these manifests to start.
fn report_unusable(console: &Console, data_dir: &DataDirectory) -> Exit {
    let node = data_dir.node.content.as_ref().err();
    let node = node.map(|error| manifest_failure(&data_dir.path, None, *error));
    let logs = data_dir.logs.iter().filter_map(|log| {
        let error = log.manifest.content.as_ref().err()?;
        Some(manifest_failure(&log.path, Some(log.id), *error))
    });
    let mut exit = Exit::Done;
    for failure in node.into_iter().chain(logs) {
        console.print_failure(&failure);
        exit = Exit::ConditionFalse;
    }
    exit
}

impl NodeView {
    fn of(node: &NodeManifest) -> Self {
        let is_member = !node.cluster.is_zero();
        let boot_id = node.boot_id.number();
        Self {
            incarnation: node.incarnation.to_string(),
            cluster: is_member.then(|| node.cluster.to_string()),
            cluster_name: is_member.then(|| node.cluster_name.clone()),
            node: is_member.then(|| node.node.number()),
            founders: node.founders,
            shard_count: node.shard_count,
            placement_epoch: node.placement_epoch,
            process_life: (boot_id > 0).then(|| format!("{boot_id:016x}")),
            honoured_election_ticks: node.sticky_election_timeout.number(),
            created_up_to: node.created_up_to.number(),
        }
    }

    fn lines(&self) -> Vec<String> {
        let cluster = match (&self.cluster_name, &self.cluster) {
            (Some(name), Some(id)) => format!("{name} {id}"),
            (Some(_) | None, None) | (None, Some(_)) => {
                "none yet: waits for a bootstrap".to_owned()
            }
        };
        let founders = usize::from(self.founders);
        let node = match self.node {
            Some(node) => format!("{node}, formed of {}", counted(founders, "node", "nodes")),
            None => "has no number yet".to_owned(),
        };
        let boot_id = match &self.process_life {
            Some(boot_id) => boot_id.clone(),
            None => "never started".to_owned(),
        };
        let timeout = match self.honoured_election_ticks {
            0 => "none announced to other nodes".to_owned(),
            ticks => format!("{ticks} ticks announced to other nodes"),
        };
        [
            ("cluster", cluster),
            ("node", node),
            ("node incarnation", self.incarnation.clone()),
            (
                "shards",
                format!("{}, placement {}", self.shard_count, self.placement_epoch),
            ),
            ("last boot id", boot_id),
            ("election timeout", timeout),
            (
                "groups",
                format!("created up to entry {} of group 0", self.created_up_to),
            ),
        ]
        .into_iter()
        .map(|(key, value)| format!("{key:<18} {value}"))
        .collect()
    }
}

impl LogView {
    fn of(log: &LogDirectory) -> Self {
        let manifest = log.manifest.content.as_ref().ok();
        let segments = manifest.map(|manifest| &manifest.segments[..]);
        let segments = segments.unwrap_or_default();
        Self {
            log: log.id,
            directory: log.path.display().to_string(),
            placement_epoch: log.placement_epoch,
            manifest: CopiesView::of(&log.manifest),
            segment_bytes: manifest.map(|manifest| manifest.segment_bytes),
            segments: segments.iter().map(SegmentView::listed).collect(),
        }
    }

    fn text(&self) -> String {
        let segments = match self.segment_bytes {
            Some(bytes) => format!(
                "{} of {}",
                counted(self.segments.len(), "segment", "segments"),
                rough_size(bytes)
            ),
            None => "segments unknown".to_owned(),
        };
        let mut lines = vec![
            format!(
                "log {}   {}   placement {}   {segments}",
                self.log,
                self.directory,
                or_dash(self.placement_epoch)
            ),
            self.manifest.table(),
        ];
        if !self.segments.is_empty() {
            lines.push(segment_table(&self.segments));
        }
        lines.join("\n")
    }
}

fn text(data_dir: &DataDirectory, report: &Report) -> String {
    let mut parts = vec![format!("{}\n{}", data_dir.title(), report.manifest.table())];
    parts.extend(report.node.as_ref().map(|node| node.lines().join("\n")));
    parts.extend(report.nodes.as_ref().map(TableView::text));
    parts.extend(report.logs.iter().map(LogView::text));
    parts.extend(data_dir.notes());
    parts.join("\n\n")
}
