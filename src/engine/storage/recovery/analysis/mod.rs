//! Determines which batches (durable writes) belong to the log, and whether each replica has lost any data. This module
//! writes nothing.
//!
//! `findings` runs these steps:
//!
//! ```text
//!   segments ──gather──> batches ──chain──> the log ──gather, merge──> state per group ──verdict──> status
//! ```
//!
//! `found_entries` tracks a group's entries during the merge. `log_damage` holds the surviving data of a damaged
//! replica for its repair.
//!
//! Invariant: the result depends only on the bytes on disk, and not on the order in which the segments are scanned.

pub mod chain;
pub mod findings;
pub(crate) mod found_entries;
pub(crate) mod gather;
pub(crate) mod log_damage;
pub(crate) mod merge;
pub(crate) mod verdict;
