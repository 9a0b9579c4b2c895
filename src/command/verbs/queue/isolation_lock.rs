//! Lets one worker of `margay queue work --parallel` process a *suspect* item while the other workers pause.
//!
//! An item is suspect if it may have crashed its previous worker. Such a crash can take down the other workers too.
//! Each item has a limited number of tries. Without isolation, the items that those workers were processing would lose
//! a try as well.
//!
//! A worker calls `try_enter` before it takes an item, `admit` once it knows whether the item is suspect, and `leave`
//! when it is done with the item.

use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::path::Path;

/// A `flock` on a file that all workers of one `margay queue work` have open. A worker holds the lock exclusively to
/// run alone, and shared to run beside others. The kernel releases the lock of a worker that dies.
pub(super) struct IsolationLock {
    file: File,
    /// Whether the last `try_enter` got the exclusive lock, and `leave` has not been called since.
    got_exclusive: bool,
}

impl IsolationLock {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(|file| Self {
            file,
            got_exclusive: false,
        })
    }

    /// Takes the lock exclusively if no other worker holds it, and shared otherwise. Returns `false` while another
    /// worker holds it exclusively.
    pub(super) fn try_enter(&mut self) -> bool {
        self.got_exclusive = flock(&self.file, FlockOperation::NonBlockingLockExclusive).is_ok();
        self.got_exclusive || flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok()
    }

    /// Returns whether the item that was just taken may run now. A suspect item may run only if `try_enter` got the
    /// exclusive lock. For any other item, this downgrades the lock to shared, so that the other workers can continue.
    pub(super) fn admit(&mut self, is_suspect: bool) -> bool {
        match is_suspect {
            true => self.got_exclusive,
            false => flock(&self.file, FlockOperation::NonBlockingLockShared).is_ok(),
        }
    }

    pub(super) fn leave(&mut self) {
        self.got_exclusive = false;
        // Unlocking fails only for a file that is not open.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}
