//! Holds the deferred work of membership changes on a shard: messages to send, and groups to poll.
//!
//! The messages coordinate the steps of a change between nodes. They are sent at the end of the *turn* (one iteration
//! of the shard's event loop).
//!
//! A Raft group whose members are changing is *hurried* for a short time, which means that it is polled in every tick.
//! Each step then starts soon after the previous one, and a group with little data is changed in a few round trips.

use margay_types::{GroupId, NodeId};
use margay_wire::peer::StepMessage;
use std::collections::BTreeMap;

/// The queued messages and the hurried groups of a shard's membership changes.
#[derive(Debug, Default)]
pub(crate) struct PendingSteps {
    /// The messages to send at the end of the turn, each with its destination. `None` stands for the leader of group 0,
    /// the cluster's metadata group.
    outgoing: Vec<(Option<NodeId>, StepMessage)>,
    /// The groups to poll in every tick, each with the tick at which the polling ends at the latest.
    hurried: BTreeMap<GroupId, u64>,
}

impl PendingSteps {
    pub(crate) fn queue_message(&mut self, to: Option<NodeId>, message: StepMessage) {
        self.outgoing.push((to, message));
    }

    #[inline]
    pub(crate) fn take_outgoing(&mut self) -> Option<Vec<(Option<NodeId>, StepMessage)>> {
        (!self.outgoing.is_empty()).then(|| std::mem::take(&mut self.outgoing))
    }

    pub(crate) fn take_hurried(&mut self) -> BTreeMap<GroupId, u64> {
        std::mem::take(&mut self.hurried)
    }

    /// Puts back a group that `take_hurried` returned. If `hurry` was called for the group meanwhile, the deadline from
    /// that call stays.
    pub(crate) fn keep_hurrying(&mut self, group: GroupId, until_tick: u64) {
        self.hurried.entry(group).or_insert(until_tick);
    }

    /// Marks `group` to be polled in every tick, at most until `until_tick`.
    pub(crate) fn hurry(&mut self, group: GroupId, until_tick: u64) {
        self.hurried.insert(group, until_tick);
    }
}
