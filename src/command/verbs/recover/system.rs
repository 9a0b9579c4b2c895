//! Records the consequences of a forced recovery in Raft group 0, which holds the cluster's metadata.
//!
//! Group 0 must bar the lost nodes from returning with their old data. If group 0 was itself recovered, it may also
//! have lost entries. Two requests make up for that:
//!
//! * `GroupsCountOn` makes it give new groups higher ids than any group that the reachable nodes know.
//! * `merge_tables` restores its table of nodes from the copies on the surviving nodes. The same request bars the lost
//!   nodes.

use super::nodes;
use super::steps::{Runner, unknown_outcome};
use super::survivors;
use crate::cluster::node_tables::merge_tables;
use crate::terminal::Console;
use margay_client::operator::ask_cluster;
use margay_engine::codes::Failure;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::GroupsCountOn;

/// Updates group 0 after a recovery, and records the `lost` nodes there.
///
/// Records nothing if group 0 has no quorum. If there are `lost` nodes, a note then says that they are not yet barred.
///
/// # Errors
/// Fails if a request fails. It may then be unknown whether group 0 has committed the change.
pub(super) fn record_recovery(
    console: &Console,
    runner: &Runner<'_>,
    lost: &[NodeId],
) -> Result<(), Failure> {
    let nodes = runner.nodes;
    let note_unrecorded = |why: &str| {
        if !lost.is_empty() {
            let lost = nodes.labels(lost);
            console.note(&format!(
                "{why}, so nothing stops {lost} yet: do not start with that data again"
            ));
        }
    };
    if survivors::collect_existing(GroupId::SYSTEM, runner)?.is_stuck() {
        note_unrecorded("group 0 is not recovered");
        return Ok(());
    }
    let addresses: Vec<String> = nodes.up.values().cloned().collect();
    let highest_group = nodes::groups(nodes, runner.deadline())?
        .into_keys()
        .next_back();
    let request = GroupsCountOn(nodes.cluster, highest_group.unwrap_or_default());
    match ask_cluster(&addresses, &request, runner.deadline()) {
        Ok(()) => {
            let lost = nodes.incarnations_of(lost);
            merge_tables(&addresses, &nodes.tables, &lost, runner.deadline()).map(drop)
        }
        Err(error) => Err(unknown_outcome(GroupId::SYSTEM, "its leader", &error)),
    }
}
