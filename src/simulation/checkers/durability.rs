//! Checks that what a replica considered durable is still there in its next life.
//!
//! A replica acknowledges what it considers durable. So losing it is a broken promise, even if a quorum of other
//! replicas still holds the entries.

use crate::network::Place;
use margay_engine::shard::ReplicaView;
use margay_types::{GroupId, Index, ReplicaNumber};
use std::collections::{BTreeMap, BTreeSet};

/// The durable index that each replica reported when its process ended, with its number.
#[derive(Debug, Default)]
pub struct Durability {
    told: BTreeMap<(Place, GroupId), (ReplicaNumber, Index)>,
    /// The replicas with which the present process of each node began.
    found: BTreeSet<(Place, GroupId)>,
}

impl Durability {
    /// Notes the durable indexes of a process that ends now.
    pub fn on_end<'a>(
        &mut self,
        place: Place,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) {
        // A replica that was there when the process began, and is not any more, was deleted.
        let began_with = self.found.extract_if(.., |(known, _)| *known == place);
        let began_with: Vec<_> = began_with.filter(|it| !damaged.contains(&it.1)).collect();
        self.told.retain(|replica, _| !began_with.contains(replica));
        for view in replicas {
            let durable = view.replica.durable_index();
            let told = (view.replica.number(), durable);
            self.told.insert((place, view.group), told);
        }
    }

    /// The disk of a node went back in time, so nothing is demanded of its next process.
    pub fn forget(&mut self, place: Place) {
        self.told.retain(|(known, _), _| *known != place);
    }

    /// Checks the replicas of the node's next process when it starts to serve.
    ///
    /// # Errors
    /// The entries that were durable and are gone, in words.
    pub fn on_start<'a>(
        &mut self,
        place: Place,
        replicas: impl Iterator<Item = ReplicaView<'a>>,
        damaged: &[GroupId],
    ) -> Result<(), String> {
        let found: BTreeMap<GroupId, (ReplicaNumber, Index)> = replicas
            .map(|view| {
                let replica = view.replica;
                (view.group, (replica.number(), replica.last_index()))
            })
            .collect();
        let here = found.keys().chain(damaged).map(|group| (place, *group));
        self.found.extend(here);
        let of_node = (place, GroupId::SYSTEM)..(place + 1, GroupId::SYSTEM);
        let told = self.told.range(of_node);
        // What is damaged is named, and the others repair it.
        let told = told.filter(|((_, group), _)| !damaged.contains(group));
        for ((_, group), (told, durable)) in told {
            let (number, last) = found.get(group).copied().unwrap_or_default();
            // A later replica has promised nothing of what the earlier one did.
            if number <= *told && (number, last) < (*told, *durable) {
                return Err(format!(
                    "node {place} took group {group} for durable up to {durable} and comes back with {last}"
                ));
            }
        }
        Ok(())
    }
}
