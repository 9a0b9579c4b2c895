//! Checks that the entries which a replica considered durable are still in its log after a restart.
//!
//! A replica acknowledges the entries that it considers durable, and leaders commit on that basis. Losing such an entry
//! is therefore a bug, even if a quorum of other replicas still has it. The checker records each replica's durable
//! index when a process ends, and compares it with the last index that the next process recovers.

use crate::network::NetworkSlot;
use margay_engine::shard::ReplicaView;
use margay_types::{GroupId, Index, ReplicaNumber};
use std::collections::{BTreeMap, BTreeSet};

/// Remembers the number and the durable index of each replica when its process ends, and checks the next process
/// against them.
#[derive(Debug, Default)]
pub struct DurabilityChecker {
    /// The replica number and the durable index of each replica, as recorded at the end of a process. The key is the
    /// node and the group.
    reported: BTreeMap<(NetworkSlot, GroupId), (ReplicaNumber, Index)>,
    /// The replicas that each node had when its current process started to serve.
    present_at_start: BTreeSet<(NetworkSlot, GroupId)>,
}

impl DurabilityChecker {
    /// Records the durable indexes of the replicas of a process that is ending. `damaged` lists the groups whose
    /// replicas on the node are damaged, and therefore not among `replicas`.
    pub fn on_process_end<'a>(
        &mut self,
        slot: NetworkSlot,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) {
        // Forget the old records of the replicas that this process started with. A replica that still exists is
        // recorded again below, and any other was deleted. Damaged replicas keep their old records.
        let began_with = self
            .present_at_start
            .extract_if(.., |(node, _)| *node == slot);
        let began_with: Vec<_> = began_with.filter(|it| !damaged.contains(&it.1)).collect();
        self.reported
            .retain(|replica, _| !began_with.contains(replica));
        for view in replicas {
            let durable = view.replica.durable_index();
            let reported = (view.replica.number(), durable);
            self.reported.insert((slot, view.group), reported);
        }
    }

    /// Forgets what a node had made durable, so that nothing is required of its next process. Called when the node's
    /// disk is replaced by an older copy.
    pub fn forget(&mut self, slot: NetworkSlot) {
        self.reported.retain(|(node, _), _| *node != slot);
    }

    /// Checks the replicas of a node when its process starts to serve. The groups in `damaged` are exempt.
    ///
    /// # Errors
    /// Fails if a replica lacks entries that it considered durable before the restart.
    pub fn on_start<'a>(
        &mut self,
        slot: NetworkSlot,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) -> Result<(), String> {
        let recovered: BTreeMap<GroupId, (ReplicaNumber, Index)> = replicas
            .map(|view| {
                let replica = view.replica;
                (view.group, (replica.number(), replica.last_index()))
            })
            .collect();
        let present = recovered.keys().chain(damaged).map(|group| (slot, *group));
        self.present_at_start.extend(present);
        let node_range = (slot, GroupId::SYSTEM)..(slot + 1, GroupId::SYSTEM);
        let reported = self.reported.range(node_range);
        // A replica may lack entries if the node has detected the damage. The other members repair such a replica.
        let reported = reported.filter(|((_, group), _)| !damaged.contains(group));
        for ((_, group), (reported_number, durable)) in reported {
            let (number, last) = recovered.get(group).copied().unwrap_or_default();
            // A replica with a higher number has replaced the recorded one, and need not have its entries. A missing
            // replica counts as number 0 with an empty log.
            if number <= *reported_number && (number, last) < (*reported_number, *durable) {
                return Err(format!(
                    "node {slot} took group {group} for durable up to {durable} and comes back with {last}"
                ));
            }
        }
        Ok(())
    }
}
