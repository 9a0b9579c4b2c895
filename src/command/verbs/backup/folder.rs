//! A folder of backups that are named by their times.

use super::manifest::MANIFEST;
use crate::terminal::date;
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

/// The path for a backup that begins now, such as `FOLDER/20250131T030000Z`.
pub(super) fn new_path(folder: &Path) -> PathBuf {
    let now = || folder.join(date(margay_tls::unix_seconds()).replace(['-', ':'], ""));
    // The last one may be of this second.
    if now().exists() {
        sleep(Duration::from_secs(1));
    }
    now()
}

pub(super) fn is_time(name: &str) -> bool {
    let shape = name.replace(|it: char| it.is_ascii_digit(), "0");
    shape == "00000000T000000Z"
}

/// Refuses a folder of backups in the place of one backup, and names its newest.
pub(super) fn demand_no_folder(path: &Path) -> Result<(), Failure> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let newest = entries
        .filter(|it| it.file_name().to_str().is_some_and(is_time))
        .map(|it| it.path())
        .max();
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
