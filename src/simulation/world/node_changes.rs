//! What happens to the machines of nodes while an operator changes the nodes of the cluster.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::network::{CloseMode, NetworkSlot};
use crate::users::job::Job;
use crate::users::node_change_job::Step;
use crate::world::world::World;
use margay_wire::admin::{AddressesSet, NodeChange};

/// How long a machine is off that gets another address.
const MOVING_NS: u64 = 50_000_000;
/// How long a machine stays off that is being removed. It comes back, and must find that it is gone.
const DEAD_NS: u64 = 1_500_000_000;

impl World {
    /// Whether the step would take a node away for good while a group may lack another voter: one that is replaced,
    /// damaged or fenced. Together they can be its majority. A removal is the last step, so nothing else is lost if
    /// it is left out.
    pub(crate) fn is_second_fault(&self, step: &Step) -> bool {
        let Step::Remove(_, incarnation) = step else {
            return false;
        };
        let left = self.operator.unfinished_jobs();
        let replaces = left.iter().any(|it| matches!(it, Job::Replace(_)));
        !self.dismissed.contains(incarnation) && (replaces || self.has_damaged_node())
    }

    /// Whether a node may have lost something that it has not got back yet.
    pub(crate) fn has_damaged_node(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|it| (it.is_flipped || it.is_rolled_back) && !it.is_healthy())
    }

    /// Prepares the machines for a step of the operator. It is called again for each repeat of the step.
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
                            MOVING_NS,
                        );
                    }
                }
            }
            Step::Remove(slot, incarnation) => {
                self.dismissed.insert(*incarnation);
                self.crash_and_restart(*slot, &CrashLoss::All(CrashOutcome::Kept), DEAD_NS);
            }
            Step::Change(NodeChange::Leave(incarnation)) => {
                self.dismissed.insert(*incarnation);
            }
            Step::Join(..) | Step::Welcome(..) | Step::Await(..) | Step::Change(_) => {}
        }
    }

    /// Ends the connections of a node to peers that it does not want any more.
    pub(crate) fn drop_unwanted(&mut self, slot: NetworkSlot) {
        let wanted = self.nodes[slot].wanted();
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
