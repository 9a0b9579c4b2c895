//! The temporary folder that holds the data of a test cluster. It is removed when the test ends, or by a later run if
//! the test process is killed.

use super::left_over::{own, remove_left_over};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The prefix of the folders' names.
const PREFIX: &str = "margay-test-";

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
/// * `<target>/tmp`, if the test executable is where Cargo has built it.
/// * The system's temporary folder. It comes last because it is often in memory, and a node warns if its data is stored
///   there.
pub(super) fn parent() -> PathBuf {
    let system_temp = std::env::temp_dir();
    if std::env::var_os("TMPDIR").is_some() {
        return system_temp;
    }
    let program = std::env::current_exe().unwrap_or_default();
    target_folder_of(&program).map_or(system_temp, |target| target.join("tmp"))
}

/// Returns Cargo's target folder if `program` is in `<target>/<profile>/build/<package>/<hash>/out`, where Cargo puts
/// test executables.
fn target_folder_of(program: &Path) -> Option<&Path> {
    let out = program.parent().filter(|it| it.ends_with("out"))?;
    let build = out.ancestors().nth(3).filter(|it| it.ends_with("build"))?;
    build.ancestors().nth(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cargo does not promise its layout. If the layout changes, test clusters silently move to the system's temporary
    /// folder, so this test looks at a real executable.
    #[test]
    fn the_target_folder_is_found_from_a_test_executable() {
        let program = std::env::current_exe().unwrap();
        let target = target_folder_of(&program).unwrap();
        let profile = program.strip_prefix(target).unwrap().iter().next().unwrap();
        assert!(target.join(profile).join("build/margay").is_dir());
    }

    #[test]
    fn an_installed_program_has_no_target_folder() {
        for program in ["/usr/bin/server", "/opt/server/release/1/bin/out/server"] {
            assert_eq!(target_folder_of(Path::new(program)), None);
        }
    }
}
