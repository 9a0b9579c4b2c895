//! Fetches and formats the election timeout of each node, and whether the node uses leader leases, for `margay status`.

use super::snapshot::ClusterSnapshot;
use crate::terminal::time;
use margay_client::operator::Deadline;
use margay_wire::admin::{Leases, TimingRequest};
use serde::Serialize;
use std::collections::BTreeMap;

/// The JSON output for the timing of a node.
#[derive(Debug, Serialize)]
pub(crate) struct TimingOverview {
    node: u16,
    election_timeout_ms: u64,
    heartbeat_ms: u64,
    leases: bool,
    /// The reason why the node uses no leases; null if it uses them.
    leases_off_because: Option<&'static str>,
}

impl TimingOverview {
    /// Asks all nodes that are up for their timing. Omits nodes that fail to answer.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let answers = snapshot
            .ask_all(&TimingRequest::default(), deadline)
            .into_iter();
        answers
            .map(|(node, timing)| Self {
                node: node.number(),
                election_timeout_ms: timing.election_timeout_ms,
                heartbeat_ms: timing.heartbeat_ms,
                leases: timing.leases == Leases::On,
                leases_off_because: match timing.leases {
                    Leases::On => None,
                    Leases::Off => Some("the setting is off"),
                    Leases::Virtual => Some("auto, and this may be a virtual machine"),
                    Leases::NotYet | _ => Some("the setting is not in force yet"),
                },
            })
            .collect()
    }

    /// Formats the timings. Returns one line if all nodes agree. Otherwise returns one line for each distinct timing,
    /// with the nodes that use it.
    pub(crate) fn lines(all: &[Self]) -> Vec<String> {
        let line = |it: &Self| {
            let because = it.leases_off_because;
            let leases = because.map_or("on".to_owned(), |why| format!("off ({why})"));
            let timeout = time(it.election_timeout_ms);
            (
                it.node,
                format!("election timeout {timeout}, leases {leases}"),
            )
        };
        merge_node_lines(all.iter().map(line), all.len())
    }
}

/// Takes pairs of a node number and a line, and merges identical lines. Appends the node numbers to each line, unless
/// all `node_count` nodes have that line.
pub(super) fn merge_node_lines(
    lines: impl Iterator<Item = (u16, String)>,
    node_count: usize,
) -> Vec<String> {
    let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (node, line) in lines {
        nodes.entry(line).or_default().push(node.to_string());
    }
    let with_node_list = |(line, nodes): (String, Vec<String>)| match nodes.len() == node_count {
        true => line,
        false => format!("{line}: node {}", nodes.join(" ")),
    };
    nodes.into_iter().map(with_node_list).collect()
}
