//! Connects storage to a disk: the `Disk` trait, aligned buffers for reads and writes, and the rate limits for I/O.

pub mod block;
pub mod disk;
pub(crate) mod disk_budget;
pub(crate) mod read_queue;
pub(crate) mod recent_count;
pub(crate) mod retried_read;
#[cfg(test)]
pub(crate) mod test_disk;
pub(crate) mod timeline;
