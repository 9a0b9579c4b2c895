//! Randomly plans keyspaces that the simulated operator repeatedly creates and deletes. No client uses them.
//!
//! The planning uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::plan::rules_plan::RulesPlan;
use crate::users::job::{Job, TemporaryKeyspace};
use crate::users::operator::Operator;
use margay_types::{Random, Rules};
use margay_wire::admin::KeyspaceCreate;

/// Plans up to three temporary keyspaces, if the run has `Trial::Deleting`.
pub(crate) fn plan_temporary_keyspaces(
    operator: &mut Operator,
    options: &RunOptions,
    rules_plan: RulesPlan,
) {
    if !options.trials.has(Trial::Deleting) {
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
        let temporary = TemporaryKeyspace {
            create,
            created: None,
            // In a run with a forced recovery, the group may lose its quorum for good.
            seals: rules_plan.eventual() >= Rules::SEALING && !options.trials.has(Trial::Recovery),
            unsealed: None,
            // The number of rounds of creation and deletion.
            left: random.between(1, 5),
        };
        let at_ns = random.below(options.faulty_ns.max(1));
        operator.add(at_ns, Job::TemporaryKeyspace(temporary));
    }
}
