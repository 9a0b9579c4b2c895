//! A run: a world is made from a seed, passes its phases, and must keep every promise.
//!
//! ```text
//!   making ──> faults come ──> limping ──> settling ──> resting ──> report
//!              (world::steps)  one stays   all work     nearly
//!                              broken      must end     no writes
//! ```
//!
//! A run with a `disaster` has other phases after the faults. `scale`, `cores` and `upgrade` have no faults.

pub mod cores;
pub mod course;
pub(crate) mod disaster;
#[cfg(feature = "mutants")]
pub mod finder;
mod holding;
pub(crate) mod limping;
pub mod making;
pub(crate) mod older_disk;
pub(crate) mod rescuer;
pub(crate) mod resting;
pub mod scale;
pub(crate) mod settling;
pub(crate) mod terminal;
mod twin;
pub mod upgrade;

pub use crate::plan::options::RunOptions;
pub use course::{Report, run, run_caught};
