//! Parses the log's files (*segments*) into *batches* (durable writes), and their records into *facts* about groups.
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
