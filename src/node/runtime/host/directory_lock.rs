//! Ensures that only one process uses a data directory, by holding an advisory lock on `<data>/lock` while the process
//! runs. The lock file is not deleted, and contains the process id of its last holder.
//!
//! The kernel may complete a write after its process was killed. Such a late write must not reach a log that the next
//! process has already recovered. To prevent that, each io_uring instance that writes a log holds a reference to the
//! locked file. The kernel keeps the instance, and thus the lock, until its writes have completed. If a starting
//! process finds that the holder of the lock is dead, it waits for the lock to be released.
//!
//! Read-only commands take no lock, because a server that starts at the same moment would then fail. They consult the
//! kernel's list of locks (`/proc/locks`) instead. That list contains only processes that are visible in the reader's
//! PID namespace. So a command in one container does not see a server in another container.

use super::lock_marker::LockMarker;
use crate::runtime::error::RuntimeError;
use crate::runtime::limits::{LOCK_POLL_INTERVAL, LOCK_TIMEOUT};
use procfs::FromRead;
use rustix::fs::{
    CWD, FlockOperation, Mode, OFlags, Stat, flock, ftruncate, major, minor, openat, stat,
};
use rustix::io::Errno;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Name of the lock file.
pub(crate) const FILE_NAME: &str = "lock";

/// The number of directory locks that this process holds.
static HELD_COUNT: AtomicUsize = AtomicUsize::new(0);

/// An exclusive lock on a data directory, held by this process.
#[derive(Debug)]
pub struct DirectoryLock {
    /// A marker file that protects the directory on file systems with unreliable locks, such as FUSE.
    ///
    /// This field is declared before `file`, so that the marker is deleted before the lock is released. Otherwise this
    /// process could delete the marker of the next holder.
    marker: Option<LockMarker>,
    file: Arc<OwnedFd>,
}

impl DirectoryLock {
    /// Locks the data directory `directory`. If a process that has ended still holds the lock, waits a limited time for
    /// that process's I/O to complete.
    ///
    /// # Errors
    /// * `DirectoryLocked` if another process holds the lock.
    /// * `LockedElsewhere` if the directory has the marker file of a process on another mount.
    /// * `Lock` if a file operation fails, such as creating the lock file.
    pub fn acquire(directory: &Path) -> Result<Self, RuntimeError> {
        let lock_error = |error: Errno| RuntimeError::Lock {
            directory: directory.to_owned(),
            source: io::Error::from(error),
        };
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC;
        let mode = Mode::from_raw_mode(0o640);
        let file = openat(CWD, directory.join(FILE_NAME), flags, mode).map_err(lock_error)?;
        let attempt = || match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(None),
            Err(Errno::WOULDBLOCK) => Ok(Some(holder(&file))),
            Err(error) => Err(lock_error(error)),
        };
        if let Some(holder) = wait_for_dead_holder(attempt)? {
            return Err(RuntimeError::DirectoryLocked {
                directory: directory.to_owned(),
                holder,
            });
        }
        let (marker, file) = (Some(LockMarker::create(directory)?), Arc::new(file));
        HELD_COUNT.fetch_add(1, Ordering::Relaxed);
        let lock = Self { marker, file };
        lock.write_holder_pid().map_err(lock_error)?;
        Ok(lock)
    }

    /// Writes the id of this process into the lock file.
    ///
    /// The function overwrites first and truncates afterwards. Truncating first would free the file's block, and a full
    /// disk might not provide a new block. A write that still fails for lack of space is ignored, because the id is
    /// only informational.
    fn write_holder_pid(&self) -> rustix::io::Result<()> {
        let name = format!("{}\n", std::process::id());
        match rustix::io::pwrite(&self.file, name.as_bytes(), 0) {
            Ok(count) => ftruncate(&self.file, count as u64),
            Err(Errno::NOSPC | Errno::DQUOT) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns a new descriptor for the locked file. It refers to that file even if the file has been renamed or
    /// deleted.
    pub fn file(&self) -> io::Result<OwnedFd> {
        self.file.try_clone()
    }

    /// Returns a shared handle to the locked file, for threads that write to the directory. The lock stays held while
    /// any such handle exists.
    pub fn share(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.file)
    }

    /// Returns the id of the process that holds the lock on `directory`, as text for a message. Returns `None` if the
    /// directory is not locked, or if the holder is not visible in this PID namespace. Takes no lock and writes
    /// nothing. Waits a limited time if the holder is dead.
    ///
    /// # Errors
    /// Fails if the lock file or the kernel's list of locks cannot be read.
    pub fn holder_of(directory: &Path) -> io::Result<Option<String>> {
        let file = match stat(directory.join(FILE_NAME)) {
            Ok(file) => file,
            Err(Errno::NOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        wait_for_dead_holder(|| {
            let locks = fs::read_to_string("/proc/locks")?;
            Ok(locks.lines().find_map(|line| parse_holder(line, &file)))
        })
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if Arc::strong_count(&self.file) > 1 {
            // A handle from `share` still exists, so a hung thread may still write. Leave the marker file in place, as
            // a crash would.
            std::mem::forget(self.marker.take());
        }
        HELD_COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits while the lock belongs to a dead process, for up to [`LOCK_TIMEOUT`]. The closure returns the id of the
/// process that holds the lock, or `None` if the lock is free.
///
/// Returns `None` if the lock is free in the end, or else a description of its holder.
fn wait_for_dead_holder<E>(
    mut holder: impl FnMut() -> Result<Option<String>, E>,
) -> Result<Option<String>, E> {
    let mut remaining = LOCK_TIMEOUT;
    loop {
        let Some(pid) = holder()? else {
            return Ok(None);
        };
        if is_alive(&pid) {
            return Ok(Some(pid));
        }
        let Some(left) = remaining.checked_sub(LOCK_POLL_INTERVAL) else {
            return Ok(Some(format!(
                "{pid}, which has ended, but its last writes are still under way"
            )));
        };
        remaining = left;
        thread::sleep(LOCK_POLL_INTERVAL);
    }
}

/// Returns whether the process with the given id is running. There are three special cases:
///
/// * A process that has ended but was not reaped counts as dead, although `/proc` still lists it.
/// * An id that cannot be parsed counts as running.
/// * This process's own id counts as dead if this process holds no directory lock. The id then stems from an earlier
///   process: in a container, the server gets the same id after each restart.
fn is_alive(pid: &str) -> bool {
    match pid.parse::<u32>() {
        Ok(number) if number == std::process::id() => {
            return HELD_COUNT.load(Ordering::Relaxed) > 0;
        }
        Ok(_) => {}
        Err(_) => return true,
    }
    procfs::process::Stat::from_file(format!("/proc/{pid}/stat"))
        .is_ok_and(|it| !matches!(it.state, 'Z' | 'X'))
}

/// Parses a line of `/proc/locks`, such as `1: FLOCK  ADVISORY  WRITE 4711 fe:00:131090 0 EOF`. Returns the process id
/// if the line describes a lock that is held on `file`. The line of a waiting process has an arrow as its second word,
/// and does not match.
fn parse_holder(line: &str, file: &Stat) -> Option<String> {
    let mut words = line.split_whitespace().skip(1);
    let is_flock = words.next() == Some("FLOCK");
    let (pid, file_id) = (words.nth(2)?, words.next()?);
    let mut parts = file_id.split(':');
    let mut device = || u32::from_str_radix(parts.next()?, 16).ok();
    let device = (device()?, device()?);
    let inode = parts.next()?.parse::<u64>().ok()?;
    let expected = (major(file.st_dev), minor(file.st_dev));
    // Major number 0 means a file system without a block device. There, `stat` and `/proc/locks` may report different
    // device numbers, so compare only the inode.
    let is_same_device = device == expected || expected.0 == 0;
    let is_match = is_flock && inode == file.st_ino && is_same_device;
    is_match.then(|| pid.to_owned())
}

/// Returns the process id that is stored in the lock file, or `?` if there is none.
fn holder(file: &OwnedFd) -> String {
    let mut bytes = [0; 16];
    let count = rustix::io::pread(file, &mut bytes, 0).unwrap_or(0);
    let text = String::from_utf8_lossy(bytes.get(..count).unwrap_or_default());
    match text.trim() {
        "" => "?".to_owned(),
        number => number.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::kernel::buffers::ReceiveBufferSizes;
    use crate::runtime::kernel::ring::Ring;
    use crate::runtime::kernel::ring::tests::has_io_uring;
    use core::assert_matches;
    use rustix::fs::makedev;

    #[test]
    fn a_directory_is_locked_once_and_the_holder_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let held = DirectoryLock::acquire(directory.path()).unwrap();
        let error = DirectoryLock::acquire(directory.path()).unwrap_err();
        assert_eq!(error.code().exit().number(), 20);
        assert!(
            error.to_string().contains(&std::process::id().to_string()),
            "{error}"
        );
        drop(held);
        DirectoryLock::acquire(directory.path()).unwrap();
    }

    /// The `DirectoryLock` is dropped, but an io_uring instance still refers to the file, and could still be writing.
    #[test]
    fn an_io_uring_instance_keeps_the_lock_held() {
        if !has_io_uring() {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let held = DirectoryLock::acquire(directory.path()).unwrap();
        let sizes = ReceiveBufferSizes {
            count: 2,
            buffer_bytes: 64,
        };
        let kept = held.file().unwrap();
        let ring = Ring::uring(sizes, Some(&kept)).unwrap();
        drop((held, kept));
        let error = DirectoryLock::acquire(directory.path()).unwrap_err();
        assert_matches!(error, RuntimeError::DirectoryLocked { .. });
        drop(ring);
        // The kernel destroys an io_uring instance asynchronously.
        let attempts = LOCK_TIMEOUT.as_millis() / LOCK_POLL_INTERVAL.as_millis();
        let is_free = (0..attempts).any(|_| {
            thread::sleep(LOCK_POLL_INTERVAL);
            DirectoryLock::acquire(directory.path()).is_ok()
        });
        assert!(is_free);
    }

    #[test]
    fn a_zombie_or_reaped_process_is_not_alive() {
        assert!(is_alive("1"), "there always is one");
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let pid = child.id().to_string();
        let output = || fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        while !output().contains(") Z") {
            thread::yield_now();
        }
        assert!(!is_alive(&pid), "nobody has waited for it");
        child.wait().unwrap();
        assert!(!is_alive(&pid));
    }

    #[test]
    fn holder_of_names_the_holder_without_locking() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(DirectoryLock::holder_of(directory.path()).unwrap(), None);
        let held = DirectoryLock::acquire(directory.path()).unwrap();
        let expected = std::process::id().to_string();
        assert_eq!(
            DirectoryLock::holder_of(directory.path()).unwrap(),
            Some(expected)
        );
        drop(held);
        // A child that another test is starting may still have a copy of the file.
        assert!((0..2_000).any(|_| {
            thread::sleep(LOCK_POLL_INTERVAL);
            DirectoryLock::holder_of(directory.path())
                .unwrap()
                .is_none()
        }));
        DirectoryLock::acquire(directory.path()).unwrap();
    }

    #[test]
    fn parse_holder_skips_other_files_lock_types_and_waiters() {
        let mut file = stat("/").unwrap();
        file.st_dev = makedev(254, 1);
        let file_id = |inode| {
            format!(
                "{:02x}:{:02x}:{inode}",
                major(file.st_dev),
                minor(file.st_dev)
            )
        };
        let expected = file_id(file.st_ino);
        let line = format!("1: FLOCK  ADVISORY  WRITE 4711 {expected} 0 EOF");
        assert_eq!(parse_holder(&line, &file).as_deref(), Some("4711"));
        for other in [
            format!(
                "1: FLOCK  ADVISORY  WRITE 4711 {} 0 EOF",
                file_id(file.st_ino + 1)
            ),
            format!("1: POSIX  ADVISORY  WRITE 4711 {expected} 0 EOF"),
            format!("1: -> FLOCK  ADVISORY  WRITE 4711 {expected} 0 EOF"),
            format!(
                "1: FLOCK  ADVISORY  WRITE 4711 fff:00:{} 0 EOF",
                file.st_ino
            ),
            String::new(),
        ] {
            assert_eq!(parse_holder(&other, &file), None, "{other}");
        }
    }

    #[test]
    fn a_directory_that_is_not_there_is_an_error() {
        let error = DirectoryLock::acquire(Path::new("/nowhere/at/all")).unwrap_err();
        assert_matches!(error, RuntimeError::Lock { .. });
    }
}
