//! Whether a node could lose something more without an operator.

use crate::node::node::Node;
use margay_engine::shard::{ReplicaView, Shard};
use margay_types::GroupId;

impl Node {
    /// The groups whose replicas on the node are damaged.
    #[must_use]
    pub fn damaged_groups(&self) -> Vec<GroupId> {
        self.shards().flat_map(Shard::damaged_groups).collect()
    }

    /// Whether it serves, has no damaged or new replica, and could have one repaired.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let votes = |view: ReplicaView<'_>| {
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
        self.is_listening()
            && self.damaged_groups().is_empty()
            && self.shards().all(Shard::can_repair)
            && self.replicas().all(votes)
    }
}
