//! Carries steps from the leader of group 0 to the leader of a group, and reports back.
//!
//! ```text
//!   shard 0 of group 0's leader <──> shard 0 of the member's node <──> the shard that has the group
//! ```
//!
//! Any word may be lost. The leader of group 0 repeats its steps, and a group its reports.

use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::NodeId;
use margay_wire::peer::{Step, StepWord};

impl<S: Seams> Shard<S> {
    /// Sends a step to the replica on a node, which may be this one. The answer comes in a later call.
    pub(crate) fn send_step(&mut self, node: NodeId, step: Step) {
        self.membership.words.push((node, StepWord::Step(step)));
    }
}
