//! Who owns the files of a node. What root creates in the directory of a service, the service cannot open.

use super::data_directory::{LOST_AND_FOUND, failed, is_ours};
use crate::terminal::shell_word::quoted;
use margay_engine::codes::{Code, Failure};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A warning for root if the directory is another user's. It is no error: containers often run so, and always as root.
pub(crate) fn warning(data: &Path) -> Option<(Code, String)> {
    let found = fs::metadata(data).ok()?;
    let (user, group) = (found.uid(), found.gid());
    let path = quoted(&data.to_string_lossy());
    let text = format!(
        "the directory belongs to user {user}, who cannot use the files that root creates in it; \
         run as that user, or afterwards: chown -RH {user}:{group} {path}"
    );
    (user != 0 && rustix::process::geteuid().is_root()).then_some((Code::OtherOwner, text))
}

/// Checks that this user may read and write the directory and all files of the node.
///
/// # Errors
/// The first path that is refused.
pub(crate) fn require_access(data: &Path) -> Result<(), Failure> {
    let is_wanted = |name: &str| is_ours(name) && name != LOST_AND_FOUND;
    for path in usable_entries(data, is_wanted)? {
        if path.is_dir() {
            usable_entries(&path, |name| {
                name.starts_with("manifest.") || name.ends_with(".segment")
            })?;
        }
    }
    Ok(())
}

/// Checks a folder and its entries with such names, and returns those.
fn usable_entries(
    folder: &Path,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    check_path(folder, Access::EXEC_OK)?;
    let entries = fs::read_dir(folder).map_err(|error| failed(folder, &error))?;
    let wanted = entries
        .flatten()
        .filter(|it| is_wanted(&it.file_name().to_string_lossy()));
    wanted
        .map(|it| check_path(&it.path(), Access::empty()).map(|()| it.path()))
        .collect()
}

fn check_path(path: &Path, more: Access) -> Result<(), Failure> {
    match accessat(
        CWD,
        path,
        Access::READ_OK | Access::WRITE_OK | more,
        AtFlags::EACCESS,
    ) {
        // A node that runs removes segments.
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(failed(path, &error.into())),
    }
}
