//! What `recover apply` decides, without its connections, so that the operators of the simulator decide the same.

use super::choice::{Choice, RecoveryOptions};
use super::group_survivors::GroupSurvivors;
use super::node_tables::dropped_rows;
use super::nodes::Nodes;
use margay_types::{ClusterId, GroupId, NodeId, Stamp};
use margay_wire::admin::{KnownNodes, Map, NodeChange, NodeInfo, NodeTable, RecoverStep, Survivor};

/// The nodes that answer, and what the operator has said.
#[derive(Debug)]
pub struct Decisions {
    nodes: Nodes,
    options: RecoveryOptions,
}

/// What is done with one group.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// These nodes are told these steps, one after the other. There are none if an earlier run has recovered it.
    Steps(Vec<(NodeId, Stamp, RecoverStep)>),
    /// It starts again on this node, empty.
    Empty(NodeId),
}

impl Decisions {
    /// For `--empty --lost ..`, and with `keep` for `--keep NODE --lose-committed`.
    #[must_use]
    pub fn new(
        answers: Vec<(NodeInfo, Option<Map>, KnownNodes)>,
        lost: Vec<NodeId>,
        keep: Option<NodeId>,
    ) -> Self {
        let options = RecoveryOptions {
            keep,
            lost,
            may_lose_committed: keep.is_some(),
            may_start_empty: true,
            restart_nodes: Vec::new(),
        };
        let nodes = Nodes::of_answers(answers);
        Self { nodes, options }
    }

    /// Takes note of the replicas of group 0, before anything is decided.
    pub fn learn_system(&mut self, replicas: Vec<Survivor>) {
        self.options.restart_nodes =
            GroupSurvivors::new(GroupId::SYSTEM, replicas, &self.nodes).restart_nodes();
    }

    /// The cluster of the nodes.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.nodes.cluster
    }

    /// The members that answer.
    pub fn up(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.up.keys().copied()
    }

    /// The groups in the newest map.
    pub fn mapped(&self) -> impl Iterator<Item = GroupId> {
        let groups = self.nodes.map.iter().flat_map(|map| &map.groups);
        groups.map(|it| it.group)
    }

    /// Were these replicas never filled? `--all` then leaves out their group, until they are dropped.
    #[must_use]
    pub fn are_all_new(&self, group: GroupId, replicas: &[Survivor]) -> bool {
        GroupSurvivors::new(group, replicas.to_vec(), &self.nodes).has_only_new()
    }

    /// Does the group that has these replicas need an operator's decision?
    #[must_use]
    pub fn is_stuck(&self, group: GroupId, replicas: &[Survivor]) -> bool {
        let survivors = GroupSurvivors::new(group, replicas.to_vec(), &self.nodes);
        survivors.is_stuck() && !survivors.is_unknown()
    }

    /// What is done with the group that has these replicas.
    ///
    /// # Errors
    /// Why the command refuses.
    pub fn decide(&self, group: GroupId, replicas: Vec<Survivor>) -> Result<Decision, String> {
        let survivors = GroupSurvivors::new(group, replicas, &self.nodes);
        match self.options.choose(&survivors, &self.nodes) {
            Ok(Choice::Keep(node, last)) => {
                Ok(Decision::Steps(survivors.steps_to_keep(node, last)))
            }
            Ok(Choice::Empty(node)) => Ok(Decision::Empty(node)),
            Ok(Choice::Done) => Ok(Decision::Steps(Vec::new())),
            Err(failure) => Err(format!("{failure:?}")),
        }
    }

    /// What the leader of a recovered group 0 is told, if it has this table.
    #[must_use]
    pub fn merge(&self, table: &NodeTable) -> NodeChange {
        NodeChange::Merge {
            rows: dropped_rows(table, &self.nodes.tables),
            lost: self.nodes.incarnations_of(&self.options.lost),
        }
    }
}
