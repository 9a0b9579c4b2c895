//! The disk as a trait, and the aligned memory for reads and writes.

pub(crate) mod background_io;
pub mod block;
pub mod disk;
pub(crate) mod disk_budget;
#[cfg(test)]
pub(crate) mod test_disk;
