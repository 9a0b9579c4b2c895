//! Defines the options of a virtual disk.

use margay_engine::storage::FileAccess;
use std::time::Duration;

/// The size, speed, behaviour and random seed of a virtual disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskOptions {
    /// The seed for the disk's own random choices: the latencies, and the order in which tasks are polled.
    pub seed: u64,
    /// The unit that a power cut keeps or loses as a whole, for example 512 bytes or 4 KiB.
    pub sector_bytes: usize,
    /// The limit on the sum of the lengths of all files.
    pub capacity_bytes: u64,
    /// The shortest time that an operation takes.
    pub latency_min: Duration,
    /// The longest time that an operation takes without a fault. If it exceeds `latency_min`, operations may complete
    /// out of order.
    pub latency_max: Duration,
    /// The bandwidth of the device, which the node is not told. `None` if the size of an operation does not matter.
    pub bytes_per_second: Option<u64>,
    /// How far the device may run ahead of its bandwidth before it delays operations.
    pub burst: Duration,
    /// Whether files use direct or buffered I/O. This matters when a write fails with an I/O error: with buffered I/O,
    /// its bytes can still be read until the next power cut.
    pub access: FileAccess,
    /// Whether the disk supports allocating space for a file without writing it.
    pub can_allocate: bool,
}

impl Default for DiskOptions {
    /// Returns the options of a disk with 1 GiB and no latency, which is enough for a test.
    fn default() -> Self {
        Self {
            seed: 0,
            sector_bytes: 512,
            capacity_bytes: 1 << 30,
            latency_min: Duration::ZERO,
            latency_max: Duration::ZERO,
            bytes_per_second: None,
            burst: Duration::ZERO,
            access: FileAccess::Direct,
            can_allocate: true,
        }
    }
}
