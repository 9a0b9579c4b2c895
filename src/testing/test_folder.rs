//! The temporary folder that holds the data of a test cluster. It is removed when the test ends, or by a later run if
//! the test process is killed.

use super::left_over::{own, remove_left_over};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The prefix of the folders' names.
const PREFIX: &str = "margay-test-";
/// The name of the last component of `<target>/<profile>/deps`, where Cargo puts test executables.
const DEPS_FOLDER: &str = "deps";

/// A temporary folder that is removed when this value is dropped. If this process is killed, a later test run removes
/// the folder.
///
/// `_owner` is a locked file inside the folder. The lock tells other test runs that the folder is still in use.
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
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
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

/// Returns the folder in which test folders are created. This is the first of these that applies:
///
/// * `TMPDIR`, if it is set.
/// * `<target>/tmp`, if the test executable is in Cargo's `deps` folder.
/// * The system's temporary folder. It comes last because it is often in memory, and a node warns if its data is stored
///   there.
pub(super) fn parent() -> PathBuf {
    let system_temp = std::env::temp_dir();
    if std::env::var_os("TMPDIR").is_some() {
        return system_temp;
    }
    let program = std::env::current_exe().unwrap_or_default();
    let target_folder = program
        .parent()
        .filter(|folder| folder.ends_with(DEPS_FOLDER))
        .and_then(|folder| folder.ancestors().nth(2));
    target_folder.map_or(system_temp, |target| target.join("tmp"))
}
