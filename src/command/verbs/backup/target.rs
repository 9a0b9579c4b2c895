//! Manages the directory of a new backup. `DIR` below is the path that the backup will have.
//!
//! An unfinished backup must not be mistaken for a complete backup. The directory is therefore called `DIR.partial`
//! until all its files are durable and have been read back, and is then renamed to `DIR`.
//!
//! A command that fails removes `DIR.partial`. If the command is killed, the next command for the same `DIR` clears and
//! reuses the directory. It refuses to do so if, for example, the directory may contain a complete backup.
//!
//! A *streamed* backup goes to standard output as a tar archive. Its directory is temporary, only stages the files, and
//! is never renamed.

use super::files::{Writer, create_private, write_failure};
use super::manifest::{MANIFEST, MANIFEST_HASH, Manifest, SavedGroup, ballots_of, format_hash};
use super::pacer::{Pacer, SHORT_PAUSE};
use super::stream::{ArchiveWriter, is_backup_file_name};
use margay_engine::codes::Failure;
use margay_types::{GroupId, History};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The maximum uncompressed size of the groups that a streamed backup stages at once. A larger group is staged alone.
/// The limit matters because the temporary folder is often in memory.
/// Test: `staging_space_is_limited_unless_a_group_is_alone`.
const STAGED_BYTES_MAX: u64 = 256 << 20;

/// Space for one group in the temporary folder of a streamed backup. Dropping it releases the space.
pub(super) struct StagingSpace<'a> {
    /// The sum of all reservations.
    staged_bytes: &'a AtomicU64,
    bytes: u64,
}

impl<'a> StagingSpace<'a> {
    fn try_reserve(staged_bytes: &'a AtomicU64, bytes: u64) -> Option<Self> {
        let add_if_fitting = |staged: u64| {
            let sum = staged.checked_add(bytes)?;
            (staged == 0 || sum <= STAGED_BYTES_MAX).then_some(sum)
        };
        let added = staged_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, add_if_fitting);
        added.ok().map(|_| Self {
            staged_bytes,
            bytes,
        })
    }
}

impl Drop for StagingSpace<'_> {
    fn drop(&mut self) {
        self.staged_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

/// The directory into which a backup is being written. It is removed on drop, unless `finish` has renamed it.
pub(super) struct Target {
    /// The final name, `DIR`.
    path: PathBuf,
    partial: PathBuf,
    /// The open `DIR.partial`. A file lock on it tells other commands that the directory is in use.
    directory: File,
    /// The parent directory, which is fsynced after the rename. It is opened at the start, so that a missing permission
    /// is reported before any work is done.
    parent: File,
    /// Whether the directory has been renamed to `path`.
    is_renamed: bool,
    /// The archive to which finished files are sent, if the backup is a stream.
    stream: Option<ArchiveWriter>,
    /// The sum of the reservations that `reserve_staging_space` has made, and that still exist.
    staged_bytes: AtomicU64,
}

/// The two files of a Raft group that is being saved. `state` receives the checkpointed state. `kept` receives the log
/// entries that the state machine keeps as part of that state.
pub(super) struct GroupFiles {
    group: GroupId,
    pub(super) state: Writer,
    pub(super) kept: Writer,
    /// The hash that the node computed for the state, if it is known.
    pub(super) state_hash: Option<u128>,
    /// The group's forced recoveries, if they are known. An operator forces a recovery when a group has lost its
    /// quorum.
    pub(super) history: Option<History>,
}

impl Target {
    /// Creates a target that stages its files in a temporary folder, and sends them to standard output.
    pub(super) fn streaming(pacer: &Pacer<'_>) -> Result<Self, Failure> {
        let stream = ArchiveWriter::new(pacer)?;
        let mut target = Self::begin(&stream.folder.path().join("backup"))?;
        target.stream = Some(stream);
        Ok(target)
    }

    /// Creates and locks `DIR.partial`, where `DIR` is `path`. Fails if `path` exists.
    pub(super) fn begin(path: &Path) -> Result<Self, Failure> {
        let path = std::path::absolute(path).map_err(|error| write_failure(path, error))?;
        let name = path
            .file_name()
            .filter(|_| path.symlink_metadata().is_err());
        let name =
            name.ok_or_else(|| write_failure(&path, "it exists, and a backup replaces nothing"))?;
        if name.as_encoded_bytes().ends_with(b".partial") {
            return Err(write_failure(
                &path,
                "names that end in .partial are for unfinished backups",
            ));
        }
        let partial = path.with_file_name(name).with_added_extension("partial");
        let parent_path = partial.parent().unwrap_or(&partial);
        let parent = File::open(parent_path).map_err(|error| {
            if error.kind() == ErrorKind::NotFound {
                write_failure(&path, "the directory that should contain it does not exist")
            } else {
                write_failure(parent_path, error)
            }
        })?;
        let to_failure = |error| write_failure(&partial, error);
        // Only the owner gets access, because a backup can contain all data of the cluster.
        let is_left_over = match DirBuilder::new().mode(0o700).create(&partial) {
            Ok(()) => false,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => true,
            Err(error) => return Err(to_failure(error)),
        };
        if !partial.symlink_metadata().map_err(to_failure)?.is_dir() {
            return Err(write_failure(
                &partial,
                "it exists, and is a link or a file",
            ));
        }
        let directory = File::open(&partial).map_err(to_failure)?;
        // Lock errors other than `WouldBlock` are ignored, so that a backup also works on a file system without locks.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(write_failure(
                &partial,
                "another backup is being written to it",
            ));
        }
        if is_left_over {
            reuse_leftover(&partial, &directory).map_err(to_failure)?;
        }
        Ok(Self {
            path: path.with_file_name(name),
            partial,
            directory,
            parent,
            is_renamed: false,
            stream: None,
            staged_bytes: AtomicU64::new(0),
        })
    }

    /// Waits until a streamed backup may stage another group of `bytes` bytes. The caller must keep the result until
    /// `end_group` has returned. Returns `None` at once if the backup is not a stream.
    pub(super) fn reserve_staging_space(
        &self,
        bytes: u64,
        pacer: &mut Pacer<'_>,
    ) -> Result<Option<StagingSpace<'_>>, Failure> {
        while self.stream.is_some() {
            if let Some(space) = StagingSpace::try_reserve(&self.staged_bytes, bytes) {
                return Ok(Some(space));
            }
            pacer.wait(SHORT_PAUSE)?;
        }
        Ok(None)
    }

    /// Creates the two files of a group, replacing those of an earlier attempt.
    pub(super) fn begin_group(&self, group: GroupId) -> Result<GroupFiles, Failure> {
        let create = |kind| Writer::create(self.partial.join(format!("group-{group}.{kind}.zst")));
        Ok(GroupFiles {
            group,
            state: create("state")?,
            kept: create("kept")?,
            state_hash: None,
            history: None,
        })
    }

    /// Removes the files of a group that could not be saved.
    pub(super) fn remove_group(&self, group: GroupId) {
        for kind in ["state", "kept"] {
            // The file may not have been created yet.
            let _ = fs::remove_file(self.partial.join(format!("group-{group}.{kind}.zst")));
        }
    }

    /// Fsyncs the files of a group, and verifies them by reading them back. For a stream, also sends them. Returns the
    /// group's entry for the manifest.
    pub(super) fn end_group(
        &self,
        files: GroupFiles,
        pacer: &mut Pacer<'_>,
    ) -> Result<SavedGroup, Failure> {
        let mut saved = SavedGroup {
            group: files.group.number(),
            index: 0,
            term: 0,
            committed: 0,
            state: files.state.finish()?,
            kept: files.kept.finish()?,
            remarks: Vec::new(),
            state_hash: files.state_hash.map(format_hash),
            history: files.history.as_ref().map(ballots_of),
        };
        let outline = saved.verify(&self.partial, pacer)?;
        (saved.index, saved.term) = (outline.index.number(), outline.term.number());
        saved.committed = saved.index;
        if let Some(stream) = &self.stream {
            stream.send(&self.partial.join(&saved.state.name))?;
            stream.send(&self.partial.join(&saved.kept.name))?;
        }
        Ok(saved)
    }

    /// Writes the manifest, and renames the directory to its final name. For a stream, sends the manifest and ends the
    /// archive instead of renaming.
    pub(super) fn finish(
        mut self,
        manifest: &Manifest,
        pacer: &mut Pacer<'_>,
    ) -> Result<(), Failure> {
        for (name, bytes) in manifest.files() {
            let path = self.partial.join(name);
            let written = create_private(&path)
                .and_then(|mut it| it.write_all(&bytes).and_then(|()| it.sync_all()));
            written.map_err(|error| write_failure(&path, error))?;
            self.stream.iter().try_for_each(|it| it.send(&path))?;
        }
        if let Some(stream) = &self.stream {
            return stream.finish(pacer);
        }
        self.require_intact(manifest)?;
        let to_failure = |error| write_failure(&self.path, error);
        self.directory.sync_all().map_err(to_failure)?;
        // The rename fails if another backup has taken the name in the meantime.
        fs::rename(&self.partial, &self.path).map_err(to_failure)?;
        self.is_renamed = true;
        self.parent.sync_all().map_err(to_failure)
    }

    /// Checks that the manifest is unchanged, and that the files of the groups still have their sizes.
    ///
    /// The lock on the directory does not guarantee that: on some file systems, locks do not work or apply to only one
    /// host. Another command may then have cleared the directory.
    fn require_intact(&self, manifest: &Manifest) -> Result<(), Failure> {
        let changed_failure = |name: &str| {
            write_failure(
                &self.partial.join(name),
                "another program has removed or changed it",
            )
        };
        let groups = manifest.keyspaces.iter().flat_map(|it| &it.groups);
        for file in groups.flat_map(|it| [&it.state, &it.kept]) {
            // Open the file rather than only `stat` it, because a network file system revalidates its cache on open.
            let found = File::open(self.partial.join(&file.name)).and_then(|it| it.metadata());
            if !found.is_ok_and(|it| it.len() == file.bytes) {
                return Err(changed_failure(&file.name));
            }
        }
        match Manifest::read(&self.partial)? == *manifest {
            true => Ok(()),
            false => Err(changed_failure(MANIFEST)),
        }
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if !self.is_renamed {
            // Errors are ignored. The suffix `.partial` marks any remains as unfinished.
            let _ = clear(&self.partial).and_then(|()| fs::remove_dir(&self.partial));
        }
    }
}

/// Empties the directory that a killed command has left behind, and restricts access to its owner. Fails without
/// changes in these cases:
///
/// * The directory contains something that no backup writes.
/// * It contains the manifest's hash, which is written last, so it may be a complete backup.
/// * It belongs to another user.
fn reuse_leftover(path: &Path, directory: &File) -> io::Result<()> {
    if backup_files(path)?.iter().any(|name| name == MANIFEST_HASH) {
        return Err(io::Error::other(
            "it exists, and may be a whole backup: rename or remove it",
        ));
    }
    if directory.metadata()?.uid() != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other("it exists, and belongs to another user"));
    }
    directory.set_permissions(Permissions::from_mode(0o700))?;
    clear(path)
}

/// Deletes all files in a directory. Fails without deleting anything if the directory contains something that no backup
/// writes.
pub(super) fn clear(directory: &Path) -> io::Result<()> {
    backup_files(directory)?
        .iter()
        .try_for_each(|name| fs::remove_file(directory.join(name)))
}

/// Returns the names of the files in a directory. Fails if the directory contains something that no backup writes.
pub(super) fn backup_files(directory: &Path) -> io::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_type()?.is_file()
            || !entry.file_name().to_str().is_some_and(is_backup_file_name)
        {
            return Err(io::Error::other(
                "it exists, and has files that no backup wrote",
            ));
        }
        names.push(entry.file_name());
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staging_space_is_limited_unless_a_group_is_alone() {
        let staged_bytes = AtomicU64::new(0);
        let reserve = |bytes| StagingSpace::try_reserve(&staged_bytes, bytes);
        let halves = [STAGED_BYTES_MAX / 2; 2].map(reserve);
        assert!(halves.iter().all(Option::is_some) && reserve(1).is_none());
        drop(halves);
        let large = reserve(10 * STAGED_BYTES_MAX);
        assert!(large.is_some() && reserve(1).is_none());
    }
}
