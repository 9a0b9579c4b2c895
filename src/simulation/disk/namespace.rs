//! Models the file and directory names of a virtual disk, so that a power cut can undo a creation or a removal.
//!
//! The disk has a set of *visible* names, which operations see, and a set of *durable* names. A change to a name
//! becomes durable when its directory is synced. At a power cut, each change that is not durable yet is separately
//! kept, lost, or left visible without becoming durable.

use crate::disk::fault::{CrashOutcome, CrashOutcomes};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Identifies a file independently of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId(pub(crate) usize);

/// The file or directory that a name refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    File(FileId),
    Directory,
}

/// All names of one disk, by path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace {
    visible: BTreeMap<PathBuf, Entry>,
    durable: BTreeMap<PathBuf, Entry>,
}

impl Namespace {
    pub(crate) fn file(&self, path: &Path) -> io::Result<FileId> {
        match self.visible.get(path) {
            Some(Entry::File(id)) => Ok(*id),
            Some(Entry::Directory) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(crate) fn create_file(&mut self, path: &Path, id: FileId) -> io::Result<()> {
        self.require_parent(path)?;
        if self.visible.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.visible.insert(path.to_path_buf(), Entry::File(id));
        Ok(())
    }

    pub(crate) fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        match self.visible.get(path) {
            Some(Entry::Directory) => Ok(()),
            Some(Entry::File(_)) => Err(io::ErrorKind::AlreadyExists.into()),
            None => {
                self.require_parent(path)?;
                self.visible.insert(path.to_path_buf(), Entry::Directory);
                Ok(())
            }
        }
    }

    /// Removes the visible name of a file. Fails for a directory.
    pub(crate) fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.file(path)?;
        self.visible.remove(path);
        Ok(())
    }

    /// Returns the names in `directory`, sorted.
    pub(crate) fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        if !matches!(self.visible.get(directory), Some(Entry::Directory)) && !is_root(directory) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let children = self
            .visible
            .keys()
            .filter(|path| path.parent() == Some(directory));
        let names = children.filter_map(|path| path.file_name());
        Ok(names
            .map(|name| name.to_string_lossy().into_owned())
            .collect())
    }

    /// Makes the durable names directly inside `directory` equal to the visible ones.
    pub(crate) fn sync_directory(&mut self, directory: &Path) {
        let is_inside = |path: &PathBuf| path.parent() == Some(directory);
        self.durable.retain(|path, _| !is_inside(path));
        let visible = self.visible.iter().filter(|(path, _)| is_inside(path));
        self.durable
            .extend(visible.map(|(path, entry)| (path.clone(), *entry)));
    }

    /// Simulates a power cut. `outcomes` supplies the outcome of each change that is not durable, in the order of the
    /// paths.
    pub(crate) fn crash(&mut self, outcomes: &mut CrashOutcomes) {
        let mut changed: Vec<PathBuf> = Vec::new();
        for path in self.visible.keys().chain(self.durable.keys()) {
            if self.visible.get(path) != self.durable.get(path) {
                changed.push(path.clone());
            }
        }
        changed.sort();
        changed.dedup();
        for path in changed {
            match outcomes.next_outcome() {
                CrashOutcome::Kept => mirror_name(&path, &self.visible, &mut self.durable),
                CrashOutcome::Lost => mirror_name(&path, &self.durable, &mut self.visible),
                CrashOutcome::Readable => {}
            }
        }
        self.drop_orphans();
    }

    /// Returns the ids of all files that have a visible name.
    pub(crate) fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.visible.values().filter_map(|entry| match entry {
            Entry::File(id) => Some(*id),
            Entry::Directory => None,
        })
    }

    fn require_parent(&self, path: &Path) -> io::Result<()> {
        match path.parent() {
            Some(parent) if is_root(parent) => Ok(()),
            Some(parent) => match self.visible.get(parent) {
                Some(Entry::Directory) => Ok(()),
                Some(Entry::File(_)) | None => Err(io::ErrorKind::NotFound.into()),
            },
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Removes the names inside directories that no longer exist.
    fn drop_orphans(&mut self) {
        for names in [&mut self.visible, &mut self.durable] {
            let before = names.clone();
            names.retain(|path, _| {
                path.ancestors().skip(1).all(|ancestor| {
                    is_root(ancestor) || before.get(ancestor) == Some(&Entry::Directory)
                })
            });
        }
    }
}

fn is_root(path: &Path) -> bool {
    path == Path::new("") || path == Path::new("/")
}

/// Makes `to` agree with `from` about `path`. If `from` lacks the name, it is removed from `to`.
fn mirror_name(path: &Path, from: &BTreeMap<PathBuf, Entry>, to: &mut BTreeMap<PathBuf, Entry>) {
    match from.get(path) {
        Some(entry) => to.insert(path.to_path_buf(), *entry),
        None => to.remove(path),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::fault::CrashLoss;

    #[test]
    fn a_name_is_lost_until_its_directory_was_synced() {
        let mut names = Namespace::default();
        names.create_directory(Path::new("d")).unwrap();
        names.sync_directory(Path::new(""));
        names.create_file(Path::new("d/kept"), FileId(1)).unwrap();
        names.sync_directory(Path::new("d"));
        names.create_file(Path::new("d/lost"), FileId(2)).unwrap();
        names.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert_eq!(names.list(Path::new("d")).unwrap(), vec!["kept"]);
    }

    #[test]
    fn a_removal_that_was_not_synced_may_be_undone() {
        let mut names = Namespace::default();
        names.create_file(Path::new("f"), FileId(1)).unwrap();
        names.sync_directory(Path::new(""));
        names.remove(Path::new("f")).unwrap();
        assert!(names.file(Path::new("f")).is_err());
        names.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert_eq!(names.file(Path::new("f")).unwrap(), FileId(1));
    }

    #[test]
    fn losing_a_directory_loses_its_files() {
        let mut names = Namespace::default();
        names.create_directory(Path::new("d")).unwrap();
        names.create_file(Path::new("d/f"), FileId(1)).unwrap();
        names.sync_directory(Path::new("d"));
        names.crash(&mut CrashLoss::All(CrashOutcome::Lost).outcomes());
        assert!(names.file(Path::new("d/f")).is_err());
        assert_eq!(names.files().count(), 0);
    }
}
