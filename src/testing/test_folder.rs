//! The temporary folder that holds the data of a test cluster. It is removed when the test ends, or by a later run if
//! the test process is killed.

use super::left_over::{own, remove_left_over};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The prefix of the folders' names.
const PREFIX: &str = "margay-test-";
/// The name of the folder in which Cargo puts test executables: `<target>/<profile>/deps`.
const DEPS_FOLDER: &str = "deps";

/// A temporary folder that is removed when this value is dropped, or by a later test if this process is killed.
#[derive(Debug)]
pub(super) struct TestFolder {
    folder: TempDir,
    _owner: File,
}

impl TestFolder {
    /// Creates a folder below `parent`. First removes the folders there that killed test runs have left behind.
    ///
    /// # Errors
    /// Fails if the folder or its lock file cannot be created.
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

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// Returns the directory in which test folders are created: `TMPDIR` if it is set, and otherwise `<target>/tmp`, which
/// Cargo provides for tests.
///
/// If the test executable is not in Cargo's folder, the system's temporary directory is used instead. That is the last
/// resort, because it is often in memory, which makes a node log a warning.
pub(super) fn parent() -> PathBuf {
    let system = std::env::temp_dir();
    if std::env::var_os("TMPDIR").is_some() {
        return system;
    }
    let program = std::env::current_exe().unwrap_or_default();
    let built = program
        .parent()
        .filter(|folder| folder.ends_with(DEPS_FOLDER))
        .and_then(|folder| folder.ancestors().nth(2));
    built.map_or(system, |target| target.join("tmp"))
}
