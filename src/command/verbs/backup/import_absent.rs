//! Replaces the module `import` in a binary that is built without the feature `etcd`. Any attempt to read an etcd file
//! fails with an error that names the missing feature.

use super::source::Source;
use crate::terminal::Console;
use margay_engine::codes::{Code, Failure};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Stands in for the summary of an import. The enum has no variants, because `read` always fails.
#[derive(Serialize)]
pub(super) enum Summary {}

impl Summary {
    pub(super) const fn voters(&self) -> usize {
        0
    }

    pub(super) fn outcome(&self) -> String {
        match *self {}
    }
}

/// Returns `path` if it is a file. Unlike `import::file_of` in a build with the feature `etcd`, this function does not
/// look inside an etcd data directory.
pub(super) fn file_of(path: &Path) -> Option<PathBuf> {
    path.is_file().then(|| path.to_owned())
}

pub(super) fn verify(console: &Console, path: &Path) -> Result<(), Failure> {
    read(console, path, None, false).map(drop)
}

pub(super) fn read(
    _: &Console,
    path: &Path,
    _: Option<u64>,
    _: bool,
) -> Result<(Source, Summary), Failure> {
    Err(Failure::new(Code::BackupUnfit)
        .with("file", path.display())
        .with(
            "reason",
            "a backup is a directory, and this binary reads no files of etcd",
        )
        .remedy("use a binary with the feature `etcd`"))
}
