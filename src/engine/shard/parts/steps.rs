//! What changes of members leave for the end of the turn, and for the next tick.

use margay_types::{GroupId, NodeId};
use margay_wire::peer::StepWord;
use std::collections::BTreeMap;

/// What the changes of members on a shard wait for.
#[derive(Debug, Default)]
pub(crate) struct PendingSteps {
    /// Words that leave at the end of the turn, with their receivers. `None` is the leader of group 0.
    outgoing: Vec<(Option<NodeId>, StepWord)>,
    /// Groups that are visited in each tick, up to this one.
    hurried: BTreeMap<GroupId, u64>,
}

impl PendingSteps {
    pub(crate) fn send(&mut self, to: Option<NodeId>, message: StepWord) {
        self.outgoing.push((to, message));
    }

    #[inline]
    pub(crate) fn take_outgoing(&mut self) -> Option<Vec<(Option<NodeId>, StepWord)>> {
        (!self.outgoing.is_empty()).then(|| std::mem::take(&mut self.outgoing))
    }

    pub(crate) fn take_hurried(&mut self) -> BTreeMap<GroupId, u64> {
        std::mem::take(&mut self.hurried)
    }

    /// Puts back a group that was taken, unless it was hurried anew meanwhile.
    pub(crate) fn keep_hurrying(&mut self, group: GroupId, until_tick: u64) {
        self.hurried.entry(group).or_insert(until_tick);
    }

    pub(crate) fn hurry(&mut self, group: GroupId, until_tick: u64) {
        self.hurried.insert(group, until_tick);
    }
}
