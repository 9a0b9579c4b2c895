//! Does to the simulated nodes what a human operator would do to the hosts when the cluster's nodes change. A node that
//! gets a new address is restarted, and a node that is removed is powered off for a while.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::network::{CloseMode, NetworkSlot};
use crate::users::job::Job;
use crate::users::node_change_job::Step;
use crate::world::world::World;
use margay_wire::admin::{AddressesSet, NodeChange};

/// How long a node is down when it moves to another address.
const MOVE_DOWNTIME_NS: u64 = 50_000_000;
/// How long a node that is being removed stays down. It then restarts, and must find out that it was removed.
const REMOVAL_DOWNTIME_NS: u64 = 1_500_000_000;

impl World {
    /// Returns whether `step` would start to remove a node while a group may already be missing a voter. Losing a
    /// second voter could cost the group its quorum. A voter counts as missing while a replacement is pending or a node
    /// is damaged.
    ///
    /// If this returns `true`, the caller drops the whole job. No other step is lost, because a removal is planned as
    /// the last step.
    pub(crate) fn would_risk_quorum(&self, step: &Step) -> bool {
        let Step::Remove(_, incarnation) = step else {
            return false;
        };
        let jobs = self.operator.unfinished_jobs();
        let is_replacing = jobs.iter().any(|it| matches!(it, Job::Replace(_)));
        !self.dismissed.contains(incarnation) && (is_replacing || self.has_damaged_node())
    }

    /// Returns whether a node has had a bit flip or a disk rollback, and is not healthy at the moment.
    pub(crate) fn has_damaged_node(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|it| (it.is_flipped || it.is_rolled_back) && !it.is_healthy())
    }

    /// Stops or restarts the nodes that the operator's `step` affects, and adds the nodes that may exit to `dismissed`.
    /// Called before each request of the step, including retries.
    pub(crate) fn prepare_for(&mut self, step: &Step) {
        match step {
            Step::Addresses(_, AddressesSet(moved)) | Step::Change(NodeChange::Move(moved)) => {
                for slot in 0..self.nodes.len() {
                    let node = &mut self.nodes[slot];
                    let new = moved.iter().find(|it| it.incarnation == node.incarnation);
                    if let Some(new) = new.filter(|new| new.address != node.address) {
                        node.address.clone_from(&new.address);
                        self.crash_and_restart(
                            slot,
                            &CrashLoss::All(CrashOutcome::Readable),
                            MOVE_DOWNTIME_NS,
                        );
                    }
                }
            }
            Step::Remove(slot, incarnation) => {
                self.dismissed.insert(*incarnation);
                self.crash_and_restart(
                    *slot,
                    &CrashLoss::All(CrashOutcome::Kept),
                    REMOVAL_DOWNTIME_NS,
                );
            }
            Step::Change(NodeChange::Leave(incarnation)) => {
                self.dismissed.insert(*incarnation);
            }
            Step::Join(..) | Step::Welcome(..) | Step::Await(..) | Step::Change(_) => {}
        }
    }

    /// Closes a node's connections to the peers that its shards no longer want to reach.
    pub(crate) fn close_unwanted_peers(&mut self, slot: NetworkSlot) {
        let wanted = self.nodes[slot].wanted_peers();
        for ((shard, peer), connection) in self.nodes[slot].sockets.peers() {
            let wanted = &wanted[usize::from(shard.number())];
            if wanted.iter().all(|it| it.peer != peer) {
                let inputs = self.nodes[slot].sockets.on_end(connection);
                self.nodes[slot].inputs.extend(inputs);
                self.network
                    .close(self.now_ns, connection, slot, CloseMode::AllBytes);
            }
        }
    }
}
