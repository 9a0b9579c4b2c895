//! Draws which *keepers* a simulated run has. A keeper is a test machine that retains log entries as part of its state.
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::plan::options::RunOptions;
use crate::users::keepers::Keeper;
use margay_types::Random;

/// Returns the keepers of the run with these options.
///
/// Half of the runs have at least one.
#[must_use]
pub fn keepers_of(options: &RunOptions) -> Vec<Keeper> {
    let mut random = Random::new(options.seed ^ 0x6B65_6570);
    let mut keepers = Keeper::ALL.to_vec();
    random.shuffle(&mut keepers);
    let count = *random.pick(&[0, 0, 0, 1, 2, 3]);
    keepers.truncate(count);
    keepers
}
