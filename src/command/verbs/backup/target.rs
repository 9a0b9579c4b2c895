//! The directory of a new backup. It is `DIR.partial` until all in it is durable and was read back.
//!
//! A command that fails removes it. One that is killed leaves it to the next command with the same `--to`.

use super::files::{Writer, unwritten};
use super::manifest::{MANIFEST, MANIFEST_HASH, Manifest, SavedGroup};
use super::pace::Pace;
use crate::codes::Failure;
use margay_types::GroupId;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// See the module.
pub(super) struct Target {
    path: PathBuf,
    partial: PathBuf,
    /// The open directory. Its lock tells another command that this one lives.
    directory: File,
    is_named: bool,
}

/// The two files of a group that is being saved.
pub(super) struct GroupFiles {
    group: GroupId,
    pub(super) state: Writer,
    pub(super) kept: Writer,
}

impl Target {
    pub(super) fn begin(path: &Path) -> Result<Self, Failure> {
        let path = std::path::absolute(path).map_err(|error| unwritten(path, error))?;
        let name = path
            .file_name()
            .filter(|_| path.symlink_metadata().is_err());
        let name =
            name.ok_or_else(|| unwritten(&path, "it exists, and a backup replaces nothing"))?;
        let partial = path.with_file_name(name).with_added_extension("partial");
        let failed = |error| unwritten(&partial, error);
        // It has all the data of the cluster.
        match DirBuilder::new().mode(0o700).create(&partial) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(unwritten(
                    &path,
                    "the directory that should contain it does not exist",
                ));
            }
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
        let directory = File::open(&partial).map_err(failed)?;
        // A file system without locks can still take a backup.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(unwritten(&partial, "another backup is being written to it"));
        }
        clear(&partial).map_err(failed)?;
        Ok(Self {
            path: path.with_file_name(name),
            partial,
            directory,
            is_named: false,
        })
    }

    /// Begins the files of a group, or begins them again.
    pub(super) fn begin_group(&self, group: GroupId) -> Result<GroupFiles, Failure> {
        let create = |kind| Writer::create(self.partial.join(format!("group-{group}.{kind}.zst")));
        Ok(GroupFiles {
            group,
            state: create("state")?,
            kept: create("kept")?,
        })
    }

    /// Removes the files of a group that could not be saved.
    pub(super) fn drop_group(&self, group: GroupId) {
        for kind in ["state", "kept"] {
            // It may not have been begun.
            let _ = fs::remove_file(self.partial.join(format!("group-{group}.{kind}.zst")));
        }
    }

    /// Makes the files of a group durable, and reads them back.
    pub(super) fn end_group(
        &self,
        files: GroupFiles,
        pace: &mut Pace<'_>,
    ) -> Result<SavedGroup, Failure> {
        let mut saved = SavedGroup {
            group: files.group.number(),
            index: 0,
            term: 0,
            committed: 0,
            state: files.state.finish()?,
            kept: files.kept.finish()?,
            remarks: Vec::new(),
        };
        let outline = saved.check(&self.partial, pace)?;
        (saved.index, saved.term) = (outline.index.number(), outline.term.number());
        saved.committed = saved.index;
        Ok(saved)
    }

    /// Writes the manifest, and gives the directory its name.
    pub(super) fn finish(mut self, manifest: &Manifest) -> Result<(), Failure> {
        for (name, bytes) in manifest.files() {
            let path = self.partial.join(name);
            let written = File::create(&path)
                .and_then(|mut it| it.write_all(&bytes).and_then(|()| it.sync_all()));
            written.map_err(|error| unwritten(&path, error))?;
        }
        Manifest::read(&self.partial)?;
        let failed = |error| unwritten(&self.path, error);
        self.directory.sync_all().map_err(failed)?;
        // This fails if a backup has got the name meanwhile.
        fs::rename(&self.partial, &self.path).map_err(failed)?;
        self.is_named = true;
        let parent = self.path.parent().unwrap_or(&self.path);
        File::open(parent)
            .and_then(|it| it.sync_all())
            .map_err(failed)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if !self.is_named {
            // What stays has a name that says what it is.
            let _ = clear(&self.partial).and_then(|()| fs::remove_dir(&self.partial));
        }
    }
}

/// Empties a directory, if it has only files of a backup.
fn clear(directory: &Path) -> io::Result<()> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<io::Result<Vec<_>>>()?;
    let is_own = |name: &str| {
        let is_group = name.starts_with("group-")
            && [".state.zst", ".kept.zst"]
                .iter()
                .any(|it| name.ends_with(it));
        is_group || [MANIFEST, MANIFEST_HASH].contains(&name)
    };
    if !names.iter().all(|name| name.to_str().is_some_and(is_own)) {
        return Err(io::Error::other(
            "it exists, and has files that no backup wrote",
        ));
    }
    names
        .iter()
        .try_for_each(|name| fs::remove_file(directory.join(name)))
}
