//! Builds batches, and tracks them until they are durable. A batch holds the records that one disk write makes durable.
//!
//! `open_batch` assembles the bytes of a batch. `group_commit` tracks the writes in flight.

pub(crate) mod group_commit;
pub mod open_batch;
