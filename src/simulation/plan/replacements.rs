//! Draws which replicas an operator replaces during the run. The random source is separate.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_types::{GroupId, NodeId, Random};
use margay_wire::admin::{Intent, ReplicaReplace};

/// Group 0, and the first groups of the first two keyspaces: every world has them.
const GROUPS: u32 = 3;

/// Plans some replacements, if the run has them. A group of one node has nobody to fill a new replica.
pub(crate) fn plan_replacements(operator: &mut Operator, options: &RunOptions, node_count: usize) {
    if node_count < 3 || !options.trials.has(Trial::Replacing) {
        return;
    }
    let mut random = Random::new(options.seed ^ 0x7265_706C_6163);
    for _ in 0..=random.below(4) {
        let node = random.below(node_count as u64) + 1;
        let replace = ReplicaReplace {
            group: GroupId::new(random.between(0, GROUPS)),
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
