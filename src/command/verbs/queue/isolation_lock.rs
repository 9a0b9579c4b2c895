//! Lets the workers of `--parallel` run a suspect item alone. They die together, so each death would otherwise cost
//! the items beside the bad one a try.

use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::path::Path;

/// A lock on a file that all workers of one command line have open. The kernel takes it from one that dies.
pub(super) struct IsolationLock {
    file: File,
    is_alone: bool,
}

impl IsolationLock {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(|file| Self {
            file,
            is_alone: false,
        })
    }

    /// Enters alone if nobody is there, and else beside the others. Returns false while another worker is alone.
    pub(super) fn try_enter(&mut self) -> bool {
        self.is_alone = flock(&self.file, FlockOperation::NonBlockingLockExclusive).is_ok();
        self.is_alone || flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok()
    }

    /// Returns whether an item may run now. Any but a suspect lets the others in.
    pub(super) fn admit(&mut self, is_suspect: bool) -> bool {
        match is_suspect {
            true => self.is_alone,
            false => flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok(),
        }
    }

    pub(super) fn leave(&mut self) {
        self.is_alone = false;
        // It fails only for a file that is not open.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}
