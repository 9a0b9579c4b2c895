//! Determines which batches (durable writes) belong to the log, and whether each replica has lost any data. This module
//! writes nothing.
//!
//! `findings` is the entry point, and runs these steps:
//!
//! 1. `gather` scans the log's files for batches.
//! 2. `chain` selects the batches that belong to the log.
//! 3. `merge` replays their records to compute the state of each replica. It tracks the entries with `found_entries`.
//! 4. `verdict` decides whether each replica is intact or damaged.
//!
//! `log_damage` holds the surviving data of a damaged replica for its repair.
//!
//! Invariant: the result depends only on the bytes on disk, and not on the order in which the files are scanned.

pub mod chain;
pub mod findings;
pub(crate) mod found_entries;
pub(crate) mod gather;
pub(crate) mod log_damage;
pub(crate) mod merge;
pub(crate) mod verdict;
