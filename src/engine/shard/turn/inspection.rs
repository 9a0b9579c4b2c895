//! Provides read-only views of a shard's replicas and state machines, mainly for the simulator and for tests.

use crate::shard::parts::Environment;
use crate::shard::replica::cleaning;
use crate::shard::replica::group::leader::LeaderState;
use crate::shard::turn::shard::Shard;
use crate::storage::{EntryLookup, Slice, SpaceLevel};
use margay_machine::{Host, Stopped};
use margay_raft::Replica;
use margay_types::{ClusterId, GroupId, Incarnation, Index, NodeId, Rules, Stamp};

/// A read-only view of a replica and its state machine.
#[derive(Clone, Copy)]
pub struct ReplicaView<'a> {
    /// The group of the replica.
    pub group: GroupId,
    /// The value that distinguishes the group from other groups that have had the same id.
    pub stamp: Stamp,
    /// The number of the group's history, as this replica knows it. A new *history* begins each time that an operator
    /// forces the group to continue without its quorum.
    pub history: u32,
    /// The Raft state of the replica: its terms, indexes and role.
    pub replica: &'a Replica,
    /// The host that runs the state machine, and holds its state and its sessions.
    pub host: &'a Host,
    /// The reason why the state machine applies no entries, for example that it has failed or is still being loaded.
    /// `None` if it is running.
    pub stopped: Option<&'a Stopped>,
    /// The number of requests that wait for an entry to be applied. It is 0 unless the replica is the leader.
    pub waiters_count: usize,
    /// The number of checkpoints (snapshots) that the replica has installed from other replicas or from a backup.
    pub received_checkpoints: u64,
    /// Whether the replica has sent its state to another member, and still waits for other voters (*witnesses*) to
    /// confirm that this state is correct.
    pub awaits_witness: bool,
}

impl<S: Environment> Shard<S> {
    /// Returns how full the log is.
    pub fn space_level(&self) -> SpaceLevel {
        self.context.log.space_level()
    }

    /// Returns a view of each replica on this shard, except for damaged replicas.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.groups.values().map(|group| ReplicaView {
            group: group.id(),
            stamp: group.stamps.stamp(),
            history: group.history_number(),
            replica: &group.replica,
            host: &group.machine.host,
            stopped: group.machine.state.stopped(),
            waiters_count: group.leader_state().map_or(0, LeaderState::waiters_count),
            received_checkpoints: self.context.log.stream_epoch(group.id()),
            awaits_witness: group.awaits_witness(),
        })
    }

    /// Returns the groups whose replicas on this shard are damaged, and therefore inactive.
    pub fn damaged_groups(&self) -> impl Iterator<Item = GroupId> {
        self.repairs.damaged().iter().map(|damaged| damaged.group)
    }

    /// Returns the records of a group's entries from `first` to at most `last`, as far as they are cached in memory.
    /// The result is empty if `first` is not cached.
    pub fn records_in_memory(&self, group: GroupId, first: Index, last: Index) -> Vec<Slice> {
        if !self.groups.contains_key(&group) {
            return Vec::new();
        }
        match self.context.log.entries(group, first, last, usize::MAX) {
            EntryLookup::Memory(entries) => entries.pieces().cloned().collect(),
            EntryLookup::OnDisk | EntryLookup::Absent => Vec::new(),
        }
    }

    /// Returns the cluster id and node id that this node announces when it connects, or `None` if it belongs to no
    /// cluster yet.
    pub fn cluster_and_node(&self) -> Option<(ClusterId, NodeId)> {
        let context = &self.context;
        (!context.cluster.is_zero()).then_some((context.cluster, context.node))
    }

    /// Returns the id of the node's data directory. It can change only while the node belongs to no cluster.
    pub const fn incarnation(&self) -> Incarnation {
        self.context.facts.incarnation
    }

    /// Returns the cluster's active protocol version, as far as this shard knows.
    pub fn rules(&self) -> Rules {
        self.context.rules()
    }

    /// Returns the address of this node in the cluster's table of nodes, if the table has the node.
    pub fn known_address(&self) -> Option<&str> {
        let own = self
            .context
            .nodes
            .row_by_incarnation(self.context.facts.incarnation);
        own.map(|row| row.address.as_str())
    }

    /// Returns how many bytes of kept entries were copied in order to free segments, since the process started. *Kept
    /// entries* are log entries that a state machine retains as part of its state.
    pub fn relocated_bytes(&self) -> u64 {
        self.context.log.relocated_bytes()
    }

    /// Returns the numbers of the log segments that may hold kept entries (entries that a state machine retains). For
    /// the simulator.
    pub fn kept_segments(&self) -> Vec<u32> {
        self.context.log.kept_segments().collect()
    }

    /// Returns the indexes of the kept entries that a group's newest checkpoint (snapshot) lists, but that are missing
    /// from the log. For the simulator.
    pub fn absent_kept_entries(&self, group: GroupId) -> Vec<Index> {
        cleaning::absent_entries(&self.groups, &self.context, group)
    }
}
