//! Where the nodes of a cluster live: a folder that goes with the test, however the test ends.

use super::left_over::{own, remove_left_over};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// How the folders are called.
const PREFIX: &str = "margay-test-";
/// The folder of Cargo in which the programs of tests lie: `<target>/<profile>/deps`.
const PROGRAMS: &str = "deps";

/// A folder that is removed when this is dropped, or by a later test if this process is killed.
#[derive(Debug)]
pub(super) struct TestFolder {
    folder: TempDir,
    _owner: File,
}

impl TestFolder {
    /// Makes a folder below `parent`.
    ///
    /// # Errors
    /// What the file system refuses.
    pub(super) fn make(parent: &Path) -> io::Result<Self> {
        fs::create_dir_all(parent)?;
        remove_left_over(parent, PREFIX);
        let folder = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        let owner = own(folder.path())?;
        Ok(Self {
            folder,
            _owner: owner,
        })
    }

    /// The folder.
    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// Where folders are made: `TMPDIR` if somebody set it, else `<target>/tmp`, which Cargo gives to tests. The system's
/// own place is often memory, and a node warns of that.
pub(super) fn parent() -> PathBuf {
    let system = std::env::temp_dir();
    if std::env::var_os("TMPDIR").is_some() {
        return system;
    }
    let program = std::env::current_exe().unwrap_or_default();
    let built = program
        .parent()
        .filter(|folder| folder.ends_with(PROGRAMS))
        .and_then(|folder| folder.ancestors().nth(2));
    built.map_or(system, |target| target.join("tmp"))
}
