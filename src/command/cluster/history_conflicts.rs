//! Detects nodes that belong to the same cluster, but disagree about its forced recoveries.
//!
//! In a *forced recovery*, an operator lets group 0 (the metadata group) continue without its quorum, and excludes the
//! lost nodes. A node's *history* is the list of the recoveries that it knows.
//!
//! An excluded node may in fact still run. It exits once it has contact with a node that took part in the recovery.
//! Until then, only a client that has the addresses of both nodes can notice the conflict.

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
    let reply = fetch_table(address, deadline).ok()?;
    (reply.cluster == cluster).then_some(reply.table.revision.history)
}

/// Returns the conflict between two histories, or `None` if they are equal. `own` is the history of the nodes whose
/// state the subcommand shows, and `other` is the history of the node at `endpoint`.
///
/// A history is greater than another if it has additional, later recoveries. Histories that have diverged are
/// unordered.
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
