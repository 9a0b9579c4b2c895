//! Removes the temporary directories that killed test runs have left behind. A killed process cannot clean up, so the
//! next run does it.
//!
//! Each run holds a lock on a file in its directory. The kernel releases the lock when the process ends. A directory
//! whose lock file exists but is not locked is therefore abandoned.

use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The name of the file that the owner of a directory keeps locked.
const LOCK_FILE: &str = "owner";

/// The temporary name under which the lock file is created and locked. Under its final name, another run could find it
/// still unlocked, and remove the directory.
const LOCK_FILE_NEW: &str = "owner.new";

/// Marks a new directory as owned by this process, for as long as the returned file stays open.
pub(crate) fn own(directory: &Path) -> io::Result<File> {
    let new = directory.join(LOCK_FILE_NEW);
    let lock_file = File::create_new(&new)?;
    flock(&lock_file, FlockOperation::NonBlockingLockExclusive)?;
    fs::rename(new, directory.join(LOCK_FILE))?;
    Ok(lock_file)
}

/// Removes the abandoned directories in `parent` whose names start with `prefix`. Errors are ignored, because no run
/// depends on the removal. For example, removing another user's directory may fail.
pub(crate) fn remove_left_over(parent: &Path, prefix: &str) {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let matching = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    for entry in matching {
        let Ok(lock_file) = File::open(entry.path().join(LOCK_FILE)) else {
            continue;
        };
        if flock(&lock_file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_directories_with_the_prefix_are_removed() {
        let parent = tempfile::tempdir().expect("a directory can be made");
        let [alive, ended, without_lock, other_prefix] =
            ["run-a", "run-b", "run-c", "b"].map(|name| parent.path().join(name));
        for directory in [&alive, &ended, &without_lock, &other_prefix] {
            fs::create_dir(directory).expect("it is new");
        }
        let lock_file = own(&alive).expect("it is new");
        for directory in [&ended, &other_prefix] {
            // Unlock explicitly: a child process of another test may have inherited the descriptor, and its lock.
            own(directory)
                .and_then(|it| it.unlock())
                .expect("it is new");
        }
        remove_left_over(parent.path(), "run-");
        assert!(
            alive.exists() && without_lock.exists() && other_prefix.exists() && !ended.exists()
        );
        drop(lock_file);
    }
}
