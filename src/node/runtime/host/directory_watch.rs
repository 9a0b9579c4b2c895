//! Looks once a second whether the data directory is still the one that the node runs on.
//!
//! Files that are open outlive their names: a node whose directory was deleted, moved away or unmounted goes on to
//! write and to acknowledge, and at the next start all of it is gone. So the place is looked at, not the open files:
//!
//! ```text
//!   <data>/lock                    the very file that is locked
//!   <data>/manifest.a  .b          there
//!   <data>/log-<id>/               the very folders that were there at first, and their manifests
//! ```
//!
//! The first thing that is missing ends the watch, and the node with it. A missing segment does not: the state in
//! memory may be its only copy, so the shard writes it again. An error that does not say that something is gone, such
//! as one of the disk, says nothing here.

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

/// Time between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A message to the watch.
enum WatchCommand {
    Begin,
    End,
}

/// A watch that runs.
pub struct DirectoryWatch {
    sender: Sender<WatchCommand>,
    thread: JoinHandle<Option<PathBuf>>,
}

impl DirectoryWatch {
    /// Starts a thread that begins to look when told to, and calls `on_missing` once, with what is missing. `lock` is
    /// the locked file, and each of `log_count` shards has a log.
    ///
    /// # Errors
    /// When the kernel refuses a thread.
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

    /// A function that starts the watch, callable from any thread. Before that, the directory is still being created.
    pub fn start_trigger(&self) -> impl FnOnce() + Send + use<> {
        let sender = self.sender.clone();
        move || {
            // A watch that has ended needs no beginning.
            let _ = sender.send(WatchCommand::Begin);
        }
    }

    /// Ends the watch, and gives what was missing, if anything was.
    pub fn finish(self) -> Option<PathBuf> {
        // A watch that has ended by itself listens no more.
        let _ = self.sender.send(WatchCommand::End);
        self.thread.join().unwrap_or(None)
    }
}

/// Checks the directory until something is missing, or until the watch is stopped.
fn watch(expected: &ExpectedFiles, receiver: &Receiver<WatchCommand>) -> Option<PathBuf> {
    let mut is_over = false;
    loop {
        // Also when the node ends: a log that could not make a file may have noticed it first.
        let missing = expected.missing();
        if missing.is_some() || is_over {
            return missing;
        }
        is_over = match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(WatchCommand::Begin) | Err(RecvTimeoutError::Timeout) => false,
            Ok(WatchCommand::End) | Err(RecvTimeoutError::Disconnected) => true,
        };
    }
}

/// Device and inode of a file, which identify it whatever its name is.
type FileIdentity = (u64, u64);

/// The files that must exist at each check.
struct ExpectedFiles {
    /// Paths that must refer to the same files as at the start.
    unchanged: Vec<(PathBuf, FileIdentity)>,
    /// Any of that name.
    existing: Vec<PathBuf>,
}

impl ExpectedFiles {
    /// The files that a running node needs. It may serve already, so some of them may be gone by now.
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

    /// The first that is not there, or is another one.
    fn missing(&self) -> Option<PathBuf> {
        let is_other = |(path, known): &&(PathBuf, FileIdentity)| match stat(path) {
            Ok(found) => identity(&found) != *known,
            Err(error) => is_gone_error(error),
        };
        let is_gone = |path: &&PathBuf| stat(path.as_path()).is_err_and(is_gone_error);
        let other = self.unchanged.iter().find(is_other).map(|(path, _)| path);
        other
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

    /// A directory like a node's, and its lock.
    fn node() -> (TempDir, DirectoryLock) {
        let directory = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        fs::create_dir(directory.path().join("log-0")).unwrap();
        for name in manifest::FILE_NAMES {
            fs::write(directory.path().join(name), "m").unwrap();
            fs::write(directory.path().join("log-0").join(name), "m").unwrap();
        }
        (directory, lock)
    }

    /// What is missing after `harm`.
    fn missing_after(harm: impl FnOnce(&Path)) -> Option<String> {
        let (directory, lock) = node();
        let expected = ExpectedFiles::find(directory.path(), &lock.file().unwrap(), 1);
        assert_eq!(expected.missing(), None);
        harm(directory.path());
        let missing = expected.missing()?;
        let name = missing.strip_prefix(directory.path()).unwrap();
        Some(name.display().to_string())
    }

    #[test]
    fn whatever_a_node_rests_on_is_missed_by_name() {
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
            // The new one is made first: the number of a removed file may be given again at once.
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
    fn a_log_that_is_gone_before_the_first_look_is_missed() {
        let (directory, lock) = node();
        let log = directory.path().join("log-0");
        fs::remove_dir_all(&log).unwrap();
        let expected = ExpectedFiles::find(directory.path(), &lock.file().unwrap(), 1);
        assert_eq!(expected.missing(), Some(log.join("manifest.a")));
    }

    #[test]
    fn what_a_node_writes_and_removes_itself_is_not_missed() {
        let missing = missing_after(|data| {
            fs::write(data.join("log-0/segment-1"), "").unwrap();
            fs::remove_file(data.join("log-0/segment-1")).unwrap();
            fs::write(data.join("manifest.a"), "another").unwrap();
        });
        assert_eq!(missing, None);
    }

    #[test]
    fn a_watch_that_was_never_begun_ends_when_it_is_told() {
        let (directory, lock) = node();
        let file = lock.file().unwrap();
        let watch = DirectoryWatch::start(directory.path(), file, 1, |_| unreachable!()).unwrap();
        fs::remove_dir_all(directory.path()).unwrap();
        assert_eq!(watch.finish(), None);
    }
}
