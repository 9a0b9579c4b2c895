//! Finds the nodes that lack disk space or memory, to explain why a command was refused with `NoSpace`.
//!
//! The refusal does not name those nodes, so each node is asked for its status. The status lists the node's health
//! problems, each with a numeric *message code*.

use super::deadline::Deadline;
use super::endpoint_fallback::locate;
use super::error::OperatorError;
use super::requests::{ask, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MapNode, MapRequest, SpaceMark, StatusRequest};
use std::time::Duration;
use std::{fmt, thread};

/// The message code with which a node reports that its disk is full, or is predicted to fill up.
const DISK_CODE: u16 = 212;

/// A node that lacks disk space or memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullNode {
    /// The id of the node.
    pub node: NodeId,
    /// The address of the node in the cluster map.
    pub address: String,
    /// The message code of the shortage: 212 if the node's disk is full, 255 if its memory is full, and 256 if the
    /// state of a Raft group does not fit into its memory.
    pub code: u16,
    /// A text that says what the node lacks, with the amounts.
    pub reason: String,
}

impl FullNode {
    /// The message codes that make a node count as full: disk full (212), memory full (255), and a group too large for
    /// memory (256). If a node reports several, the earliest in this list is used for the field `code`.
    pub const CODES: [u16; 3] = [DISK_CODE, 255, 256];
}

impl fmt::Display for FullNode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "node {} ({}): {}",
            self.node, self.address, self.reason
        )
    }
}

/// Returns the nodes that lack disk space or memory, and thus cause [`Refusal::NoSpace`](crate::Refusal::NoSpace).
/// Nodes that do not answer are left out.
///
/// This function sends a request to every node, so do not call it for each refused command.
///
/// # Errors
/// Fails if no endpoint returns the cluster map. Nothing is changed.
pub fn full_nodes(endpoints: &[String], timeout: Duration) -> Result<Vec<FullNode>, OperatorError> {
    let deadline = Deadline::after(timeout);
    let map = ask_cluster(endpoints, &MapRequest, deadline)?;
    let addresses = locate(endpoints, &map.nodes, deadline);
    // The status of individual groups is not needed, so ask for only one group.
    let request = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let check_node = |node: &MapNode| {
        let status = ask(&addresses[&node.node], &request, deadline).ok()?;
        // Ignore `DISK_CODE` if all shards (cores) of the node still have disk space. The code is then only a
        // prediction.
        let has_disk_space = status.shards.iter().all(|it| it.space == SpaceMark::Free);
        let reason = FullNode::CODES
            .iter()
            .filter(|code| !(has_disk_space && **code == DISK_CODE))
            .find_map(|code| status.health.iter().find(|it| it.code == *code))?;
        Some(FullNode {
            node: node.node,
            address: node.address.clone(),
            code: reason.code,
            reason: reason.text.clone(),
        })
    };
    Ok(thread::scope(|scope| {
        // Spawning can fail if this process is itself short of memory. The node is then skipped.
        let spawn = |node| {
            thread::Builder::new()
                .spawn_scoped(scope, move || check_node(node))
                .ok()
        };
        let threads: Vec<_> = map.nodes.iter().filter_map(spawn).collect();
        threads
            .into_iter()
            .filter_map(|it| it.join().ok().flatten())
            .collect()
    }))
}
