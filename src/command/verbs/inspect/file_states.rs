//! Records the state of a directory before it is read, to detect afterwards whether it was written meanwhile.
//!
//! The kernel's list of locks shows only processes in the same namespace. A server in another container, or a copy in
//! progress, is noticed because times and sizes of files change.

use super::read_only_disk::{ReadOnlyDisk, run};
use margay_engine::storage::Disk;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The files and folders, and the state of each.
#[derive(Debug, Default)]
pub(super) struct FileStates {
    seen: Vec<(PathBuf, Option<FileState>)>,
}

/// The size, and the time of the last change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileState {
    size_bytes: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl FileStates {
    /// Adds a folder and the files in it.
    pub(super) fn add(&mut self, disk: &ReadOnlyDisk, folder: &Path) {
        // If the folder cannot be listed, the code that reads it reports the error.
        let names = run(disk.list(folder)).unwrap_or_default();
        let files = names.iter().map(|name| folder.join(name));
        for path in std::iter::once(folder.to_owned()).chain(files) {
            let state = FileState::of(&path);
            self.seen.push((path, state));
        }
    }

    /// The first file or folder that has changed; `None` if there is none.
    pub(super) fn first_change(&self) -> Option<&Path> {
        let mut seen = self.seen.iter();
        let changed = seen.find(|(path, state)| FileState::of(path) != *state);
        changed.map(|(path, _)| path.as_path())
    }
}

impl FileState {
    fn of(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        Some(Self {
            size_bytes: found.size(),
            changed_s: found.mtime(),
            changed_ns: found.mtime_nsec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_grows_comes_or_goes_is_a_change() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let changes: [fn(&Path); 3] = [
            |file| fs::write(file, "more").unwrap(),
            |file| fs::remove_file(file).unwrap(),
            |file| fs::write(file.with_file_name("new"), "").unwrap(),
        ];
        for change in changes {
            fs::write(&file, "1").unwrap();
            let mut footprint = FileStates::default();
            footprint.add(&ReadOnlyDisk::default(), directory.path());
            assert_eq!(footprint.first_change(), None);
            change(&file);
            assert!(footprint.first_change().is_some());
        }
    }
}
