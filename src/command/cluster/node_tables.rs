//! Reads and changes the node table, which has a row with the address and the state of each node of the cluster.
//!
//! Group 0 (the Raft group for metadata) owns the table, and each node stores a copy. The row of a node that has left
//! stays in the table as a *tombstone*.

use super::changes;
use super::named_node::node_label;
use super::operator_failure::{AddressSource, endpoint_failure, operator_failure};
use crate::terminal::refused;
use margay_client::operator::{Deadline, ask, ask_cluster};
use margay_engine::admin::recovery::dropped_rows;
use margay_engine::codes::{Code, Failure};
use margay_types::Incarnation;
use margay_wire::admin::{
    CLUSTER_NODES_MAX, KnownNodes, KnownNodesRequest, NodeChange, NodeChangeAnswer,
    NodeChangeRequest, NodeChanged, NodeRefusal, NodeRow, NodeTable,
};
use std::time::Duration;

/// The pause between two polls of the table.
pub(crate) const POLL_PAUSE: Duration = Duration::from_millis(100);

/// Fetches one node's copy of the table. This works even if group 0 has no quorum.
///
/// # Errors
/// Fails if the node does not answer, or refuses the request for another reason.
pub(crate) fn fetch_table(address: &str, deadline: Deadline) -> Result<KnownNodes, Failure> {
    ask(address, &KnownNodesRequest, deadline)
        .map_err(|error| operator_failure(error, AddressSource::Positional))
}

/// Fetches the table from the leader of group 0, by asking for a dry run of an empty change.
///
/// # Errors
/// Fails if the request itself fails, for example because no leader answers.
pub(crate) fn leader_table(endpoints: &[String], deadline: Deadline) -> Result<NodeTable, Failure> {
    let empty_change = NodeChangeRequest::Plan(NodeChange::Move(Vec::new()));
    change_table(endpoints, &empty_change, deadline).map(|changed| changed.table)
}

/// Changes the table, or performs a dry run if `request` is a `Plan`.
///
/// # Errors
/// Fails if no leader of group 0 answers, or if the leader refuses the change.
pub(crate) fn change_table(
    endpoints: &[String],
    request: &NodeChangeRequest,
    deadline: Deadline,
) -> Result<NodeChanged, Failure> {
    loop {
        let answer = ask_for_change(endpoints, request, deadline)?;
        // The leader refuses to remove a node while it is connected to that node. If the node's host has just failed,
        // the connection closes within seconds, so retry.
        let is_transient = answer == Err(NodeRefusal::Connected);
        if !is_transient || deadline.left() < Some(2 * POLL_PAUSE) || !deadline.pause(POLL_PAUSE) {
            return answer.map_err(|refusal| refusal_failure(&refusal));
        }
    }
}

fn ask_for_change(
    endpoints: &[String],
    request: &NodeChangeRequest,
    deadline: Deadline,
) -> Result<NodeChangeAnswer, Failure> {
    ask_cluster(endpoints, request, deadline).map_err(endpoint_failure)
}

/// Repairs the table after a *forced recovery*, in which an operator has made group 0 continue without its quorum. Call
/// this once the group has a leader again; the call can safely be repeated. Returns the new table.
///
/// The recovery may have lost recent changes of the table. This function restores the missing rows and tombstones from
/// `survivors`, the copies on the surviving nodes. `lost` has the ids of the lost nodes' data directories, which are
/// marked as excluded from the cluster.
///
/// # Errors
/// Fails if no leader of group 0 answers, or if the leader refuses the change.
pub(crate) fn merge_tables(
    endpoints: &[String],
    survivors: &[KnownNodes],
    lost: &[Incarnation],
    deadline: Deadline,
) -> Result<NodeTable, Failure> {
    let table = leader_table(endpoints, deadline)?;
    let (rows, lost) = (dropped_rows(&table, survivors), lost.to_vec());
    let merge = NodeChangeRequest::Make(NodeChange::Merge { rows, lost });
    change_table(endpoints, &merge, deadline).map(|changed| changed.table)
}

/// Formats the node of a row as `node 2 (10.0.0.2:7400)`.
pub(crate) fn row_name(row: &NodeRow) -> String {
    node_label(row.node, &row.address)
}

/// Converts the cluster's refusal of a change of the table into a `Failure`.
pub(crate) fn refusal_failure(refusal: &NodeRefusal) -> Failure {
    const LIST_NODES: &str = "margay node list   shows all nodes";
    let (reason, remedy) = match refusal {
        NodeRefusal::Invalid(text) => return Failure::new(Code::ValueRefused).with("reason", text),
        NodeRefusal::Groups(refusal) => return changes::change_failure(refusal, None),
        NodeRefusal::RulesNeeded => (
            "this needs newer rules than those in force".to_owned(),
            "upgrade all nodes, then: margay upgrade finalize",
        ),
        NodeRefusal::State(row) => match row.end {
            Some(end) => (format!("{} is gone: {end}", row_name(row)), LIST_NODES),
            None => (format!("{} is {}", row_name(row), row.state), LIST_NODES),
        },
        NodeRefusal::AddressTaken(row) => (
            format!("{} has this address", row_name(row)),
            "if its data is lost: margay node replace; if it has moved or is down: margay node move --all",
        ),
        NodeRefusal::MovedMeanwhile(row) => (
            format!("{} was given another address meanwhile", row_name(row)),
            "repeat this command, if it is still right",
        ),
        NodeRefusal::Full => (
            format!("a cluster has at most {CLUSTER_NODES_MAX} nodes"),
            "let another node leave first: margay node leave",
        ),
        NodeRefusal::LastNode => (
            "no other node would remain".to_owned(),
            "add another node first: margay node join",
        ),
        NodeRefusal::Connected => (
            "the node is not dead: the cluster is connected to it".to_owned(),
            "a running node goes by margay node leave; if it has just failed, repeat this in some seconds",
        ),
        NodeRefusal::NoSuchNode | _ => ("the cluster has no such node".to_owned(), LIST_NODES),
    };
    let failure = refused::because(reason);
    failure.remedy(remedy)
}
