//! Finds endpoints that belong to the cluster, and go on in another history of group 0.
//!
//! Nodes that a recovery gave up end when they meet a survivor. Until then both sides run, and only whoever has the
//! addresses of both can tell.

use super::node_tables::fetch_table;

use margay_client::operator::Deadline;
use margay_engine::codes::Code;
use margay_types::{ClusterId, History};
use std::cmp::Ordering;

/// What is said of an endpoint with another history.
pub(super) type HistoryConflict = (Code, String);

/// The history of the node at an address, if it answers and belongs to the cluster.
pub(super) fn history_at(address: &str, cluster: ClusterId, deadline: Deadline) -> Option<History> {
    let known = fetch_table(address, deadline).ok()??;
    (known.cluster == cluster).then_some(known.table.revision.history)
}

/// `None` if the endpoint has the history of the nodes that are shown.
pub(super) fn compare_histories(
    own: &History,
    endpoint: &str,
    other: &History,
) -> Option<HistoryConflict> {
    Some(match own.partial_cmp(other) {
        Some(Ordering::Equal) => return None,
        Some(Ordering::Greater) => (
            Code::NodeGone,
            format!("{endpoint} has missed a recovery, and still runs: stop it"),
        ),
        Some(Ordering::Less) => (
            Code::NodeGone,
            format!(
                "the nodes shown here have missed a recovery that {endpoint} knows: what they answer is lost"
            ),
        ),
        None => (
            Code::GroupForked,
            format!(
                "group 0 was recovered twice: {endpoint} has the history [{other}], the nodes shown here [{own}]"
            ),
        ),
    })
}
