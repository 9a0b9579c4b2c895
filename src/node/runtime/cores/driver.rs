//! Chooses the I/O driver, once for all shards and before any log is opened.
//!
//! Each shard makes its real io_uring, and receives through it. A smaller probe would miss limits that are charged for
//! each ring, and kernels that refuse one of the features. If any shard fails, all take epoll.

use crate::config::Driver;
use crate::runtime::error::RuntimeError;
use crate::runtime::host::resource_limits::process_limits;
use crate::runtime::kernel::buffers::ReceiveBufferSizes;
use crate::runtime::kernel::files::FileOptions;
use crate::runtime::kernel::ring::Ring;
use crate::runtime::uring_refusal::UringRefusal;
use crossbeam::sync::WaitGroup;
use std::sync::{Arc, OnceLock};

/// A choice that is being made. It is final once every clone has been used or dropped.
#[derive(Clone)]
pub(super) struct DriverChoice {
    wanted: Driver,
    refusal: Arc<OnceLock<UringRefusal>>,
    trying: WaitGroup,
}

impl DriverChoice {
    pub(super) fn new(wanted: Driver) -> Self {
        Self {
            wanted,
            refusal: Arc::default(),
            trying: WaitGroup::new(),
        }
    }

    /// Makes the ring of the calling shard, and says why it is not an io_uring.
    pub(super) fn ring(
        self,
        sizes: ReceiveBufferSizes,
        files: &FileOptions,
    ) -> Result<(Ring, Option<String>), RuntimeError> {
        let tried = (self.wanted != Driver::Epoll)
            .then(|| Ring::uring(sizes, files.directory_lock.as_deref()));
        let uring = tried.and_then(|it| it.map_err(|refusal| self.refusal.set(refusal)).ok());
        let epoll_because = self.wait()?;
        let uring = uring.filter(|_| epoll_because.is_none());
        let ring = uring.map_or_else(|| Ring::epoll(sizes), Ok);
        let ring = ring.and_then(|it| it.with_files(files));
        let what = "start the I/O driver";
        let ring = ring.map_err(|source| RuntimeError::Kernel { what, source })?;
        Ok((ring, epoll_because))
    }

    /// Waits until all shards have tried. Returns why they take epoll, if they do.
    pub(super) fn wait(self) -> Result<Option<String>, RuntimeError> {
        self.trying.wait();
        match (self.wanted, self.refusal.get().cloned()) {
            (Driver::Epoll, _) => Ok(Some("io.driver is epoll".to_owned())),
            (Driver::Uring, Some(refusal)) => Err(RuntimeError::NoIoUring { refusal }),
            (Driver::Auto | Driver::Uring, refusal) => Ok(refusal.map(|it| it.summary())),
        }
    }
}

/// Tries the rings of so many shards, as a start would.
///
/// # Errors
/// `NoIoUring`, with everything that an administrator needs to know.
pub fn try_io_uring(shard_count: usize) -> Result<(), RuntimeError> {
    let _raised = process_limits();
    // The buffers themselves are not locked.
    let sizes = ReceiveBufferSizes {
        buffer_bytes: 1,
        ..ReceiveBufferSizes::DEFAULT
    };
    let rings: Result<Vec<Ring>, _> = (0..shard_count).map(|_| Ring::uring(sizes, None)).collect();
    rings
        .map(drop)
        .map_err(|refusal| RuntimeError::NoIoUring { refusal })
}
