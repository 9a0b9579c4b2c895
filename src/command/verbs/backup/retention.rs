//! Which backups of a folder `--keep` deletes.
//!
//! Only backups of the same series are deleted: those of the same cluster and the same choice of keyspaces, under such
//! a name, with no other file in them. A run deletes only backups that began before its own. So of runs that overlap,
//! the latest backup always stays.

use super::files::demand_unchanged;
use super::folder::is_time;
use super::manifest::{MANIFEST_HASH, Manifest, SavedFile};
use super::pace::Pace;
use super::target::{clear, own_files};
use crate::terminal::Console;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const DAMAGED: &str = "it is damaged; `backup verify` says where";

/// The new backup, which is verified.
type Newest<'a> = (&'a Path, &'a Manifest);

/// Deletes the backups before `newest`, so that `count` complete ones are left with it. What killed commands have left
/// goes, too. Returns the deleted backups.
pub(super) fn prune(
    console: &Console,
    newest: Newest<'_>,
    count: usize,
) -> io::Result<Vec<PathBuf>> {
    if let Some(lack) = lack_of(newest.1) {
        console.warn(&format!(
            "warning: no older backup is deleted, because this one {lack}"
        ));
        return Ok(Vec::new());
    }
    let (mut deleted, mut failure, mut kept_count) = (Vec::new(), None, 1);
    let mut saved: BTreeSet<_> = keyspaces_of(newest.1).collect();
    let older = older_ones(console, newest)?;
    // Without a backup to delete, nothing depends on those that stay.
    let may_delete = older.len() >= count;
    for (path, other) in older.into_iter().rev() {
        if kept_count < count && may_delete && !is_unchanged(console, &path, &other)? {
            continue;
        }
        let unsaved: Vec<_> = keyspaces_of(&other)
            .filter(|it| saved.insert(it.clone()))
            .collect();
        if kept_count < count {
            kept_count += usize::from(lack_of(&other).is_none());
            continue;
        }
        for (name, _) in unsaved {
            console.warn(&format!(
                "warning: the last backup here of the deleted keyspace {name} goes now"
            ));
        }
        match delete(&path) {
            // Another run may be deleting it, too.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                failure = Some(io::Error::other(format!("{}: {error}", path.display())));
            }
            Ok(()) | Err(_) => deleted.insert(0, path),
        }
    }
    failure.map_or(Ok(deleted), Err)
}

/// Reads the files of a backup that is to stay, and warns if they have changed. A signal is an error.
fn is_unchanged(console: &Console, path: &Path, manifest: &Manifest) -> io::Result<bool> {
    let mut pace = Pace::new(console, None);
    pace.catch_signals();
    pace.begin(format!("checking {}", path.display()), 0);
    let is_unchanged = files_of(manifest).all(|it| demand_unchanged(path, it, &mut pace).is_ok());
    pace.count(0)
        .map_err(|_| io::Error::other("it was interrupted"))?;
    drop(pace);
    // A later run may have deleted it meanwhile.
    if !is_unchanged && path.exists() {
        warn_of_uncounted(console, path, DAMAGED);
    }
    Ok(is_unchanged)
}

fn warn_of_uncounted(console: &Console, path: &Path, reason: &str) {
    console.warn(&format!(
        "warning: {} stays, and does not count: {reason}",
        path.display()
    ));
}

/// Why a backup cannot take the place of an older one.
fn lack_of(manifest: &Manifest) -> Option<&'static str> {
    let mut groups = manifest.keyspaces.iter().flat_map(|it| &it.groups);
    if !manifest.left_out.is_empty() {
        Some("leaves a keyspace out")
    } else if groups.any(|it| !it.remarks.is_empty()) {
        Some("is of a damaged replica")
    } else {
        manifest.keyspaces.is_empty().then_some("has no keyspace")
    }
}

/// A keyspace that was made anew is another one.
fn keyspaces_of(manifest: &Manifest) -> impl Iterator<Item = (String, u64)> {
    manifest
        .keyspaces
        .iter()
        .map(|it| (it.name.clone(), it.created))
}

/// The backups that may be deleted, the oldest first. Leftovers are removed on the way.
fn older_ones(console: &Console, newest: Newest<'_>) -> io::Result<Vec<(PathBuf, Manifest)>> {
    let mut older = Vec::new();
    for entry in fs::read_dir(newest.0.parent().unwrap_or(newest.0))? {
        let entry = entry?;
        let (path, name) = (
            entry.path(),
            entry.file_name().to_string_lossy().into_owned(),
        );
        let time = name.strip_suffix(".partial").unwrap_or(&name);
        if !is_time(time)
            || !entry.file_type()?.is_dir()
            || path.file_name() == newest.0.file_name()
        {
            continue;
        }
        let is_leftover = time != name;
        match judge(&path, newest) {
            Ok(other) if !is_leftover => older.push((path, other)),
            Err(reason) if !is_leftover || Manifest::read(&path).is_ok() => {
                warn_of_uncounted(console, &path, reason);
            }
            // It stays if it is not ours, or is still being written.
            Ok(_) | Err(_) => {
                if remove_leftover(&path).is_ok() {
                    console.note(&format!("removed the leftover {}", path.display()));
                }
            }
        }
    }
    older.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(older)
}

/// The manifest of an older backup of the same series that has all its files. Or why this is none.
fn judge(path: &Path, (newest, manifest): Newest<'_>) -> Result<Manifest, &'static str> {
    let other = Manifest::read(path).map_err(|_| "its manifest cannot be read")?;
    if !is_of_series(&other, manifest) {
        Err("it is of another cluster, or of other keyspaces")
    } else if path.file_name() > newest.file_name() {
        Err("it has a later time than this backup")
    } else if path.metadata().is_ok_and(|it| it.permissions().readonly()) {
        Err("it is write-protected")
    } else if own_files(path).is_err() {
        Err("it has a file that no backup wrote")
    } else if !has_all_files(path, &other) {
        Err(DAMAGED)
    } else {
        Ok(other)
    }
}

fn files_of(manifest: &Manifest) -> impl Iterator<Item = &SavedFile> {
    let groups = manifest.keyspaces.iter().flat_map(|it| &it.groups);
    groups.flat_map(|it| [&it.state, &it.kept])
}

fn has_all_files(path: &Path, manifest: &Manifest) -> bool {
    files_of(manifest).all(|file| {
        let found = path.join(&file.name).metadata();
        found.is_ok_and(|it| it.len() == file.bytes)
    })
}

/// After the first step nothing takes it for a backup, and the next run finishes what this one cannot.
fn delete(path: &Path) -> io::Result<()> {
    let partial = path.with_added_extension("partial");
    fs::rename(path, &partial)?;
    fs::remove_file(partial.join(MANIFEST_HASH))?;
    clear(&partial).and_then(|()| fs::remove_dir(&partial))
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
