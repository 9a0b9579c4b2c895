//! Draws the rules that a cluster begins with, and whether an operator raises them during the run. The random source
//! is separate.
//!
//! ```text
//!   new cluster           the newest rules from the start
//!   old cluster           the first rules, for ever
//!   raised cluster        the first rules, until an operator raises them at any time of the run
//! ```

use crate::faults::faulty_machine::MISTAKEN;
use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::operator::Operator;
use margay_types::{Random, Rules};
use margay_wire::admin::Raise;

/// The machines of all keyspaces. A group follows new rules only after its machine's version was raised too.
const MACHINES: [&str; 3] = ["bench", "map", MISTAKEN];

/// The rules of a world, over its whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RulesPlan {
    /// The same rules from beginning to end.
    Fixed(Rules),
    /// The first rules until this time, in virtual nanoseconds. Then the newest.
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

    /// The rules in the genesis.
    pub(crate) fn initial(self) -> Rules {
        match self {
            Self::Fixed(rules) => rules,
            Self::Raised(_) => Rules::FIRST,
        }
    }

    /// The rules in force after all errands are done.
    pub(crate) fn eventual(self) -> Rules {
        match self {
            Self::Fixed(rules) => rules,
            Self::Raised(_) => Rules::NEWEST,
        }
    }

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
