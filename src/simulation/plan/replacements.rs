//! Draws which replicas the operator replaces with new ones during a simulated run.
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_types::{GroupId, NodeId, Random};
use margay_wire::admin::{Intent, ReplicaReplace};

/// Only groups with an id below this number are chosen. Every run has them: group 0 is the metadata group, and the two
/// keyspaces that are created at the beginning add at least one group each.
const GROUP_ID_END: u32 = 3;

/// Plans up to four replacements, if the run has `Trial::Replacing` and at least three nodes. A new replica needs other
/// members from which it can get its state.
pub(crate) fn plan_replacements(operator: &mut Operator, options: &RunOptions, node_count: usize) {
    if node_count < 3 || !options.trials.has(Trial::Replacing) {
        return;
    }
    let mut random = Random::new(options.seed ^ 0x7265_706C_6163);
    for _ in 0..=random.below(4) {
        let node = random.below(node_count as u64) + 1;
        let replace = ReplicaReplace {
            group: GroupId::new(random.between(0, GROUP_ID_END)),
            node: NodeId::new(u16::try_from(node).expect("few nodes")),
            replica: None,
            intent: Intent::Begin,
        };
        operator.add(
            random.below(options.faulty_ns.max(1)),
            Job::Replace(replace),
        );
    }
}
