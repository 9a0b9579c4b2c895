//! What the nodes say about their logs, and about the entries that machines keep there.

use super::parallel::at_once;
use margay_client::operator::{Deadline, ask};
use margay_types::{Index, NodeId};
use margay_wire::admin::{LogsReport, LogsRequest};
use std::collections::BTreeMap;

/// Most entries that a text names. The others are counted.
const ENTRIES_NAMED_MAX: usize = 8;

/// Asks these nodes in parallel. Those that are too old, or do not answer, are left out.
pub(crate) fn logs_of<'a>(
    nodes: impl Iterator<Item = (NodeId, &'a str)>,
    deadline: Deadline,
) -> BTreeMap<NodeId, LogsReport> {
    let nodes: Vec<(NodeId, &str)> = nodes.collect();
    let told = at_once(&nodes, |(node, address)| {
        Some((*node, ask(address, &LogsRequest, deadline).ok()?))
    });
    told.into_iter().flatten().collect()
}

/// `entry 5`, or `entries 5, 9 and 20 more`.
pub(crate) fn entries_in_words(entries: &[Index]) -> String {
    let named = entries.iter().take(ENTRIES_NAMED_MAX).map(Index::to_string);
    let named = named.collect::<Vec<_>>().join(", ");
    match entries.len() {
        1 => format!("entry {named}"),
        ..=ENTRIES_NAMED_MAX => format!("entries {named}"),
        count => format!("entries {named} and {} more", count - ENTRIES_NAMED_MAX),
    }
}
