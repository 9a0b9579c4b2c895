//! Which backups of a folder `--keep` deletes.
//!
//! Only backups of the same series are deleted: those of the same cluster and the same choice of keyspaces, under such
//! a name, with no other file in them. A run deletes only backups that began before its own. So of runs that overlap,
//! the latest backup always stays.

use super::folder::is_time;
use super::manifest::Manifest;
use super::target::{clear, own_files};
use crate::terminal::Console;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Deletes the backups before `newest`, which is verified, so that `count` are left with it. What killed commands have
/// left goes, too. Returns the deleted backups.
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
            match judge(&path, (newest, manifest)) {
                Ok(other) => older.push((path, other)),
                Err(reason) => console.warn(&format!(
                    "warning: {} stays, and does not count: {reason}",
                    path.display()
                )),
            }
        }
    }
    older.sort_by(|one, other| one.0.cmp(&other.0));
    let kept = older.split_off((older.len() + 1).saturating_sub(count));
    let names = |it: &Manifest| Vec::from_iter(it.keyspaces.iter().map(|it| it.name.clone()));
    let mut saved: BTreeSet<String> = kept
        .iter()
        .map(|it| &it.1)
        .chain([manifest])
        .flat_map(names)
        .collect();
    for (path, other) in older.iter().rev() {
        for name in names(other)
            .into_iter()
            .filter(|it| saved.insert(it.clone()))
        {
            console.warn(&format!(
                "warning: the last backup here of the deleted keyspace {name} goes now"
            ));
        }
        // Another run may be deleting it, too.
        delete(path).or_else(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                Ok(())
            } else {
                Err(error)
            }
        })?;
    }
    Ok(older.into_iter().map(|(path, _)| path).collect())
}

/// The manifest of an older, whole backup of the same series. Or why this is none.
fn judge(path: &Path, (newest, manifest): (&Path, &Manifest)) -> Result<Manifest, &'static str> {
    let other = Manifest::read(path).map_err(|_| "its manifest cannot be read")?;
    if !is_of_series(&other, manifest) {
        Err("it is of another cluster, or of other keyspaces")
    } else if path.file_name() > newest.file_name() {
        Err("it has a later time than this backup")
    } else if own_files(path).is_err() {
        Err("it has a file that no backup wrote")
    } else if !has_all_files(path, &other) {
        Err("it is damaged")
    } else {
        Ok(other)
    }
}

fn has_all_files(path: &Path, manifest: &Manifest) -> bool {
    let groups = manifest.keyspaces.iter().flat_map(|it| &it.groups);
    groups.flat_map(|it| [&it.state, &it.kept]).all(|file| {
        let found = path.join(&file.name).metadata();
        found.is_ok_and(|it| it.len() == file.bytes)
    })
}

/// After the first step nothing takes it for a backup, and the next run finishes what this one cannot.
fn delete(path: &Path) -> io::Result<()> {
    let partial = path.with_added_extension("partial");
    fs::rename(path, &partial)?;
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
