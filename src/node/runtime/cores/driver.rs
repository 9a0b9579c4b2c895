//! Chooses the I/O driver (io_uring or epoll), once for all shards (per-core threads) and before any log is opened. A
//! `Ring` is the driver instance of one shard, whichever kind is chosen.
//!
//! Unless epoll is configured, each shard creates the io_uring that it will really use, and tests it with a receive
//! operation. A single, smaller test ring would not reveal that a resource limit is too low for all rings, or that the
//! kernel refuses a required feature.
//!
//! If the test fails on any shard, all shards use epoll. If the setting `io.driver` requires io_uring, the start fails
//! instead.

use crate::config::Driver;
use crate::runtime::error::RuntimeError;
use crate::runtime::host::resource_limits::raise_limits;
use crate::runtime::kernel::buffers::ReceiveBufferSizes;
use crate::runtime::kernel::files::FileOptions;
use crate::runtime::kernel::ring::Ring;
use crate::runtime::uring_refusal::UringRefusal;
use crossbeam::sync::WaitGroup;
use std::sync::{Arc, OnceLock};

/// The state through which the shards agree on a driver. Each shard gets a clone. The choice is final when every clone
/// has been dropped or has entered `wait`.
#[derive(Clone)]
pub(super) struct DriverChoice {
    configured: Driver,
    /// The first failure of any shard's io_uring test.
    refusal: Arc<OnceLock<UringRefusal>>,
    /// The barrier at which the shards wait until all have finished their tests.
    tests_done: WaitGroup,
}

impl DriverChoice {
    pub(super) fn new(configured: Driver) -> Self {
        Self {
            configured,
            refusal: Arc::default(),
            tests_done: WaitGroup::new(),
        }
    }

    /// Tests io_uring unless epoll is configured, and blocks until the other shards have got this far too. Returns the
    /// calling shard's ring. If epoll is chosen, also returns the reason.
    pub(super) fn ring(
        self,
        sizes: ReceiveBufferSizes,
        files: &FileOptions,
    ) -> Result<(Ring, Option<String>), RuntimeError> {
        let uring_test = (self.configured != Driver::Epoll)
            .then(|| Ring::uring(sizes, files.directory_lock.as_deref()));
        let uring = uring_test.and_then(|it| it.map_err(|refusal| self.refusal.set(refusal)).ok());
        let epoll_reason = self.wait()?;
        let uring = uring.filter(|_| epoll_reason.is_none());
        let ring = uring.map_or_else(|| Ring::epoll(sizes), Ok);
        let ring = ring.and_then(|it| it.with_files(files));
        let what = "start the I/O driver";
        let ring = ring.map_err(|source| RuntimeError::Kernel { what, source })?;
        Ok((ring, epoll_reason))
    }

    /// Blocks until all shards have tested io_uring. Returns the reason for using epoll, or `None` if io_uring is used.
    /// Fails if io_uring is required but unavailable.
    pub(super) fn wait(self) -> Result<Option<String>, RuntimeError> {
        self.tests_done.wait();
        match (self.configured, self.refusal.get().cloned()) {
            (Driver::Epoll, _) => Ok(Some("io.driver is epoll".to_owned())),
            (Driver::Uring, Some(refusal)) => Err(RuntimeError::NoIoUring { refusal }),
            (Driver::Auto | Driver::Uring, refusal) => Ok(refusal.map(|it| it.summary())),
        }
    }
}

/// Checks that io_uring works, by creating and testing one ring for each of `shard_count` shards, as a starting node
/// would.
///
/// # Errors
/// Returns `NoIoUring` if the kernel refuses a ring. The error explains what an administrator can change.
pub fn try_io_uring(shard_count: usize) -> Result<(), RuntimeError> {
    let _raised = raise_limits();
    // Receive buffers do not count towards the limit on locked memory, so tiny buffers are enough for the test.
    let sizes = ReceiveBufferSizes {
        buffer_bytes: 1,
        ..ReceiveBufferSizes::DEFAULT
    };
    let rings: Result<Vec<Ring>, _> = (0..shard_count).map(|_| Ring::uring(sizes, None)).collect();
    rings
        .map(drop)
        .map_err(|refusal| RuntimeError::NoIoUring { refusal })
}
