//! Parses the files of the log for recovery.
//!
//! The files are called *segments*. A segment contains *batches*, each of which is one durable write with many records.
//! Four modules process a segment in turn:
//!
//! 1. `window` streams the segment through a few buffers. It uses `read`, which tolerates read errors.
//! 2. `scan` finds the batches in it.
//! 3. `runs` decodes the records of each batch.
//! 4. `summary` reduces the records to *facts* about Raft groups, for example that some entries exist. `fact` defines
//!    them.
//!
//! `relocated` parses records that contain copies of entries. `scrub` checks a segment while the log is running.
//!
//! Nothing here writes to the disk, or decides which batches belong to the log. The module `analysis` makes that
//! decision.

pub(crate) mod fact;
pub(crate) mod read;
pub(crate) mod relocated;
pub mod runs;
pub mod scan;
pub(crate) mod scrub;
pub(crate) mod summary;
pub mod window;
