//! Which batches are the log, and what each group may still do after a loss. Nothing here writes.
//!
//! ```text
//!   batches ──gather, chain──> the log ──merge──> entries held by each group ──verdict──> findings
//! ```

pub mod chain;
pub mod findings;
pub(crate) mod found_entries;
pub(crate) mod gather;
pub(crate) mod log_damage;
pub(crate) mod merge;
pub(crate) mod verdict;
