//! Connects storage to a disk: the `Disk` trait, aligned buffers for reads and writes, and the rate limits for I/O.

pub(crate) mod background_io;
pub mod block;
pub mod disk;
pub(crate) mod disk_budget;
#[cfg(test)]
pub(crate) mod test_disk;
