//! A folder of backups that are named by their times, of which `--keep` leaves the newest.
//!
//! Only backups of the same series are deleted: those of the same cluster and the same choice of keyspaces, under such
//! a name, with no other file in them.

use super::manifest::{MANIFEST_HASH, Manifest};
use super::target::{clear, own_files};
use crate::terminal::{Console, date};
use std::fs::{self, File};
use std::io;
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

fn is_time(name: &str) -> bool {
    let shape = name.replace(|it: char| it.is_ascii_digit(), "0");
    shape == "00000000T000000Z"
}

/// Deletes all but `count` backups of the series of `newest`, which is verified, and what killed commands have left.
/// Returns the deleted backups.
pub(super) fn prune(
    console: &Console,
    (newest, manifest): (&Path, &Manifest),
    count: usize,
) -> io::Result<Vec<PathBuf>> {
    if !manifest.left_out.is_empty() {
        console.warn("warning: no older backup is deleted, because this one leaves a keyspace out");
        return Ok(Vec::new());
    }
    let mut older = Vec::new();
    for entry in fs::read_dir(newest.parent().unwrap_or(newest))? {
        let entry = entry?;
        let (path, name) = (
            entry.path(),
            entry.file_name().to_string_lossy().into_owned(),
        );
        if !entry.file_type()?.is_dir() || Some(entry.file_name().as_os_str()) == newest.file_name()
        {
            continue;
        }
        if name.strip_suffix(".partial").is_some_and(is_time) {
            // It stays if it is not ours, or is still being written.
            let _ = remove_leftover(&path);
        } else if is_time(&name) {
            match Manifest::read(&path) {
                Ok(other) if is_of_series(&other, manifest) && own_files(&path).is_ok() => {
                    older.push(path)
                }
                Ok(_) | Err(_) => console.note(&format!(
                    "{} stays: it is of another cluster or other keyspaces, \
                     was changed, or cannot be read",
                    path.display()
                )),
            }
        }
    }
    older.sort();
    older.truncate((older.len() + 1).saturating_sub(count));
    for path in &older {
        // From here on nothing takes it for a backup, and the next run finishes what this one cannot.
        let partial = path.with_added_extension("partial");
        fs::rename(path, &partial)?;
        fs::remove_file(partial.join(MANIFEST_HASH))?;
        clear(&partial).and_then(|()| fs::remove_dir(&partial))?;
    }
    Ok(older)
}

fn is_of_series(one: &Manifest, other: &Manifest) -> bool {
    (&one.cluster, &one.chosen, &one.stopped_node)
        == (&other.cluster, &other.chosen, &other.stopped_node)
}

fn remove_leftover(path: &Path) -> io::Result<()> {
    let directory = File::open(path)?;
    directory.try_lock()?;
    clear(path).and_then(|()| fs::remove_dir(path))
}
