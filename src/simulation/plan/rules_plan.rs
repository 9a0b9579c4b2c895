//! Draws the *rules* (the cluster version) with which a simulated cluster begins, and whether the operator upgrades
//! them during the run. There are three cases:
//!
//! ```text
//!   new cluster           the newest rules from the start
//!   old cluster           founded under the first rules; group 0 raises itself to the floor, where the cluster stays
//!   upgraded cluster      the same, until the operator raises the rules to the newest at a random time
//! ```
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::faulty_machine::FAULTY_MACHINE;
use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_types::{Random, Rules};
use margay_wire::admin::Raise;

/// The state machines that the upgrade lists. A Raft group adopts the new rules only if its machine is part of the
/// upgrade.
const MACHINES: [&str; 3] = ["bench", "map", FAULTY_MACHINE];

/// The rules (cluster version) of a simulated cluster over its whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RulesPlan {
    /// The cluster is founded under these rules, and no operator raises them.
    Fixed(Rules),
    /// The cluster begins with the first rules. At this virtual time, in nanoseconds, the operator begins to raise them
    /// to the newest.
    Raised(u64),
}

impl RulesPlan {
    pub(crate) fn draw(options: &RunOptions) -> Self {
        let mut random = Random::new(options.seed ^ 0x7275_6C65_7300);
        match random.below(4) {
            _ if options.trials.has(Trial::Recovery) => Self::Fixed(Rules::NEWEST),
            0 => Self::Fixed(Rules::FIRST),
            1 => Self::Raised(random.below(options.faulty_ns.max(1))),
            _ => Self::Fixed(Rules::NEWEST),
        }
    }

    /// Returns the rules with which the cluster is founded.
    pub(crate) fn initial(self) -> Rules {
        match self {
            Self::Fixed(rules) => rules,
            Self::Raised(_) => Rules::FIRST,
        }
    }

    /// Returns the rules that are in force once the operator has finished all jobs.
    pub(crate) fn eventual(self) -> Rules {
        match self {
            Self::Fixed(rules) => rules.max(Rules::FLOOR),
            Self::Raised(_) => Rules::NEWEST,
        }
    }

    /// Gives the operator the job of upgrading the rules, if this plan has an upgrade.
    pub(crate) fn plan(self, operator: &mut Operator) {
        if let Self::Raised(at_ns) = self {
            let raise = Raise {
                rules: Rules::NEWEST,
                machines: MACHINES.map(|name| (name.to_owned(), 1)).into(),
                without: Vec::new(),
            };
            operator.add(at_ns, Job::Raise(raise));
        }
    }
}
