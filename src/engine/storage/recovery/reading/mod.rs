//! Parses the files of the log for recovery.
//!
//! The files are called *segments*. A segment contains *batches*, each of which is one durable write with many records.
//! The records are reduced to *facts* about Raft groups, for example that some entries exist. The arrows name the
//! modules:
//!
//! ```text
//!   segment ──read──> bytes ──scan──> batches ──runs──> records ──summary──> facts (defined in `fact`)
//! ```
//!
//! `window` reads single batches without loading a whole segment. `relocated` parses records that contain copies of
//! entries, and `scrub` checks a segment while the log is running.
//!
//! Invariants: nothing here writes, and nothing here decides which batches belong to the log. `analysis` makes that
//! decision.

pub(crate) mod fact;
pub(crate) mod read;
pub(crate) mod relocated;
pub mod runs;
pub mod scan;
pub(crate) mod scrub;
pub(crate) mod summary;
pub mod window;
