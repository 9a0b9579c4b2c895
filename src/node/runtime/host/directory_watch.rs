//! Detects that the data directory of a running node was deleted, moved or unmounted.
//!
//! Open files remain usable after they lose their names. Without this check, such a node would continue to write and
//! acknowledge entries, and all of them would be gone at its next start. So a thread checks these paths once a second:
//!
//! * `<data>/lock` must be the file that this process has locked.
//! * Each `<data>/log-<id>/` must be the same folder as at the start.
//! * The *manifests* (the metadata files `manifest.a` and `manifest.b`) must exist in `<data>` and in each log folder.
//!
//! A path that fails its check counts as *missing*. The first missing path ends the watch, and the node stops. Errors
//! that do not prove that a path is gone, such as I/O errors, are ignored.
//!
//! The segment files of the logs are not checked. If a segment is deleted, the state in memory may be the only copy of
//! its data. The node must then keep running, in order to write the data again.

use margay_engine::storage::manifest;
use margay_engine::storage::segment::log_directory;
use rustix::fs::{Stat, fstat, stat};
use rustix::io::Errno;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The time between two checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A message to the watching thread.
enum WatchCommand {
    Begin,
    End,
}

/// A handle to the thread that checks once a second whether the data directory is still in place.
pub struct DirectoryWatch {
    sender: Sender<WatchCommand>,
    thread: JoinHandle<Option<PathBuf>>,
}

impl DirectoryWatch {
    /// Starts a thread that watches the data directory `directory`. The thread stays idle until the callback that
    /// `begin_callback` returns is called. If a path is missing, the thread calls `on_missing` once with that path, and
    /// ends.
    ///
    /// `lock` is the directory's locked file, and `log_count` is the number of log folders.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn start(
        directory: &Path,
        lock: OwnedFd,
        log_count: u32,
        on_missing: impl FnOnce(&Path) + Send + 'static,
    ) -> io::Result<Self> {
        let directory = directory.to_owned();
        let (sender, receiver) = channel();
        let thread = std::thread::Builder::new()
            .name("watch".to_owned())
            .spawn(move || {
                let Ok(WatchCommand::Begin) = receiver.recv() else {
                    return None;
                };
                let missing = watch(
                    &ExpectedFiles::find(&directory, &lock, log_count),
                    &receiver,
                )?;
                on_missing(&missing);
                Some(missing)
            })?;
        Ok(Self { sender, thread })
    }

    /// Returns a callback that starts the checks. Any thread may call it, once the files of the directory have been
    /// created.
    pub fn begin_callback(&self) -> impl FnOnce() + Send + use<> {
        let sender = self.sender.clone();
        move || {
            // Sending fails only if the watching thread has already ended.
            let _ = sender.send(WatchCommand::Begin);
        }
    }

    /// Stops the watching thread. Returns the path that it found missing, if any.
    pub fn finish(self) -> Option<PathBuf> {
        // Sending fails only if the watching thread has already ended.
        let _ = self.sender.send(WatchCommand::End);
        self.thread.join().unwrap_or(None)
    }
}

/// Checks the directory until a path is missing, and returns that path. Returns `None` if the watch is stopped first.
fn watch(expected: &ExpectedFiles, receiver: &Receiver<WatchCommand>) -> Option<PathBuf> {
    let mut is_stopping = false;
    loop {
        // This check also runs once more after the request to stop. The node may be stopping because it could not
        // create a file, and a missing directory would explain that failure.
        let missing = expected.missing();
        if missing.is_some() || is_stopping {
            return missing;
        }
        is_stopping = match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(WatchCommand::Begin) | Err(RecvTimeoutError::Timeout) => false,
            Ok(WatchCommand::End) | Err(RecvTimeoutError::Disconnected) => true,
        };
    }
}

/// The device and inode numbers of a file, which identify it regardless of its name.
type FileIdentity = (u64, u64);

/// The files that must exist at each check.
struct ExpectedFiles {
    /// Paths that must refer to the same files as at the start.
    unchanged: Vec<(PathBuf, FileIdentity)>,
    /// Paths that only have to exist. Their files may be replaced.
    existing: Vec<PathBuf>,
}

impl ExpectedFiles {
    /// Lists the files that a running node needs. Some of them may be gone already. If a log folder is gone, its
    /// identity cannot be recorded, but the check of its manifests still detects the loss.
    fn find(directory: &Path, lock: &OwnedFd, log_count: u32) -> Self {
        let mut expected = Self {
            unchanged: Vec::new(),
            existing: manifest::FILE_NAMES
                .map(|name| directory.join(name))
                .to_vec(),
        };
        if let Ok(found) = fstat(lock) {
            let path = directory.join(super::directory_lock::FILE_NAME);
            expected.unchanged.push((path, identity(&found)));
        }
        for log in (0..log_count).map(|id| log_directory(directory, id)) {
            let manifests = manifest::FILE_NAMES.map(|name| log.join(name));
            expected.existing.extend(manifests);

            if let Ok(found) = stat(&log) {
                expected.unchanged.push((log, identity(&found)));
            }
        }
        expected
    }

    /// Returns the first path that no longer exists, or that refers to another file than it should.
    fn missing(&self) -> Option<PathBuf> {
        let is_replaced_or_gone = |(path, known): &&(PathBuf, FileIdentity)| match stat(path) {
            Ok(found) => identity(&found) != *known,
            Err(error) => is_gone_error(error),
        };
        let is_gone = |path: &&PathBuf| stat(path.as_path()).is_err_and(is_gone_error);
        let replaced = self
            .unchanged
            .iter()
            .find(is_replaced_or_gone)
            .map(|(path, _)| path);
        replaced
            .or_else(|| self.existing.iter().find(is_gone))
            .cloned()
    }
}

fn identity(found: &Stat) -> FileIdentity {
    (found.st_dev, found.st_ino)
}

fn is_gone_error(error: Errno) -> bool {
    matches!(error, Errno::NOENT | Errno::NOTDIR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::DirectoryLock;
    use std::fs;
    use tempfile::TempDir;

    /// Creates and locks a data directory with one log.
    fn locked_directory() -> (TempDir, DirectoryLock) {
        let directory = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        fs::create_dir(directory.path().join("log-0")).unwrap();
        for name in manifest::FILE_NAMES {
            fs::write(directory.path().join(name), "m").unwrap();
            fs::write(directory.path().join("log-0").join(name), "m").unwrap();
        }
        (directory, lock)
    }

    /// Calls `damage` on a new data directory, and returns the relative path that is then reported as missing.
    fn missing_after(damage: impl FnOnce(&Path)) -> Option<String> {
        let (directory, lock) = locked_directory();
        let expected = ExpectedFiles::find(directory.path(), &lock.file().unwrap(), 1);
        assert_eq!(expected.missing(), None);
        damage(directory.path());
        let missing = expected.missing()?;
        let name = missing.strip_prefix(directory.path()).unwrap();
        Some(name.display().to_string())
    }

    #[test]
    fn each_required_file_is_reported_when_deleted() {
        for name in ["lock", "manifest.a", "manifest.b", "log-0/manifest.b"] {
            let missing = missing_after(|data| fs::remove_file(data.join(name)).unwrap());
            assert_eq!(missing.as_deref(), Some(name));
        }
        let missing = missing_after(|data| fs::remove_dir_all(data).unwrap());
        assert_eq!(missing.as_deref(), Some("lock"));
    }

    #[test]
    fn a_file_of_the_same_name_is_not_the_same_file() {
        let missing = missing_after(|data| {
            // Create the new file first, so that it cannot reuse the inode number of the old file.
            fs::write(data.join("other"), "").unwrap();
            fs::rename(data.join("other"), data.join("lock")).unwrap();
        });
        assert_eq!(missing.as_deref(), Some("lock"));
        let missing = missing_after(|data| {
            fs::rename(data.join("log-0"), data.join("moved")).unwrap();
            fs::create_dir(data.join("log-0")).unwrap();
        });
        assert_eq!(missing.as_deref(), Some("log-0"));
    }

    #[test]
    fn a_log_deleted_before_the_first_check_is_reported() {
        let (directory, lock) = locked_directory();
        let log = directory.path().join("log-0");
        fs::remove_dir_all(&log).unwrap();
        let expected = ExpectedFiles::find(directory.path(), &lock.file().unwrap(), 1);
        assert_eq!(expected.missing(), Some(log.join("manifest.a")));
    }

    #[test]
    fn the_nodes_own_changes_are_not_reported() {
        let missing = missing_after(|data| {
            fs::write(data.join("log-0/segment-1"), "").unwrap();
            fs::remove_file(data.join("log-0/segment-1")).unwrap();
            fs::write(data.join("manifest.a"), "another").unwrap();
        });
        assert_eq!(missing, None);
    }

    #[test]
    fn a_watch_can_finish_before_its_checks_begin() {
        let (directory, lock) = locked_directory();
        let file = lock.file().unwrap();
        let watch = DirectoryWatch::start(directory.path(), file, 1, |_| unreachable!()).unwrap();
        fs::remove_dir_all(directory.path()).unwrap();
        assert_eq!(watch.finish(), None);
    }
}
