//! The memory budget that all callers of a proxy share. It is used by the door (the etcd proxy) and by the gateway (the
//! JSON proxy). The limits on calls and connections are derived from this budget, and from the process's limit on file
//! descriptors.

use rustix::process::{Resource, getrlimit};

/// The memory that is budgeted for each connection or call. It covers small buffers, whose memory is not tracked
/// individually.
const CALL_BYTES: usize = 128 << 10;
/// One in this many of the process's file descriptors is set aside for files and for connections to the cluster. The
/// number set aside is clamped to `SPARE_FDS_MIN..=SPARE_FDS_MAX`.
const SPARE_FDS_DIVISOR: u64 = 8;
const SPARE_FDS_MIN: u64 = 32;
const SPARE_FDS_MAX: u64 = 1_024;
/// The additional file descriptors that are set aside for each thread after the first. The thread needs them for its
/// async runtime and its connections to the cluster.
const SPARE_FDS_PER_THREAD: u64 = 24;

/// The amount of memory that a door (the etcd proxy) or a gateway (the JSON proxy) may use on behalf of its callers.
/// The process needs about 128 MiB in addition.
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
    /// The smallest budget. With less memory, the largest request would not fit.
    pub const BYTES_MIN: u64 = 64 << 20;
    /// The default budget. It is enough for the largest response, and for the maximum number of connections and calls.
    pub const DEFAULT_BYTES: u64 = 2 << 30;

    /// Creates a budget of `bytes`. A value below `BYTES_MIN` is raised to that minimum.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Self {
            bytes: usize::try_from(bytes.max(Self::BYTES_MIN)).unwrap_or(usize::MAX),
        }
    }

    /// Returns the default budget for a process whose memory is limited to `limit_bytes`. The budget is half of that
    /// limit, but at most `DEFAULT_BYTES` and at least `BYTES_MIN`.
    #[must_use]
    pub fn within(limit_bytes: u64) -> Self {
        Self::new(Self::DEFAULT_BYTES.min(limit_bytes / 2))
    }

    /// Returns the size of the budget in bytes.
    #[must_use]
    pub const fn bytes(self) -> usize {
        self.bytes
    }

    /// Returns how many concurrent calls the budget allows, up to `ceiling`. A proxy may apply this limit separately to
    /// each kind of call.
    pub(crate) fn calls_max(self, ceiling: usize) -> usize {
        ceiling.min(self.bytes / CALL_BYTES)
    }

    /// Returns how many connections the budget and the file descriptor limit allow, but at least 1 and at most
    /// `ceiling`. `threads` is the number of threads that have their own cluster clients.
    pub(crate) fn connections_max(self, ceiling: usize, threads: usize) -> usize {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let spare = (descriptors / SPARE_FDS_DIVISOR).clamp(SPARE_FDS_MIN, SPARE_FDS_MAX);
        let available = descriptors
            .saturating_sub(spare + threads.saturating_sub(1) as u64 * SPARE_FDS_PER_THREAD);
        self.calls_max(ceiling)
            .min(usize::try_from(available).unwrap_or(usize::MAX))
            .max(1)
    }
}
