//! Decides whether a simulated node is healthy.
//!
//! A second fault on top of unrepaired damage could cost a group its quorum, and only an operator could resolve that.
//! The simulator therefore injects some faults only while the nodes are healthy.

use crate::node::node::Node;
use margay_engine::shard::{ReplicaView, Shard};
use margay_types::GroupId;

impl Node {
    /// Returns the groups whose replicas on this node are damaged.
    #[must_use]
    pub fn damaged_groups(&self) -> Vec<GroupId> {
        self.shards().flat_map(Shard::damaged_groups).collect()
    }

    /// Returns whether the node is healthy, which requires all of the following:
    ///
    /// * The node is serving, and has no damaged replica.
    /// * The cluster version and the disk format are new enough to repair replicas.
    /// * Each replica is a member of its group.
    /// * Each replica has the status `Standing::Intact`. It loses that status if, for example, it forgets a vote.
    /// * No replica sees a membership change in progress. A *passive* learner, which is not meant to become a voter,
    ///   does not count as such a change.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let is_settled = |view: ReplicaView<'_>| {
            let (replica, configuration) = (view.replica, view.replica.configuration());
            replica.standing().is_intact()
                && configuration.is_member(replica.number())
                && configuration
                    .learners
                    .iter()
                    .all(|it| configuration.is_passive(it.number))
                && !configuration.is_joint()
                && replica.configuration_index() <= replica.commit_index()
        };
        self.is_listening() && self.damaged_groups().is_empty() && self.replicas().all(is_settled)
    }
}
