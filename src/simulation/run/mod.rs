//! A run: a world is made from a seed, passes its phases, and must keep every promise.
//!
//! ```text
//!   making ──> faults come ──> limping ──> settling ──> resting ──> report
//!              (world::steps)  one stays   all work     nearly
//!                              broken      must end     no writes
//! ```
//!
//! A run with a `disaster` has other phases after the faults. `scale`, `cores` and `upgrade` have no faults.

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
