//! Lets the workers of `margay queue work --parallel` process a *suspect* item alone.
//!
//! An item is suspect if it may have crashed its previous worker. Such a crash can take down the other workers of the
//! same command too. Each item has a limited number of tries, and without isolation, the innocent items that ran at the
//! same time would lose a try as well.

use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::path::Path;

/// A `flock` on a file that all workers of one command line have open. A worker holds it exclusively to run alone, and
/// shared to run beside others. The kernel releases the lock of a worker that dies.
pub(super) struct IsolationLock {
    file: File,
    /// Whether the last `try_enter` got the exclusive lock, and `leave` has not been called since.
    is_alone: bool,
}

impl IsolationLock {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(|file| Self {
            file,
            is_alone: false,
        })
    }

    /// Takes the lock exclusively if no other worker holds it, and shared otherwise. Returns `false` while another
    /// worker holds it exclusively.
    pub(super) fn try_enter(&mut self) -> bool {
        self.is_alone = flock(&self.file, FlockOperation::NonBlockingLockExclusive).is_ok();
        self.is_alone || flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok()
    }

    /// Returns whether an item may run now. A suspect item requires the exclusive lock. For any other item, the lock is
    /// downgraded to shared, which lets the other workers in.
    pub(super) fn admit(&mut self, is_suspect: bool) -> bool {
        match is_suspect {
            true => self.is_alone,
            false => flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok(),
        }
    }

    pub(super) fn leave(&mut self) {
        self.is_alone = false;
        // Unlocking fails only for a file that is not open.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}
