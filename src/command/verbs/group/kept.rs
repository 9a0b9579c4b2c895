//! Fetches and formats statistics about the live entries of a group.
//!
//! A *live* entry is a log entry that the group's state machine keeps as part of its state. The wire protocol calls it
//! a *kept* entry, as in `KeptReport`.
//!
//! The statistics are per command type. If the oldest live entry of a command type never changes, the state machine may
//! be leaking entries.

use crate::cluster::{ClusterSnapshot, in_parallel};
use crate::terminal::{rough_size, table};
use margay_client::operator::{Deadline, ask};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{KeptReport, KeptRequest};
use serde::Serialize;
use std::collections::BTreeMap;

/// The reports about live entries, from the nodes that have a replica of the group. Such a node is missing if it did
/// not answer, or runs a version without this request.
#[derive(Debug, Default)]
pub(super) struct KeptReports(pub(super) BTreeMap<NodeId, KeptReport>);

/// The live entries of a group, as they appear in the JSON output.
#[derive(Debug, Serialize)]
pub(super) struct LiveEntries {
    /// The node whose replica has counted the entries.
    node: u16,
    /// The applied index of the replica on `node`.
    index: u64,
    entries: u64,
    bytes: u64,
    commands: Vec<Command>,
}

/// The statistics of the live entries of one command type. `operation` is the number of that type.
#[derive(Debug, Serialize)]
struct Command {
    operation: u16,
    entries: u64,
    bytes: u64,
    oldest_index: u64,
    /// The version of the state machine that applied the oldest entry.
    oldest_version: u32,
}

impl KeptReports {
    /// Fetches the reports from the nodes that are up and have a replica of the group.
    pub(super) fn of(snapshot: &ClusterSnapshot, group: GroupId, deadline: Deadline) -> Self {
        let nodes = snapshot
            .up()
            .filter(|(_, it)| it.groups.iter().any(|it| it.group == group));
        let nodes: Vec<(NodeId, &str)> = nodes
            .map(|(it, _)| (it.node, snapshot.contact_address(it)))
            .collect();
        let request = KeptRequest::new(group, Vec::new());
        let reports = in_parallel(&nodes, |(node, address)| {
            Some((*node, ask(address, &request, deadline).ok()?))
        });
        Self(reports.into_iter().flatten().collect())
    }

    /// Returns the live entries according to the best report among `members`. Members whose state machine is still
    /// running are preferred, and then the highest applied index wins.
    ///
    /// Returns `None` if the state machine has no command that keeps its entry, or if no member has reported.
    pub(super) fn live(&self, members: impl Iterator<Item = NodeId>) -> Option<LiveEntries> {
        let reports = members.filter_map(|node| Some((node, self.0.get(&node)?)));
        let reports = reports.filter(|(_, it)| it.live.is_some());
        let (node, best) = reports.max_by_key(|(_, it)| (!it.is_stopped, it.applied))?;
        let commands = best.live.iter().flatten().map(|it| Command {
            operation: it.operation,
            entries: it.count,
            bytes: it.bytes,
            oldest_index: it.oldest.number(),
            oldest_version: it.oldest_version,
        });
        let commands: Vec<Command> = commands.collect();
        Some(LiveEntries {
            node: node.number(),
            index: best.applied.number(),
            entries: commands.iter().map(|it| it.entries).sum(),
            bytes: commands.iter().map(|it| it.bytes).sum(),
            commands,
        })
    }
}

impl LiveEntries {
    pub(super) fn text(&self) -> String {
        let (entries, size, index) = (self.entries, rough_size(self.bytes), self.index);
        let head = format!("live entries {entries}   {size}   at index {index}");
        if self.commands.is_empty() {
            return head;
        }
        let rows = self.commands.iter().map(|it| {
            vec![
                it.operation.to_string(),
                it.entries.to_string(),
                rough_size(it.bytes),
                it.oldest_index.to_string(),
                it.oldest_version.to_string(),
            ]
        });
        let header = ["COMMAND", "LIVE", "SIZE", "OLDEST", "ITS VERSION"];
        format!("{head}\n{}", table(&header, rows))
    }
}
