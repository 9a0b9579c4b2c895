//! Lets the simulator make the same decisions as `margay recover apply`, without any network access. That command
//! forces the recovery of groups that have lost their quorum.

use super::choice::{Choice, RecoveryOptions};
use super::group_survivors::GroupSurvivors;
use super::node_tables::dropped_rows;
use super::nodes::Nodes;
use margay_types::{ClusterId, GroupId, NodeId, Stamp};
use margay_wire::admin::{KnownNodes, Map, NodeChange, NodeInfo, NodeTable, RecoverStep, Survivor};

/// Decides how to recover each group, given the reachable nodes and the operator's options.
#[derive(Debug)]
pub struct RecoveryPlanner {
    nodes: Nodes,
    options: RecoveryOptions,
}

/// The action that a forced recovery takes for one group.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// The recovery steps to send, in order. Each has the node to send it to, and the group's *stamp*, which
    /// distinguishes groups that were given the same id. The list is empty if the group has already been recovered.
    Steps(Vec<(NodeId, Stamp, RecoverStep)>),
    /// The group restarts on this node, without any data.
    Empty(NodeId),
}

impl RecoveryPlanner {
    /// Prepares a recovery from the `answers` of the reachable nodes. The options match these flags of the command:
    ///
    /// * `--empty`, which lets a group without survivors restart with no data.
    /// * `--lost`, which declares the nodes in `lost` lost for good.
    /// * If `keep` is set, `--keep NODE --lose-committed`, which continues from that node's log even if it lacks
    ///   committed entries.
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
        let nodes = Nodes::from_answers(answers);
        Self { nodes, options }
    }

    /// Determines on which nodes a group can restart empty. `replicas` are the surviving replicas of group 0 (the
    /// metadata group). Call this before `decide`.
    pub fn find_restart_nodes(&mut self, replicas: Vec<Survivor>) {
        self.options.restart_nodes =
            GroupSurvivors::new(GroupId::SYSTEM, replicas, &self.nodes).restart_nodes();
    }

    /// Returns the id of the cluster to which the reachable nodes belong.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.nodes.cluster
    }

    /// Returns the nodes of the cluster that answered.
    pub fn reachable_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.up.keys().copied()
    }

    /// Returns the groups that are listed in the newest cluster map of any reachable node.
    pub fn mapped_groups(&self) -> impl Iterator<Item = GroupId> {
        let groups = self.nodes.map.iter().flat_map(|map| &map.groups);
        groups.map(|it| it.group)
    }

    /// Returns whether all `replicas` are new replicas that never caught up with their group and take no part in it.
    /// Returns `false` for an empty list. `recover apply --all` skips such a group until the operator has dropped these
    /// replicas.
    #[must_use]
    pub fn are_all_new(&self, group: GroupId, replicas: &[Survivor]) -> bool {
        GroupSurvivors::new(group, replicas.to_vec(), &self.nodes).has_only_unfilled()
    }

    /// Returns whether the group with these surviving replicas cannot continue without a forced recovery. Returns
    /// `false` for a group that group 0 (the metadata group) does not know.
    #[must_use]
    pub fn is_stuck(&self, group: GroupId, replicas: &[Survivor]) -> bool {
        let survivors = GroupSurvivors::new(group, replicas.to_vec(), &self.nodes);
        survivors.is_stuck() && !survivors.is_unknown()
    }

    /// Decides how to recover the group with these surviving replicas. Unlike the command, this does not consider state
    /// machines that have stopped because they lost log entries.
    ///
    /// # Errors
    /// Returns the reason as text if the recovery is refused.
    pub fn decide(&self, group: GroupId, replicas: Vec<Survivor>) -> Result<Decision, String> {
        let survivors = GroupSurvivors::new(group, replicas, &self.nodes);
        match self.options.choose(&survivors, &self.nodes) {
            Ok(Choice::Keep(node, last)) => {
                Ok(Decision::Steps(survivors.steps_to_keep(node, last)))
            }
            Ok(Choice::Empty(node)) => Ok(Decision::Empty(node)),
            Ok(Choice::AlreadyRecovered) => Ok(Decision::Steps(Vec::new())),
            Err(failure) => Err(format!("{failure:?}")),
        }
    }

    /// Returns the change that repairs the node table after group 0 (the metadata group) was recovered. Send it to the
    /// leader of group 0, whose current table is `table`.
    ///
    /// The change restores the rows that the recovery lost. It also marks as gone the nodes that the operator declared
    /// lost.
    #[must_use]
    pub fn merge_change(&self, table: &NodeTable) -> NodeChange {
        NodeChange::Merge {
            rows: dropped_rows(table, &self.nodes.tables),
            lost: self.nodes.incarnations_of(&self.options.lost),
        }
    }
}
