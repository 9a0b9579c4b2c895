//! Deletes old backups from a folder, for `backup create --keep`.
//!
//! The folder may also contain unrelated data, so a finished backup is deleted only if all of these hold:
//!
//! * It is of the same *series* as the new backup. Two backups are of the same series if they have the same cluster,
//!   the same selection of keyspaces, and the same source (the running cluster, or one particular stopped node).
//! * The name of its directory is a timestamp, and the directory contains only files that a backup writes.
//! * That timestamp is earlier than the new backup's. If several runs overlap, the latest backup therefore survives.
//!
//! While a backup is being written or deleted, the name of its directory ends in `.partial`.

use super::files::require_unchanged;
use super::folder::is_timestamp;
use super::manifest::{MANIFEST_HASH, Manifest, SavedFile};
use super::pacer::Pacer;
use super::target::{backup_files, clear};
use crate::terminal::Console;
use margay_engine::codes::Code;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const DAMAGED_REASON: &str = "it is damaged; `backup verify` says where";
const UNREADABLE_REASON: &str = "a file of it cannot be read; `backup verify` says why";

/// The path and the manifest of the backup that this run has written and verified.
type NewBackup<'a> = (&'a Path, &'a Manifest);

/// Removes the unfinished backups that killed commands have left in `folder`, because the next backup may need the
/// space. A `*.partial` directory with a valid manifest stays, because it may be complete.
pub(super) fn remove_leftovers(console: &Console, folder: &Path) {
    for path in backups_in(folder).unwrap_or_default() {
        if is_partial(&path) && Manifest::read(&path).is_err() && remove_partial(&path).is_ok() {
            console.note(&format!("removed the leftover {}", path.display()));
        }
    }
}

/// Deletes old backups so that `count` good ones remain, including `newest`. Returns the paths of the deleted backups.
///
/// A backup is *good* if it is finished, matches its hashes, and has no defect (see `defect_of`). Only backups older
/// than the retained good ones are deleted. Even then, the newest good backup of one moment stays, and so does a
/// backup that has a group that the newer backups lack. For a running cluster, at most `count` backups stay for that
/// last reason. Otherwise a keyspace that is recreated every day would keep all backups.
///
/// Deletes nothing if `newest` itself has a defect. Backups that `validate_older` rejects are neither counted nor
/// deleted.
pub(super) fn prune(
    console: &Console,
    newest: NewBackup<'_>,
    count: usize,
) -> io::Result<Vec<PathBuf>> {
    if let Some(defect) = defect_of(newest.1) {
        console.warn(&format!(
            "warning: no older backup is deleted, because this one {defect}"
        ));
        return Ok(Vec::new());
    }
    let (mut deleted, mut failure, mut kept_count) = (Vec::new(), None, 1);
    let mut covered: BTreeSet<_> = groups_of(newest.1).collect();
    let (mut has_one_moment, mut last_of_deleted_count) = (newest.1.one_moment, 0);
    for (path, other) in older_backups(console, newest)?.into_iter().rev() {
        let uncovered: BTreeSet<_> = groups_of(&other)
            .filter(|it| !covered.contains(it))
            .collect();
        let is_good = defect_of(&other).is_none() && !is_partial(&path);
        // A group that the newer backups of a stopped node lack may still exist, and merely have moved to another node.
        let reason_to_retain = if other.stopped_node.is_some() && !uncovered.is_empty() {
            Some("it has a group that the newer ones lack")
        } else if last_of_deleted_count < count && !uncovered.is_empty() {
            Some("it is the last backup of a deleted keyspace")
        } else {
            (is_good && other.one_moment && !has_one_moment)
                .then_some("it is the newest of one moment")
        };
        if kept_count < count || reason_to_retain.is_some() {
            if !verify_retained(console, &path, &other)? {
                continue;
            } else if let Some(reason) = reason_to_retain.filter(|_| kept_count >= count) {
                warn_not_counted(console, &path, reason);
                last_of_deleted_count += usize::from(!uncovered.is_empty());
            } else if is_good {
                kept_count += 1;
            }
            has_one_moment |= is_good && other.one_moment;
            covered.extend(uncovered);
            continue;
        }
        for name in BTreeSet::from_iter(uncovered.iter().map(|it| &it.0)) {
            console.warn(&format!(
                "warning: the last backup here of the deleted keyspace {name} goes now"
            ));
        }
        covered.extend(uncovered);
        match delete(&path) {
            // Another run still has the lock on this directory.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // `NotFound` is not a failure, because another run may be deleting the same backup.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                failure = Some(io::Error::other(format!("{}: {error}", path.display())));
            }
            Ok(()) | Err(_) => deleted.insert(0, path),
        }
    }
    failure.map_or(Ok(deleted), Err)
}

/// Returns whether the files of a backup that is to be retained still match their hashes, and warns if they do not.
/// Fails if a signal interrupts the check.
fn verify_retained(console: &Console, path: &Path, manifest: &Manifest) -> io::Result<bool> {
    let mut pacer = Pacer::new(console, None);
    pacer.catch_signals();
    pacer.begin_task(format!("checking {}", path.display()), 0);
    let checked = files_of(manifest).try_for_each(|it| require_unchanged(path, it, &mut pacer));
    pacer
        .add_progress(0)
        .map_err(|_| io::Error::other("it was interrupted"))?;
    drop(pacer);
    // A later run may have deleted the backup in the meantime, which needs no warning.
    if let Err(failure) = &checked
        && path.exists()
    {
        let is_unreadable = failure.code() == Code::FileUnreadable;
        warn_not_counted(
            console,
            path,
            if is_unreadable {
                UNREADABLE_REASON
            } else {
                DAMAGED_REASON
            },
        );
    }
    Ok(checked.is_ok())
}

/// Warns that a backup is not deleted, and does not count towards `--keep`.
fn warn_not_counted(console: &Console, path: &Path, reason: &str) {
    console.warn(&format!(
        "warning: {} stays, and does not count: {reason}",
        path.display()
    ));
}

/// Returns the defect that makes a backup unfit to replace an older backup, or `None` if it has none.
fn defect_of(manifest: &Manifest) -> Option<&'static str> {
    if !manifest.left_out.is_empty() {
        Some("leaves a keyspace out")
    } else if manifest.has_damaged_replica() {
        Some("is of a damaged replica")
    } else {
        manifest.keyspaces.is_empty().then_some("has no keyspace")
    }
}

/// Returns the saved Raft groups, each as `(keyspace name, keyspace creation index, group id)`. The creation index
/// distinguishes a keyspace from a recreated keyspace with the same name.
fn groups_of(manifest: &Manifest) -> impl Iterator<Item = (String, u64, u32)> {
    manifest.keyspaces.iter().flat_map(|keyspace| {
        let groups = keyspace.groups.iter();
        groups.map(|it| (keyspace.name.clone(), keyspace.created, it.group))
    })
}

fn is_partial(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "partial")
}

/// Returns the directories in `folder` whose name is a timestamp, with or without `.partial`, oldest first.
fn backups_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_timestamp(name.strip_suffix(".partial").unwrap_or(&name))
            && entry.file_type()?.is_dir()
        {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

/// Returns the candidates for deletion, oldest first. Warns about each backup that `validate_older` rejects.
fn older_backups(console: &Console, newest: NewBackup<'_>) -> io::Result<Vec<(PathBuf, Manifest)>> {
    let mut older = Vec::new();
    for path in backups_in(newest.0.parent().unwrap_or(newest.0))? {
        let is_unfinished = is_partial(&path) && Manifest::read(&path).is_err();
        if is_unfinished || path.file_name() == newest.0.file_name() {
            continue;
        }
        match validate_older(&path, newest) {
            Ok(other) => older.push((path, other)),
            Err(reason) => warn_not_counted(console, &path, reason),
        }
    }
    Ok(older)
}

/// Returns the manifest of the backup at `path` if that backup is a candidate for deletion. Otherwise returns the
/// reason why it is not.
fn validate_older(
    path: &Path,
    (newest, manifest): NewBackup<'_>,
) -> Result<Manifest, &'static str> {
    let other = Manifest::read(path).map_err(|_| "its manifest cannot be read")?;
    if !is_same_series(&other, manifest) {
        Err("it is of another cluster, or of other keyspaces")
    } else if path.file_name() > newest.file_name() {
        Err("it has a later time than this backup")
    } else if path.metadata().is_ok_and(|it| it.permissions().readonly()) {
        Err("it is write-protected")
    } else if backup_files(path).is_err() {
        Err("it has a file that no backup wrote")
    } else if !has_all_files(path, &other) {
        Err(DAMAGED_REASON)
    } else {
        Ok(other)
    }
}

fn files_of(manifest: &Manifest) -> impl Iterator<Item = &SavedFile> {
    let groups = manifest.keyspaces.iter().flat_map(|it| &it.groups);
    groups.flat_map(|it| [&it.state, &it.kept])
}

/// Returns whether each file that the manifest lists exists and has the listed size. Hashes are not checked.
fn has_all_files(path: &Path, manifest: &Manifest) -> bool {
    files_of(manifest).all(|file| {
        let found = path.join(&file.name).metadata();
        found.is_ok_and(|it| it.len() == file.bytes)
    })
}

/// Deletes a backup. The directory is first renamed to `*.partial`, so that it is no longer mistaken for a backup. If
/// the deletion is interrupted, a later run completes it.
fn delete(path: &Path) -> io::Result<()> {
    if is_partial(path) {
        return remove_partial(path);
    }
    let partial = path.with_added_extension("partial");
    fs::rename(path, &partial)?;
    fs::remove_file(partial.join(MANIFEST_HASH))?;
    clear(&partial).and_then(|()| fs::remove_dir(&partial))
}

fn is_same_series(one: &Manifest, other: &Manifest) -> bool {
    (&one.cluster, &one.chosen, &one.stopped_node)
        == (&other.cluster, &other.chosen, &other.stopped_node)
}

/// Deletes a `*.partial` directory. Fails if it contains files that no backup writes, or if another run has locked it.
fn remove_partial(path: &Path) -> io::Result<()> {
    let directory = File::open(path)?;
    directory.try_lock()?;
    clear(path).and_then(|()| fs::remove_dir(path))
}
