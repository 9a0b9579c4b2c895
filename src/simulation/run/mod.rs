//! Drives simulated runs. A run builds a world (nodes, clients, an operator and their network) from a seed. It fails as
//! soon as a checker finds a violation. The module `phases` takes the world through these phases:
//!
//! 1. `setup` builds the world.
//! 2. Random faults are injected.
//! 3. `degraded` checks that clients are served while one fault persists.
//! 4. `settling` repairs all faults, and checks that all work ends.
//! 5. `quiescence` checks that the idle cluster writes almost nothing.
//!
//! Only some runs have phases 3 and 5. Some runs add the scenarios `backups`, `older_disk` or `twin` to phase 2. In a
//! run that loses most of its nodes, `disaster` replaces phases 3 to 5.
//!
//! `scale`, `cores` and `upgrade` are separate runs without faults.

mod backups;
pub mod cores;
pub(crate) mod degraded;
pub(crate) mod disaster;
#[cfg(feature = "mutants")]
pub mod finder;
pub(crate) mod older_disk;
pub mod phases;
pub(crate) mod quiescence;
pub(crate) mod recovery_operator;
pub mod scale;
pub(crate) mod settling;
pub mod setup;
pub(crate) mod terminal;
mod twin;
pub mod upgrade;

pub use crate::plan::options::RunOptions;
pub use phases::{Report, run, run_caught};
