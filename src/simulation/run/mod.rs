//! A run: a world is made from a seed, passes its phases, and must keep every promise.
//!
//! ```text
//!   making ──> faults come ──> limping ──> settling ──> resting ──> report
//!              (world::steps)  one stays   all work     nearly
//!                              broken      must end     no writes
//! ```

pub mod course;
#[cfg(feature = "mutants")]
pub mod finder;
pub(crate) mod limping;
pub mod making;
pub(crate) mod older_disk;
pub(crate) mod resting;
pub(crate) mod settling;

pub use crate::plan::options::RunOptions;
pub use course::{Report, run, run_caught};
