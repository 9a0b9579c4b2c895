//! Names and recognises the backups in a folder that `backup create --keep` manages. Each backup there is named after
//! the time at which it began, in UTC.

use super::manifest::MANIFEST;
use crate::terminal::date;
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

/// How far the clock of the host that made a backup may be ahead of this host's clock.
const CLOCK_SKEW_SECONDS: u64 = 300;

/// Returns the path for a backup that begins now, such as `FOLDER/20250131T030000Z`.
pub(super) fn new_path(folder: &Path) -> PathBuf {
    let current_path = || folder.join(name_at(margay_tls::unix_seconds()));
    // The previous backup may have begun in the same second. In that case, wait for the next second to get a new name.
    if current_path().exists() {
        sleep(Duration::from_secs(1));
    }
    current_path()
}

fn name_at(unix_seconds: u64) -> String {
    date(unix_seconds).replace(['-', ':'], "")
}

/// Returns whether the backup's name is a time more than `CLOCK_SKEW_SECONDS` in the future. Such a name means that
/// some clock is or was wrong, so it says nothing about the backup's real age.
pub(super) fn is_dated_in_future(path: &Path) -> bool {
    let latest_plausible = name_at(margay_tls::unix_seconds() + CLOCK_SKEW_SECONDS);
    let name = path.file_name().and_then(|it| it.to_str());
    name.is_some_and(|it| is_timestamp(it) && *it > *latest_plausible)
}

pub(super) fn is_timestamp(name: &str) -> bool {
    let shape = name.replace(|it: char| it.is_ascii_digit(), "0");
    shape == "00000000T000000Z"
}

/// Fails if `path` is a folder of backups rather than a single backup. The error suggests the newest backup in the
/// folder, preferring those that are not dated in the future.
pub(super) fn reject_backup_folder(path: &Path) -> Result<(), Failure> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let newest = entries
        .filter(|it| it.file_name().to_str().is_some_and(is_timestamp))
        .map(|it| it.path())
        .max_by_key(|it| (!is_dated_in_future(it), it.clone()));
    newest
        .filter(|_| !path.join(MANIFEST).exists())
        .map_or(Ok(()), |newest| {
            Err(Failure::new(Code::BackupUnfit)
                .with("directory", path.display())
                .with("reason", "it is a folder of backups")
                .remedy(format!(
                    "name one of them; the newest is {}",
                    newest.display()
                )))
        })
}
