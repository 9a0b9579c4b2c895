//! Directories of runs that were killed outright: the next run removes them.
//!
//! A run holds a lock on a file in its directory, which the kernel takes back with the process. So a directory with
//! such a file that nobody holds belongs to nobody.

use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The file that the owner of a directory holds.
const OWNER: &str = "owner";

/// What it is called until it is held.
const OWNER_NEW: &str = "owner.new";

/// Makes a new directory this process's own, for as long as the file is open.
pub(crate) fn own(directory: &Path) -> io::Result<File> {
    let new = directory.join(OWNER_NEW);
    let owner = File::create_new(&new)?;
    flock(&owner, FlockOperation::NonBlockingLockExclusive)?;
    fs::rename(new, directory.join(OWNER))?;
    Ok(owner)
}

/// Removes the directories of that prefix whose owner has ended. What cannot be removed stays: it is somebody else's,
/// and no run depends on it.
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
            // Closing is not enough: a child that another test is starting may have a copy of the file.
            own(directory)
                .and_then(|it| it.unlock())
                .expect("it is new");
        }
        remove_left_over(parent.path(), "run-");
        assert!(alive.exists() && strange.exists() && other.exists() && !ended.exists());
        drop(owner);
    }
}
