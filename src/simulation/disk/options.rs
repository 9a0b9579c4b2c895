//! The size, the speed and the seed of a virtual disk.

use margay_engine::storage::FileAccess;
use std::time::Duration;

/// Size, speed and seed of a virtual disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskOptions {
    /// The seed for everything that no plan decides.
    pub seed: u64,
    /// The unit that a power cut keeps or loses as a whole: 512 bytes or 4 KiB.
    pub sector_bytes: usize,
    /// The most that the lengths of all files may add up to.
    pub capacity_bytes: u64,
    /// Shortest time that an operation takes.
    pub latency_min: Duration,
    /// Longest time that an operation takes. If it differs from the shortest, operations may overtake each other.
    pub latency_max: Duration,
    /// In a buffered file, a durable write that fails can be read until the power fails.
    pub access: FileAccess,
    /// Whether room can be reserved without writing it.
    pub can_allocate: bool,
}

impl Default for DiskOptions {
    /// Fast, and large enough for a test.
    fn default() -> Self {
        Self {
            seed: 0,
            sector_bytes: 512,
            capacity_bytes: 1 << 30,
            latency_min: Duration::ZERO,
            latency_max: Duration::ZERO,
            access: FileAccess::Direct,
            can_allocate: true,
        }
    }
}
