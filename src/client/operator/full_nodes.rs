//! Which nodes are full, when a command was refused for lack of space.

use super::deadline::Deadline;
use super::endpoint_fallback::locate;
use super::error::OperatorError;
use super::requests::{ask, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MapNode, MapRequest, SpaceMark, StatusRequest};
use std::time::Duration;
use std::{fmt, thread};

const DISK_CODE: u16 = 212;

/// A node that lacks disk space or memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullNode {
    /// Its number.
    pub node: NodeId,
    /// Its address in the cluster.
    pub address: String,
    /// The number of the message code: 212 for its disk, 255 for its memory, 256 for a state that does not fit.
    pub code: u16,
    /// What it lacks, with the figures.
    pub reason: String,
}

impl FullNode {
    /// The codes that make a node count as full. Of several reasons, that with the first code is given.
    pub const CODES: [u16; 3] = [255, DISK_CODE, 256];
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

/// The nodes that are the reason of [`Refusal::NoSpace`](crate::Refusal::NoSpace), but for those that do not answer.
/// It asks all nodes, so call it once for many refusals.
///
/// # Errors
/// No endpoint knows the cluster. Nothing is changed.
pub fn full_nodes(endpoints: &[String], timeout: Duration) -> Result<Vec<FullNode>, OperatorError> {
    let deadline = Deadline::after(timeout);
    let map = ask_cluster(endpoints, &MapRequest, deadline)?;
    let addresses = locate(endpoints, &map.nodes, deadline);
    let request = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let check_node = |node: &MapNode| {
        let status = ask(&addresses[&node.node], &request, deadline).ok()?;
        // The code of the disk also stands for a forecast.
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
        // A process that is short of memory itself may get no thread.
        let spawn = |node| {
            thread::Builder::new()
                .spawn_scoped(scope, move || check_node(node))
                .ok()
        };
        let asked: Vec<_> = map.nodes.iter().filter_map(spawn).collect();
        asked
            .into_iter()
            .filter_map(|it| it.join().ok().flatten())
            .collect()
    }))
}
