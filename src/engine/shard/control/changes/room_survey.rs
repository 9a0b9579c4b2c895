//! Asks the nodes how much room they have, and withdraws the new replicas that turn out not to fit.
//!
//! The leader of group 0 (the metadata group) places a new replica only after a recent *survey*, in which each shard
//! reports its free room and the sizes of its groups. An idle cluster makes no surveys. They are repeated while
//! replicas are being copied, and while a group waits for room.
//!
//! The sizes are estimates. If a node fills up all the same, its new replica is *withdrawn* before it can vote, and
//! counts as several times larger on that node from then on.

use super::automatic::{undo_change, wanted_with, with_replaced};
use super::mirror::PlacementMirror;
use super::room::{Misfit, Resource, Room};
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::admin::NodeRow;
use margay_wire::admin::placement::{Placement, Wanted};
use margay_wire::peer::RoomReport;
use std::collections::{BTreeMap, BTreeSet};

/// How long a survey waits for its answers, in ticks.
const ANSWER_TICKS: u64 = 100;
/// The minimum time between the starts of two surveys.
const INTERVAL_TICKS: u64 = 200;
/// The time after its start for which a survey counts as recent.
const RECENT_TICKS: u64 = 300;
/// The time that a node gets to free the room of a withdrawn replica, before a further one is withdrawn.
const WITHDRAWAL_PAUSE_TICKS: u64 = 500;

/// The latest answers of the shards, and the state of the survey that asks for them.
#[derive(Debug, Default)]
pub(super) struct RoomSurvey {
    reports: BTreeMap<(NodeId, ShardId), RoomReport>,
    began_tick: Option<u64>,
    /// The shards that have not answered yet. `None` unless a survey is in progress.
    awaited: Option<BTreeSet<(NodeId, ShardId)>>,
    is_wanted: bool,
    /// The replicas that were incomplete at some time since the last survey began. Its reports may not include them.
    incomplete: BTreeSet<(GroupId, NodeId)>,
    withdrawals: BTreeMap<Misfit, u32>,
    withdrawn_tick: Option<u64>,
}

/// Returns the nodes on which a group should have a replica, but has none that is a full member yet.
fn new_nodes(placement: &Placement) -> Vec<NodeId> {
    if !placement.wanted.is_open {
        return Vec::new();
    }
    let actual = placement.actual.members();
    let wanted = placement.wanted.members.nodes();
    wanted.filter(|it| !actual.has(*it)).collect()
}

fn incomplete_replicas(mirror: &PlacementMirror) -> impl Iterator<Item = (GroupId, NodeId)> {
    mirror.user_groups().flat_map(|placement| {
        let nodes = new_nodes(placement)
            .into_iter()
            .chain(placement.wanted.renewed());
        nodes.map(|node| (placement.group, node))
    })
}

/// Returns the group's record without its new replica on `node`. A growth or an operator's order is undone as a whole.
/// Otherwise the member that was to be replaced is wanted again, if the group still has it.
fn without_new_replica(placement: &Placement, node: NodeId) -> Wanted {
    let undone = undo_change(placement).filter(|it| !it.members.has(node));
    undone.unwrap_or_else(|| {
        let wanted = &placement.wanted.members;
        let replaced = placement
            .actual
            .members()
            .nodes()
            .find(|it| !wanted.has(*it));
        wanted_with(placement, with_replaced(wanted, node, replaced), None)
    })
}

impl RoomSurvey {
    /// Asks for a survey, which begins once `INTERVAL_TICKS` have passed since the last one.
    pub(super) fn request(&mut self) {
        self.is_wanted = true;
    }

    /// Returns whether a recent survey has ended. If not, asks for one.
    pub(super) fn require_recent(&mut self, tick: u64) -> bool {
        let is_recent = self.began_tick.is_some_and(|it| tick < it + RECENT_TICKS);
        self.is_wanted |= !is_recent;
        is_recent && self.awaited.is_none()
    }

    /// Begins a survey of `nodes` if one is due, and returns the nodes to ask.
    pub(super) fn begin_if_due<'a>(
        &mut self,
        mirror: &PlacementMirror,
        nodes: impl Iterator<Item = &'a NodeRow>,
        tick: u64,
    ) -> BTreeSet<NodeId> {
        if !self.is_wanted || self.began_tick.is_some_and(|it| tick < it + INTERVAL_TICKS) {
            return BTreeSet::new();
        }
        let shards = nodes.flat_map(|row| (0..row.shards).map(|it| (row.node, ShardId::new(it))));
        let awaited: BTreeSet<_> = shards.collect();
        let asked = awaited.iter().map(|it| it.0).collect();
        self.reports.retain(|shard, _| awaited.contains(shard));
        self.withdrawals.retain(|it, _| mirror.get(it.0).is_some());
        self.incomplete = incomplete_replicas(mirror).collect();
        (self.began_tick, self.awaited, self.is_wanted) = (Some(tick), Some(awaited), false);
        asked
    }

    pub(super) fn on_report(&mut self, node: NodeId, report: RoomReport) {
        let shard = (node, report.shard);
        if self.awaited.as_mut().is_some_and(|it| it.remove(&shard)) {
            self.reports.insert(shard, report);
        }
    }

    /// Ends the survey if all shards have answered or its time is up, and returns whether it did.
    pub(super) fn end_if_due(&mut self, tick: u64) -> bool {
        let is_late = self.began_tick.is_some_and(|it| tick >= it + ANSWER_TICKS);
        let ended = self.awaited.take_if(|it| it.is_empty() || is_late);
        ended.is_some()
    }

    /// Forgets which replicas have not fitted on `node`. Called when the node connects, because it may have been
    /// restarted with more memory or another disk.
    pub(super) fn on_connected(&mut self, node: NodeId) {
        self.withdrawals.retain(|it, _| it.1 != node);
    }

    fn reported_room(&self) -> Room {
        let reports = self.reports.iter().map(|((node, _), it)| (*node, it));
        Room::new(reports, self.withdrawals.clone())
    }

    /// Returns the room that is left once the replicas that are being copied are complete. Asks for a further survey if
    /// there are any.
    pub(super) fn room(&mut self, mirror: &PlacementMirror) -> Room {
        for replica in incomplete_replicas(mirror) {
            self.incomplete.insert(replica);
            self.is_wanted = true;
        }
        let mut room = self.reported_room();
        for (group, node) in &self.incomplete {
            room.reserve(*group, *node);
        }
        room
    }

    /// Returns the new replicas that do not fit, each with the record that withdraws it from its group. These are the
    /// ones whose state could not be loaded, and the largest one of each node that is full.
    pub(super) fn withdraw<'a>(
        &mut self,
        placements: impl Iterator<Item = &'a Placement>,
        tick: u64,
    ) -> Vec<(Misfit, Wanted)> {
        let is_pausing = self
            .withdrawn_tick
            .is_some_and(|it| tick < it + WITHDRAWAL_PAUSE_TICKS);
        let is_recent = self.began_tick.is_some_and(|it| tick < it + RECENT_TICKS);
        if is_pausing || !is_recent {
            return Vec::new();
        }
        let mut learners: BTreeMap<NodeId, BTreeMap<GroupId, &Placement>> = BTreeMap::new();
        for placement in placements {
            let nodes = new_nodes(placement).into_iter();
            for node in nodes.filter(|it| placement.actual.learners.contains(it)) {
                learners
                    .entry(node)
                    .or_default()
                    .insert(placement.group, placement);
            }
        }
        let (room, mut withdrawn) = (self.reported_room(), BTreeMap::new());
        for (node, groups) in learners {
            let reports = self.reports.iter().filter(|(shard, _)| shard.0 == node);
            let unloaded = reports
                .flat_map(|(_, it)| &it.unloaded)
                .map(|it| (*it, Resource::Memory));
            let largest = Resource::ALL.into_iter().filter_map(|resource| {
                Some((
                    room.largest_if_full(node, resource, groups.keys().copied())?,
                    resource,
                ))
            });
            for (group, resource) in unloaded.chain(largest) {
                if let Some(placement) = groups.get(&group) {
                    let misfit = (group, node, resource);
                    *self.withdrawals.entry(misfit).or_default() += 1;
                    self.withdrawn_tick = Some(tick);
                    withdrawn.insert(group, (misfit, without_new_replica(placement, node)));
                }
            }
        }
        withdrawn.into_values().collect()
    }
}

#[cfg(test)]
#[path = "room_survey_tests.rs"]
mod tests;
