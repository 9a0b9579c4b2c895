//! Models how much memory and disk space each node has left for new replicas.
//!
//! A replica that does not fit fills its node. The node then refuses the commands of all its groups, so one large copy
//! could take the quorum from groups that worked before.

use margay_types::{GroupId, NodeId};
use margay_wire::peer::{Footprint, RoomReport};
use std::collections::{BTreeMap, BTreeSet};

/// A replica that takes less than this cannot be the reason why its node is full.
const NEGLIGIBLE_BYTES: u64 = 1 << 20;
/// When a replica has not fitted although it was expected to, its size on that node is multiplied by this factor. Small
/// keys, for example, take several times the memory that their state machine reports.
const UNDERESTIMATE_FACTOR: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    Memory,
    Disk,
}

impl Resource {
    pub(super) const ALL: [Self; 2] = [Self::Memory, Self::Disk];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk => "disk space",
        }
    }

    const fn bytes_of(self, footprint: Footprint) -> u64 {
        match self {
            Self::Memory => footprint.memory_bytes,
            Self::Disk => footprint.disk_bytes,
        }
    }
}

/// A replica, and the resource that its node has lacked for it.
pub(super) type Misfit = (GroupId, NodeId, Resource);

/// The free room of the nodes, and the sizes of the groups. A node that has not reported has unlimited room, and a
/// group that nobody has reported needs none.
#[derive(Clone, Debug, Default)]
pub(super) struct Room {
    /// What each node offers to new replicas.
    free_bytes: BTreeMap<(NodeId, Resource), u64>,
    /// The nodes that refuse commands, each with the resource that it lacks.
    full: BTreeSet<(NodeId, Resource)>,
    /// The replicas whose state has not fitted into memory.
    unloaded: BTreeSet<(GroupId, NodeId)>,
    size_bytes: BTreeMap<(GroupId, Resource), u64>,
    /// The room that each replica has taken already. One that replays its group's log takes it bit by bit.
    held: BTreeMap<(GroupId, NodeId), Footprint>,
    /// How often each replica was withdrawn.
    withdrawals: BTreeMap<Misfit, u32>,
}

impl Room {
    pub(super) fn new<'a>(
        reports: impl Iterator<Item = (NodeId, &'a RoomReport)>,
        withdrawals: BTreeMap<Misfit, u32>,
    ) -> Self {
        let mut room = Self {
            withdrawals,
            ..Self::default()
        };
        for (node, report) in reports {
            room.held
                .extend(report.replicas.iter().map(|it| ((it.0, node), it.1)));
            room.unloaded
                .extend(report.unloaded.iter().map(|it| (*it, node)));
            for resource in Resource::ALL {
                if resource.bytes_of(report.free) == 0 {
                    room.full.insert((node, resource));
                }
                let free = room.free_bytes.entry((node, resource)).or_insert(u64::MAX);
                *free = resource.bytes_of(report.offered).min(*free);
                for (group, footprint) in &report.replicas {
                    let size = room.size_bytes.entry((*group, resource)).or_default();
                    *size = resource.bytes_of(*footprint).max(*size);
                }
            }
        }
        room
    }

    fn size_bytes(&self, group: GroupId, resource: Resource) -> u64 {
        self.size_bytes.get(&(group, resource)).map_or(0, |it| *it)
    }

    fn needed_bytes(&self, group: GroupId, node: NodeId, resource: Resource) -> u64 {
        let size_bytes = self.size_bytes(group, resource);
        let whole_bytes = match self.withdrawals.get(&(group, node, resource)) {
            None => size_bytes,
            Some(count) => (size_bytes.max(NEGLIGIBLE_BYTES))
                .saturating_mul(UNDERESTIMATE_FACTOR.saturating_pow(*count)),
        };
        let held = self.held.get(&(group, node)).copied().unwrap_or_default();
        whole_bytes.saturating_sub(resource.bytes_of(held))
    }

    /// Returns the resource that `node` lacks for a replica of `group`, with the bytes needed and the bytes free.
    pub(super) fn shortage(&self, group: GroupId, node: NodeId) -> Option<(Resource, u64, u64)> {
        Resource::ALL.into_iter().find_map(|resource| {
            let free_bytes = *self.free_bytes.get(&(node, resource))?;
            let needed_bytes = self.needed_bytes(group, node, resource);
            (needed_bytes > free_bytes).then_some((resource, needed_bytes, free_bytes))
        })
    }

    /// Returns the resource for lack of which `node` cannot complete its replica of `group`.
    pub(super) fn exhausted_resource(&self, group: GroupId, node: NodeId) -> Option<Resource> {
        let is_exhausted = |it: &Resource| self.full.contains(&(node, *it));
        let unloaded = self
            .unloaded
            .contains(&(group, node))
            .then_some(Resource::Memory);
        unloaded.or_else(|| Resource::ALL.into_iter().find(is_exhausted))
    }

    /// Sets aside the room for a new replica of `group` on `node`.
    pub(super) fn reserve(&mut self, group: GroupId, node: NodeId) {
        for resource in Resource::ALL {
            let needed_bytes = self.needed_bytes(group, node, resource);
            if let Some(free_bytes) = self.free_bytes.get_mut(&(node, resource)) {
                *free_bytes = free_bytes.saturating_sub(needed_bytes);
            }
        }
    }

    /// Returns the largest of `groups` if `node` has nothing left of `resource`, unless all of them are negligible.
    pub(super) fn largest_if_full(
        &self,
        node: NodeId,
        resource: Resource,
        groups: impl Iterator<Item = GroupId>,
    ) -> Option<GroupId> {
        let (size_bytes, group) = groups.map(|it| (self.size_bytes(it, resource), it)).max()?;
        let is_full = self.full.contains(&(node, resource));
        (is_full && size_bytes >= NEGLIGIBLE_BYTES).then_some(group)
    }
}
