//! Markers are small files in a data directory. A node uses them to remember facts across restarts, such as facts about
//! the founding of its cluster or about its etcd proxy.

use margay_engine::codes::Code;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// A file whose existence or short text records one fact.
#[derive(Clone, Debug)]
pub(crate) struct Marker(PathBuf);

impl Marker {
    pub(crate) fn new(data: &Path, name: &str) -> Self {
        Self(data.join(name))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the text without surrounding white space, or `None` if the file cannot be read.
    pub(crate) fn read(&self) -> Option<String> {
        fs::read_to_string(&self.0)
            .ok()
            .map(|it| it.trim().to_owned())
    }

    /// Returns whether the file is known not to exist. Returns `false` after an I/O error.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.0.try_exists(), Ok(false))
    }

    /// Writes the text durably. A failure is only logged, because a full disk must not prevent the node's replicas from
    /// starting.
    pub(crate) fn write(&self, text: &str) {
        let sync = |path: &Path| File::open(path)?.sync_all();
        let line = format!("{text}\n");
        let written = if self.is_absent() {
            // A new file needs no temporary name. On a full disk, writing it directly may still create an empty file,
            // and the file's existence matters more than its text.
            fs::write(&self.0, line)
        } else {
            // Replace the file atomically, so that a crash or a full disk cannot erase the earlier text.
            let draft = self.0.with_extension("new");
            let drafted = fs::write(&draft, line).and_then(|()| sync(&draft));
            drafted.and_then(|()| fs::rename(&draft, &self.0))
        };
        // Sync the file and its directory.
        if let Err(error) = written.and_then(|()| self.0.ancestors().take(2).try_for_each(sync)) {
            tracing::warn!(code = %Code::DirectoryFailed, %error, "cannot create {}", self.0.display());
        }
    }

    /// Removes the file if it exists. Errors are ignored and the removal is not synced, so callers must tolerate a file
    /// that stays, or reappears after a power cut.
    pub(crate) fn remove(&self) {
        let _ = fs::remove_file(&self.0);
    }
}
