//! What the callers of a door or a gateway may use together: memory, and descriptors. All other limits follow from it.

use rustix::process::{Resource, getrlimit};

/// A connection or a call that takes nothing of a room may still hold this much, with its buffers.
const CALL_BYTES: usize = 128 << 10;
/// This share of the descriptors is kept for the connections to the cluster, and for files.
const SPARE_FDS_DIVISOR: u64 = 8;
const SPARE_FDS_MIN: u64 = 32;
const SPARE_FDS_MAX: u64 = 1_024;
/// Each further thread keeps these, for its runtime and its two clients.
const SPARE_FDS_PER_THREAD: u64 = 16;

/// The memory that callers can make a door or a gateway use. Its process needs about 128 MiB more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(Self::DEFAULT_BYTES)
    }
}

impl Budget {
    /// With less, the largest request would not fit.
    pub const BYTES_MIN: u64 = 64 << 20;
    /// Enough for the largest answer, and for the most connections and calls.
    pub const DEFAULT_BYTES: u64 = 2 << 30;

    /// A budget of this size, or the smallest one.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Self {
            bytes: usize::try_from(bytes.max(Self::BYTES_MIN)).unwrap_or(usize::MAX),
        }
    }

    /// The default for a process that may use this much memory: half of it, and no more than the usual.
    #[must_use]
    pub fn within(limit_bytes: u64) -> Self {
        Self::new(Self::DEFAULT_BYTES.min(limit_bytes / 2))
    }

    /// Its size.
    #[must_use]
    pub const fn bytes(self) -> usize {
        self.bytes
    }

    /// How many calls of one kind it has the memory for, up to `most`.
    pub(crate) fn calls(self, most: usize) -> usize {
        most.min(self.bytes / CALL_BYTES)
    }

    /// The same for connections, each of which also needs a descriptor. So many threads have clients of their own.
    pub(crate) fn connections(self, most: usize, threads: usize) -> usize {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let kept = (descriptors / SPARE_FDS_DIVISOR).clamp(SPARE_FDS_MIN, SPARE_FDS_MAX);
        let left = descriptors
            .saturating_sub(kept + threads.saturating_sub(1) as u64 * SPARE_FDS_PER_THREAD);
        self.calls(most)
            .min(usize::try_from(left).unwrap_or(usize::MAX))
            .max(1)
    }
}
