//! Read-only views for simulators and assertions: replicas and machines as they are between two turns.

use crate::shard::group::leader::Reign;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::{Lent, Room, Slice};
use margay_machine::{Host, Stopped};
use margay_raft::Replica;
use margay_types::{GroupId, Index, Rules};

/// A replica with its machine.
#[derive(Clone, Copy)]
pub struct ReplicaView<'a> {
    /// The group of the replica.
    pub group: GroupId,
    /// Its terms, indexes and role.
    pub replica: &'a Replica,
    /// Its state, sessions and effect chain.
    pub host: &'a Host,
    /// Why its machine stopped applying, if it did.
    pub stopped: Option<&'a Stopped>,
    /// The number of requests that wait for an entry while it leads.
    pub waiters_count: usize,
    /// How often the replica got the state of another one.
    pub refills: u64,
}

impl<S: Seams> Shard<S> {
    /// How full the log is.
    pub fn room(&self) -> Room {
        self.means.log.room()
    }

    /// All replicas, by group.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.groups.values().map(|hosted| ReplicaView {
            group: hosted.group(),
            replica: &hosted.replica,
            host: &hosted.machine.host,
            stopped: hosted.machine.stopped.as_deref(),
            waiters_count: hosted.leader_state().map_or(0, Reign::waiters_count),
            refills: self.means.log.stream_epoch(hosted.group()),
        })
    }

    /// Groups whose replicas here are damaged, and take no part.
    pub fn damaged_groups(&self) -> impl Iterator<Item = GroupId> {
        self.repairs.damaged().iter().map(|damaged| damaged.group)
    }

    /// May this shard repair its replicas? Not before all nodes know how.
    pub fn repairs(&self) -> bool {
        self.means.format.knows(Rules::HEALING) && self.means.versions.rules() >= Rules::HEALING
    }

    /// The records of these entries that are in memory, starting with the first.
    pub fn records_in_memory(&self, group: GroupId, first: Index, last: Index) -> Vec<Slice> {
        if !self.groups.contains_key(&group) {
            return Vec::new();
        }
        match self.means.log.entries(group, first, last, usize::MAX) {
            Lent::Memory(entries) => entries.pieces().cloned().collect(),
            Lent::OnDisk | Lent::Absent => Vec::new(),
        }
    }
}
