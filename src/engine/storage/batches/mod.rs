//! Batches on their way to the disk.

pub(crate) mod group_commit;
pub mod open_batch;
