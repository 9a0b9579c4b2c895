//! Draws which machines that keep entries a world has. The random source is separate.

use crate::plan::options::RunOptions;
use crate::plan::rules_plan::RulesPlan;
use crate::users::keepers::Keeper;
use margay_types::{Random, Rules};

/// Half of the worlds whose first rules allow it have some, each with a keyspace of its name.
#[must_use]
pub fn keepers_of(options: &RunOptions) -> Vec<Keeper> {
    let mut random = Random::new(options.seed ^ 0x6B65_6570);
    let may_keep = RulesPlan::draw(options).initial() >= Rules::KEEPING;
    let mut keepers = Keeper::ALL.to_vec();
    random.shuffle(&mut keepers);
    let count = *random.pick(&[0, 0, 0, 1, 2, 3]);
    keepers.truncate(if may_keep { count } else { 0 });
    keepers
}
