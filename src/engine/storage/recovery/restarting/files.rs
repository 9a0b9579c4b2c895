//! Opens, writes and syncs the files of a log during recovery, before the `Log` exists.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::block::Slice;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::ManifestFiles;
use margay_types::mutant::{self, Mutant};
use std::io;
use std::path::PathBuf;

/// The manifest of a log, and access to the segments (the log's data files) that it lists.
pub(crate) struct LogFiles<D: Disk> {
    pub(crate) disk: D,
    pub(crate) directory: PathBuf,
    /// The files in which the manifest is stored.
    pub(crate) manifest_files: ManifestFiles<D>,
    pub(crate) manifest: LogManifest,
}

impl<D: Disk> LogFiles<D> {
    /// Opens a segment that the manifest lists.
    pub(crate) async fn open(&self, number: u32) -> Result<D::File, StorageError> {
        let path = segment_path(&self.directory, number);
        let opened = self.disk.open(&path, OpenMode::Existing).await;
        opened.map_err(|error| StorageError::io("open", &path, error))
    }

    /// Makes the contents of a segment durable.
    pub(crate) async fn sync(&self, number: u32) -> Result<(), StorageError> {
        let file = self.open(number).await?;
        let synced = self.disk.sync(&file).await;
        let path = segment_path(&self.directory, number);
        synced.map_err(|error| StorageError::io("sync", &path, error))
    }

    /// Writes `bytes` into segment `number`, and makes them durable. The length must be a multiple of
    /// `WRITE_UNIT_BYTES`.
    ///
    /// Tests can switch on the deliberate bug `Mutant::RestartUnsynced` to skip the sync.
    pub(crate) async fn write(
        &self,
        number: u32,
        offset: u64,
        bytes: Slice,
    ) -> Result<(), StorageError> {
        assert!(
            bytes.len().is_multiple_of(WRITE_UNIT_BYTES),
            "a direct write of whole units"
        );
        let path = segment_path(&self.directory, number);
        let file = self.open(number).await?;
        let length = bytes.len();
        let written = self.disk.write(&file, offset, bytes).await;
        let written = written.map_err(|error| StorageError::io("write", &path, error))?;
        if written != length {
            return Err(StorageError::io(
                "write",
                &path,
                io::ErrorKind::WriteZero.into(),
            ));
        }
        if mutant::is(Mutant::RestartUnsynced) {
            return Ok(());
        }
        let synced = self.disk.sync(&file).await;
        synced.map_err(|error| StorageError::io("sync", &path, error))
    }
}
