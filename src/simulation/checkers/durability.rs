//! Checks that what a replica considered durable is still there in its next life.
//!
//! A replica acknowledges what it considers durable. So losing it is a broken promise, even if a quorum of other
//! replicas still holds the entries.

use crate::network::NetworkSlot;
use margay_engine::shard::ReplicaView;
use margay_types::{GroupId, Index, ReplicaNumber};
use std::collections::{BTreeMap, BTreeSet};

/// The durable index that each replica reported when its process ended, with its number.
#[derive(Debug, Default)]
pub struct DurabilityChecker {
    reported: BTreeMap<(NetworkSlot, GroupId), (ReplicaNumber, Index)>,
    /// The replicas with which the present process of each node began.
    present_at_start: BTreeSet<(NetworkSlot, GroupId)>,
}

impl DurabilityChecker {
    /// Notes the durable indexes of a process that ends now.
    pub fn on_process_end<'a>(
        &mut self,
        slot: NetworkSlot,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) {
        // A replica that was there when the process began, and is not any more, was deleted.
        let began_with = self
            .present_at_start
            .extract_if(.., |(known, _)| *known == slot);
        let began_with: Vec<_> = began_with.filter(|it| !damaged.contains(&it.1)).collect();
        self.reported
            .retain(|replica, _| !began_with.contains(replica));
        for view in replicas {
            let durable = view.replica.durable_index();
            let reported = (view.replica.number(), durable);
            self.reported.insert((slot, view.group), reported);
        }
    }

    /// The disk of a node went back in time, so nothing is demanded of its next process.
    pub fn forget(&mut self, slot: NetworkSlot) {
        self.reported.retain(|(known, _), _| *known != slot);
    }

    /// Checks the replicas of the node's next process when it starts to serve.
    ///
    /// # Errors
    /// The entries that were durable and are gone, in words.
    pub fn on_start<'a>(
        &mut self,
        slot: NetworkSlot,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) -> Result<(), String> {
        let found: BTreeMap<GroupId, (ReplicaNumber, Index)> = replicas
            .map(|view| {
                let replica = view.replica;
                (view.group, (replica.number(), replica.last_index()))
            })
            .collect();
        let here = found.keys().chain(damaged).map(|group| (slot, *group));
        self.present_at_start.extend(here);
        let of_node = (slot, GroupId::SYSTEM)..(slot + 1, GroupId::SYSTEM);
        let reported = self.reported.range(of_node);
        // What is damaged is named, and the others repair it.
        let reported = reported.filter(|((_, group), _)| !damaged.contains(group));
        for ((_, group), (reported_number, durable)) in reported {
            let (number, last) = found.get(group).copied().unwrap_or_default();
            // A later replica has promised nothing of what the earlier one did.
            if number <= *reported_number && (number, last) < (*reported_number, *durable) {
                return Err(format!(
                    "node {slot} took group {group} for durable up to {durable} and comes back with {last}"
                ));
            }
        }
        Ok(())
    }
}
