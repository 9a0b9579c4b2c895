//! Draws keyspaces that an operator creates and deletes again, several times during the run. No client uses them. The
//! random source is separate.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::plan::rulebook::Rulebook;
use crate::users::errand::{Errand, Passing};
use crate::users::operator::Operator;
use margay_types::{Random, Rules};
use margay_wire::admin::KeyspaceCreate;

/// Plans some such keyspaces, if the run has them and its rules can delete.
pub(crate) fn plan_passing(operator: &mut Operator, options: &RunOptions, rulebook: Rulebook) {
    if rulebook.at_last() < Rules::HEALING || !options.trials.has(Trial::Deleting) {
        return;
    }
    let mut random = Random::new(options.seed ^ 0x6465_6C65_7465);
    for number in 0..=random.below(3) {
        let create = KeyspaceCreate {
            name: format!("passing-{number}"),
            machine: "bench".to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: random.between(1, 5),
            replicas: 0,
        };
        let passing = Passing {
            create,
            created: None,
            left: random.between(1, 5),
        };
        let at_ns = random.below(options.faulty_ns.max(1));
        operator.add(at_ns, Errand::Passing(passing));
    }
}
