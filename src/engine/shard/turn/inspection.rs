//! Read-only views for simulators and assertions: replicas and machines as they are between two turns.

use crate::shard::parts::Environment;
use crate::shard::replica::cleaning;
use crate::shard::replica::group::leader::LeaderState;
use crate::shard::turn::shard::Shard;
use crate::storage::{EntryLookup, Slice, SpaceLevel};
use margay_machine::{Host, Stopped};
use margay_raft::Replica;
use margay_types::{ClusterId, GroupId, Index, NodeId, Rules, Stamp};

/// A replica with its machine.
#[derive(Clone, Copy)]
pub struct ReplicaView<'a> {
    /// The group of the replica.
    pub group: GroupId,
    /// Tells the group from others that have had its number.
    pub stamp: Stamp,
    /// The number of the history that it belongs to.
    pub history: u32,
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
    /// Whether it has sent its state to another one while too few voters had confirmed it, and waits for them.
    pub awaits_witness: bool,
}

impl<S: Environment> Shard<S> {
    /// How full the log is.
    pub fn space_level(&self) -> SpaceLevel {
        self.context.log.space_level()
    }

    /// All replicas, by group.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.groups.values().map(|group| ReplicaView {
            group: group.id(),
            stamp: group.stamps.stamp(),
            history: group.history_number(),
            replica: &group.replica,
            host: &group.machine.host,
            stopped: group.machine.state.stopped(),
            waiters_count: group.leader_state().map_or(0, LeaderState::waiters_count),
            refills: self.context.log.stream_epoch(group.id()),
            awaits_witness: group.awaits_witness(),
        })
    }

    /// Groups whose replicas here are damaged, and take no part.
    pub fn damaged_groups(&self) -> impl Iterator<Item = GroupId> {
        self.repairs.damaged().iter().map(|damaged| damaged.group)
    }

    /// May this shard repair its replicas? Not before all nodes know how.
    pub fn can_repair(&self) -> bool {
        self.context.format.knows(Rules::HEALING) && self.context.versions.rules() >= Rules::HEALING
    }

    /// The records of these entries that are in memory, starting with the first.
    pub fn records_in_memory(&self, group: GroupId, first: Index, last: Index) -> Vec<Slice> {
        if !self.groups.contains_key(&group) {
            return Vec::new();
        }
        match self.context.log.entries(group, first, last, usize::MAX) {
            EntryLookup::Memory(entries) => entries.pieces().cloned().collect(),
            EntryLookup::OnDisk | EntryLookup::Absent => Vec::new(),
        }
    }

    /// The cluster of this node and its number there, as sent in hellos.
    pub fn membership(&self) -> Option<(ClusterId, NodeId)> {
        let context = &self.context;
        (!context.cluster.is_zero()).then_some((context.cluster, context.node))
    }

    /// The rules in force in the cluster, as far as this shard knows.
    pub fn rules(&self) -> Rules {
        self.context.rules()
    }

    /// The address by which the cluster knows this node.
    pub fn known_address(&self) -> Option<&str> {
        let own = self.context.nodes.row_of(self.context.facts.incarnation);
        own.map(|row| row.address.as_str())
    }

    /// Bytes of kept entries that were copied to free segments, since the start of the process.
    pub fn relocated_bytes(&self) -> u64 {
        self.context.log.relocated_bytes()
    }

    /// The numbers of the segments with entries that may be kept. For simulators.
    pub fn kept_segments(&self) -> Vec<u32> {
        self.context.log.kept_segments().collect()
    }

    /// The entries that live at the newest checkpoint of a group, and are not in the log. For simulators.
    pub fn absent_kept_entries(&self, group: GroupId) -> Vec<Index> {
        cleaning::absent_entries(&self.groups, &self.context, group)
    }
}
