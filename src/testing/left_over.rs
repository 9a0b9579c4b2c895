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
const OWNER: &str = "owner";

/// The temporary name under which the lock file is created and locked. Under its final name, another run could find it
/// still unlocked, and remove the directory.
const OWNER_NEW: &str = "owner.new";

/// Marks a new directory as owned by this process, for as long as the returned file stays open.
pub(crate) fn own(directory: &Path) -> io::Result<File> {
    let new = directory.join(OWNER_NEW);
    let owner = File::create_new(&new)?;
    flock(&owner, FlockOperation::NonBlockingLockExclusive)?;
    fs::rename(new, directory.join(OWNER))?;
    Ok(owner)
}

/// Removes the abandoned directories in `parent` whose names start with `prefix`. Errors are ignored, because no run
/// depends on the removal. For example, removing another user's directory may fail.
pub(crate) fn remove_left_over(parent: &Path, prefix: &str) {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    for entry in named {
        let Ok(owner) = File::open(entry.path().join(OWNER)) else {
            continue;
        };
        if flock(&owner, FlockOperation::NonBlockingLockExclusive).is_ok() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_belonged_to_somebody_who_has_ended_is_removed() {
        let parent = tempfile::tempdir().expect("a directory can be made");
        let [alive, ended, strange, other] =
            ["run-a", "run-b", "run-c", "b"].map(|name| parent.path().join(name));
        for directory in [&alive, &ended, &strange, &other] {
            fs::create_dir(directory).expect("it is new");
        }
        let owner = own(&alive).expect("it is new");
        for directory in [&ended, &other] {
            // Unlock explicitly: a child process of another test may have inherited the descriptor, and its lock.
            own(directory)
                .and_then(|it| it.unlock())
                .expect("it is new");
        }
        remove_left_over(parent.path(), "run-");
        assert!(alive.exists() && strange.exists() && other.exists() && !ended.exists());
        drop(owner);
    }
}
