//! An in-memory model of a cluster, for testing the functions that choose the nodes for each group's replicas.
//!
//! A group's *placement* holds its *wanted* members, which it should have, and its *actual* members.

use super::automatic;
use super::first_members::first_members;
use super::layout::{Layout, Liveness};
use super::mirror::PlacementMirror;
use super::step_queue::StepQueue;
use margay_types::{GroupId, History, Incarnation, Index, NodeId, ReplicaNumber, Revision};
use margay_wire::admin::placement::{Actual, Placement, PlacementList, Policies, Wanted};
use margay_wire::admin::{KeyspaceRefusal, MapNode, Members, NodeRow, NodeState};
use std::collections::BTreeMap;

pub(super) fn nodes(numbers: &[u16]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId::new).collect()
}

pub(super) fn members(voters: &[u16], passive: &[u16]) -> Members {
    Members::new(nodes(voters), nodes(passive))
}

/// The contents of group 0 (the metadata group), and the liveness of the nodes as its leader would observe it.
pub(super) struct Sample {
    pub(super) rows: Vec<NodeRow>,
    /// The placement of each group, indexed by group id.
    pub(super) placements: Vec<Placement>,
    pub(super) policies: Policies,
    /// Overrides the liveness of individual nodes. A node that is not listed is live.
    pub(super) liveness_overrides: BTreeMap<NodeId, Liveness>,
    /// The forced recoveries of group 0.
    pub(super) history: History,
    pub(super) shard_groups_max: usize,
}

impl Sample {
    /// Creates a cluster of `count` active nodes, with `shards` shards each. The first five nodes vote in group 0.
    pub(super) fn new(count: u16, shards: u16) -> Self {
        let row = |number| {
            NodeRow::from(&MapNode {
                node: NodeId::new(number),
                incarnation: Incarnation::new([u8::try_from(number).unwrap(); 16]),
                address: format!("n{number}:7400"),
                shards,
                shard_ports: Vec::new(),
            })
        };
        let mut sample = Self {
            rows: (1..=count).map(row).collect(),
            placements: Vec::new(),
            policies: Policies::default(),
            liveness_overrides: BTreeMap::new(),
            history: History::FIRST,
            shard_groups_max: 16_384,
        };
        let all: Vec<u16> = (1..=count).collect();
        sample.add_group(&nodes(&all[..all.len().min(5)]));
        sample.placements[0].wanted.members = members(&all[..all.len().min(5)], &all);
        sample.finish_changes();
        sample
    }

    /// Adds a group with these voters.
    pub(super) fn add_group(&mut self, voters: &[NodeId]) {
        let mut placement = Placement::default();
        placement.group = GroupId::new(u32::try_from(self.placements.len()).unwrap());
        placement.wanted.made_for = Some(Default::default());
        placement.wanted.members = Members::new(voters.to_vec(), Vec::new());
        placement.wanted.counts = (u16::try_from(voters.len()).unwrap(), 0);
        placement.actual.voters = numbered(voters);
        self.placements.push(placement);
    }

    /// Adds `groups` new groups with `replicas` voters each, on the nodes that a real cluster would choose.
    pub(super) fn create_groups(
        &mut self,
        groups: u32,
        replicas: u16,
    ) -> Result<(), KeyspaceRefusal> {
        let (mirror, mut layout) = self.mirror_and_layout();
        let first = u32::try_from(self.placements.len()).unwrap();
        let (count, all) = first_members(&mirror, &mut layout, first, groups, replicas)?;
        for nodes in all {
            self.add_group(&nodes);
            self.placements.last_mut().unwrap().wanted.counts.0 = count;
        }
        Ok(())
    }

    pub(super) fn set_state(&mut self, node: u16, state: NodeState) {
        self.rows[usize::from(node) - 1].state = state;
    }

    pub(super) fn set_liveness(&mut self, node: u16, liveness: Liveness) {
        self.liveness_overrides.insert(NodeId::new(node), liveness);
    }

    /// Assigns the nodes to `count` zones, round-robin.
    pub(super) fn assign_zones(&mut self, count: usize) {
        for (at, row) in self.rows.iter_mut().enumerate() {
            row.zone = format!("zone-{}", at % count);
        }
    }

    /// Returns the inputs of the planning functions: the cached state of group 0, and the model of the nodes' load.
    pub(super) fn mirror_and_layout(&self) -> (PlacementMirror, Layout) {
        let (mut mirror, mut list) = (PlacementMirror::default(), PlacementList::default());
        (list.rows, list.placements) = (self.rows.clone(), self.placements.clone());
        let read = Revision::new(self.history.clone(), Index::new(9));
        mirror.update(read, list, self.placements[0].actual.clone());
        mirror.set_policies(self.policies.clone());
        let liveness = |node| {
            self.liveness_overrides
                .get(&node)
                .copied()
                .unwrap_or(Liveness::Live)
        };
        let layout = Layout::new(&mirror, liveness, self.shard_groups_max);
        (mirror, layout)
    }

    /// Stores the wanted members from `plan`. Returns the number of affected groups.
    pub(super) fn apply_plan(&mut self, plan: Vec<(GroupId, Wanted)>) -> usize {
        let count = plan.len();
        for (group, wanted) in plan {
            self.placements[group.number() as usize].wanted = wanted;
        }
        count
    }

    /// Plans the changes that need no operator, and stores their wanted members. Returns the number of affected groups.
    pub(super) fn plan(&mut self) -> usize {
        let (mirror, mut layout) = self.mirror_and_layout();
        self.apply_plan(automatic::plan_all(
            &mirror,
            &mut layout,
            &StepQueue::default(),
        ))
    }

    /// Completes all changes, so that each group's actual members are its wanted members.
    pub(super) fn finish_changes(&mut self) {
        for Placement { wanted, actual, .. } in &mut self.placements {
            (wanted.is_open, wanted.undo) = (false, None);
            if actual.members() != wanted.members {
                *actual = Actual::default();
                actual.voters = numbered(&wanted.members.voters);
                actual.passive = numbered(&wanted.members.passive);
            }
        }
    }

    pub(super) fn wanted(&self, group: usize) -> &Members {
        &self.placements[group].wanted.members
    }

    /// Returns the lowest and the highest number of replicas on any shard of an active node.
    pub(super) fn load_range(&self) -> (usize, usize) {
        let loads = self.mirror_and_layout().1.loads();
        let replicas = || loads.iter().map(|(replicas, _)| *replicas);
        (replicas().min().unwrap(), replicas().max().unwrap())
    }

    /// Returns whether any group other than group 0 has two wanted voters in the same zone.
    pub(super) fn shares_zone(&self) -> bool {
        let (mirror, layout) = self.mirror_and_layout();
        let mut voters = mirror.user_groups().map(|it| &it.wanted.members.voters);
        voters.any(|all| all.iter().any(|it| layout.same_zone_count(*it, all) > 0))
    }
}

/// Pairs the nodes with replica numbers, starting at 1.
pub(super) fn numbered(nodes: &[NodeId]) -> Vec<(ReplicaNumber, NodeId)> {
    let numbers = (1..).map(ReplicaNumber::new);
    numbers.zip(nodes.iter().copied()).collect()
}
