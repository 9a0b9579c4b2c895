//! Drives simulated runs. A run builds a world (nodes, clients, an operator and their network) from a seed, and takes
//! it through these phases. It fails as soon as a checker finds a violation.
//!
//! ```text
//!   setup ──> random faults ──> degraded ──> settling ──> quiescence ──> report
//!             (world::steps)    one fault    all work     an idle cluster
//!                               persists     must end     writes almost nothing
//! ```
//!
//! `phases` calls the phases in this order. Only some runs have `degraded` and `quiescence`, or the additional
//! scenarios `backups`, `older_disk` and `twin`. In a run that loses most of its nodes, `disaster` replaces all phases
//! after the random faults. `scale`, `cores` and `upgrade` are separate runs without faults.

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
