//! Detects endpoints that belong to the cluster, but disagree with its other nodes about forced recoveries.
//!
//! A forced recovery lets group 0 (the metadata group) continue without its quorum, and gives up the lost nodes. The
//! group's *history* is the list of its recoveries. A node that was given up exits when it meets a survivor. Until then
//! both sides keep running, and only a client that has addresses of both sides can notice the conflict.

use super::node_tables::fetch_table;

use margay_client::operator::Deadline;
use margay_engine::codes::Code;
use margay_types::{ClusterId, History};
use std::cmp::Ordering;

/// The message code and the text that report an endpoint with a different history.
pub(super) type HistoryConflict = (Code, String);

/// Returns the history of the node at `address`, or `None` if the node does not report one or belongs to another
/// cluster.
pub(super) fn history_at(address: &str, cluster: ClusterId, deadline: Deadline) -> Option<History> {
    let known = fetch_table(address, deadline).ok()??;
    (known.cluster == cluster).then_some(known.table.revision.history)
}

/// Compares two histories, and returns `None` if they are equal. `own` is the history of the nodes that the subcommand
/// reports on, and `other` is the history of the node at `endpoint`.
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
