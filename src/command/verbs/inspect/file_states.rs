//! Detects whether a directory was modified while it was being read.
//!
//! Checking the directory's lock is not enough, because the kernel's list of locks can omit processes in other
//! containers. So the sizes and modification times of the files are recorded before the read, and compared afterwards.
//! This detects writes by a server in another container, and by a program that is still copying the directory.

use super::read_only_disk::{ReadOnlyDisk, poll_once};
use margay_engine::storage::Disk;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The recorded state of each file and folder. The state is `None` if the metadata could not be read.
#[derive(Debug, Default)]
pub(super) struct FileStates {
    recorded: Vec<(PathBuf, Option<FileState>)>,
}

/// The size and the modification time of a file or folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileState {
    size_bytes: u64,
    mtime_s: i64,
    mtime_ns: i64,
}

impl FileStates {
    /// Records the current state of a folder and of its direct entries.
    pub(super) fn add(&mut self, disk: &ReadOnlyDisk, folder: &Path) {
        // If the folder cannot be listed, the code that reads it reports the error.
        let names = poll_once(disk.list(folder)).unwrap_or_default();
        let files = names.iter().map(|name| folder.join(name));
        for path in std::iter::once(folder.to_owned()).chain(files) {
            let state = FileState::of(&path);
            self.recorded.push((path, state));
        }
    }

    /// Returns the first file or folder that has changed since it was recorded, if any has.
    pub(super) fn first_change(&self) -> Option<&Path> {
        let mut recorded = self.recorded.iter();
        let changed = recorded.find(|(path, state)| FileState::of(path) != *state);
        changed.map(|(path, _)| path.as_path())
    }
}

impl FileState {
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self {
            size_bytes: metadata.size(),
            mtime_s: metadata.mtime(),
            mtime_ns: metadata.mtime_nsec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grown_added_or_removed_file_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let changes: [fn(&Path); 3] = [
            |file| fs::write(file, "more").unwrap(),
            |file| fs::remove_file(file).unwrap(),
            |file| fs::write(file.with_file_name("new"), "").unwrap(),
        ];
        for change in changes {
            fs::write(&file, "1").unwrap();
            let mut states = FileStates::default();
            states.add(&ReadOnlyDisk::default(), directory.path());
            assert_eq!(states.first_change(), None);
            change(&file);
            assert!(states.first_change().is_some());
        }
    }
}
