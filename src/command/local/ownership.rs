//! Checks the ownership and the permissions of a node's files. If root runs a command on the data directory of a
//! service, the service's user may be unable to open the files that root has created.

use super::data_directory::{LOST_AND_FOUND, io_failure, is_expected_entry};
use crate::terminal::shell_word::quoted;
use margay_engine::codes::{Code, Failure};
use margay_node::config::CERTIFICATE_FILES;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Returns a warning if this process runs as root, and the directory belongs to another user. This is not an error,
/// because many containers always run as root on such a directory.
pub(crate) fn warning(data: &Path) -> Option<(Code, String)> {
    let metadata = fs::metadata(data).ok()?;
    let (user, group) = (metadata.uid(), metadata.gid());
    let path = quoted(&data.to_string_lossy());
    let text = format!(
        "the directory belongs to user {user}, who cannot use the files that root creates in it; \
         run as that user, or afterwards: chown -RH {user}:{group} {path}"
    );
    (user != 0 && rustix::process::geteuid().is_root()).then_some((Code::OtherOwner, text))
}

/// Checks that this user may read and write the directory and the node's files in it. The `lock.*` markers are not
/// checked. In the folder of a log, only the manifests and segments are checked.
///
/// # Errors
/// Fails with the first path to which access is denied.
pub(crate) fn require_access(data: &Path) -> Result<(), Failure> {
    // The node only reads its certificates, so they may be read-only.
    let should_check = |name: &str| {
        is_expected_entry(name) && name != LOST_AND_FOUND && !CERTIFICATE_FILES.contains(&name)
    };
    for path in check_entries(data, should_check)? {
        if path.is_dir() {
            check_entries(&path, |name| {
                name.starts_with("manifest.") || name.ends_with(".segment")
            })?;
        }
    }
    Ok(())
}

/// Checks that this user may read and write `folder`, and each entry whose name `should_check` accepts. Returns the
/// paths of these entries.
fn check_entries(
    folder: &Path,
    should_check: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    check_path(folder, Access::EXEC_OK)?;
    let entries = fs::read_dir(folder).map_err(|error| io_failure(folder, &error))?;
    let selected = entries
        .flatten()
        .filter(|it| should_check(&it.file_name().to_string_lossy()));
    selected
        .map(|it| check_path(&it.path(), Access::empty()).map(|()| it.path()))
        .collect()
}

/// Checks that this user has read and write access to `path`, and also the access in `extra_access`.
fn check_path(path: &Path, extra_access: Access) -> Result<(), Failure> {
    match accessat(
        CWD,
        path,
        Access::READ_OK | Access::WRITE_OK | extra_access,
        AtFlags::EACCESS,
    ) {
        // A missing file is fine: a running node may have deleted a log segment since the folder was listed.
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(io_failure(path, &error.into())),
    }
}
