//! Reads and writes manifests, the small files that are needed to find everything else in a data directory. A node has
//! a manifest, and so does each of its logs. The table of the cluster's nodes is stored as a third kind of manifest.
//!
//! A manifest must survive a crash during an update, so it is stored in two files, its *copies*. An update writes and
//! syncs one copy, and then writes and syncs the other. Nothing may depend on the update until both are synced.
//!
//! A log updates its manifest to free space, which must work on a full disk. So the copies are overwritten in place,
//! and those of a node or a log are created at their maximum size.
//!
//! Each copy has a header of 32 bytes, followed by the body:
//!
//! ```text
//!  0             8        12       14       16               24       28      32
//!  ┌─────────────┬────────┬────────┬────────┬────────────────┬────────┬───────┬──────┬──────┐
//!  │ magic       │checksum│ format │ kind   │ counter        │ length │ zero  │ body │ any  │
//!  │ "MARGAYMF"  │ u32    │ u16    │ u16    │ u64            │ u32    │ u32   │      │      │
//!  └─────────────┴────────┴────────┴────────┴────────────────┴────────┴───────┴──────┴──────┘
//! ```
//!
//! A copy is *intact* if its checksum is correct. The checksum covers the bytes from `format` to the end of the body,
//! and the bytes after the body are ignored. The *current* copy is the intact copy with the greater counter.
//!
//! `format` is a version number. The header has the same layout in every format, so an older version of Margay
//! recognises a newer file, and refuses it with a clear error.
//!
//! The format of a node's manifest also protects the logs. It is raised just before the first log record of a new kind
//! is written. Until then, an older version can still open the directory.

use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::device::retried_read::{is_shortage, read_with_retries};
use crate::storage::error::StorageError;
pub use crate::storage::format::manifest_header::{MANIFEST_HEADER_BYTES, ManifestError};
use std::io;
use std::path::{Path, PathBuf};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// File names of the two copies in the directory of a node or of a log.
pub const FILE_NAMES: [&str; 2] = ["manifest.a", "manifest.b"];

/// File names of the two copies of the table of the cluster's nodes, in the directory of a node.
pub const NODES_FILE_NAMES: [&str; 2] = ["nodes.a", "nodes.b"];
/// The greatest size of a copy of the table of nodes.
const NODES_FILE_BYTES_MAX: usize = 2 << 20;

/// The format in which new manifests are written.
const FORMAT_FIRST: u16 = 1;
const MAGIC: [u8; 8] = *b"MARGAYMF";
/// The offset of the first byte that the checksum covers.
const CHECKED_FROM: usize = 12;
const _: () = assert!(size_of::<HeaderLayout>() == MANIFEST_HEADER_BYTES);

/// Which kind of manifest a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum ManifestKind {
    /// The manifest of a node; see [`super::node_manifest`].
    Node = 1,
    /// The manifest of a log; see [`super::log_manifest`].
    Log = 2,
    /// The table of the cluster's nodes. Its body is encoded outside this module, and its files grow with the body.
    Nodes = 3,
}

impl ManifestKind {
    /// Returns the maximum size in bytes of a file of this kind. The size is aligned for direct I/O. The files of a
    /// node's or a log's manifest are created with this size.
    #[must_use]
    pub const fn file_bytes(self) -> usize {
        match self {
            Self::Node => crate::storage::format::node_manifest::FILE_BYTES,
            Self::Log => crate::storage::format::log_manifest::FILE_BYTES,
            Self::Nodes => NODES_FILE_BYTES_MAX,
        }
    }

    /// Returns the newest format of this kind that this version of Margay can read. For the format in which a
    /// particular manifest is written, see `ManifestFiles::format`.
    #[must_use]
    pub const fn format(self) -> u16 {
        match self {
            Self::Node => crate::storage::format::node_manifest::FORMAT,
            Self::Log => crate::storage::format::log_manifest::FORMAT,
            Self::Nodes => FORMAT_FIRST,
        }
    }
}

/// The on-disk layout of a manifest's header, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeaderLayout {
    magic: [u8; 8],
    checksum: U32,
    format: U16,
    kind: U16,
    counter: U64,
    length: U32,
    zero: U32,
}

/// The content of one of a manifest's two files. The body has not been parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestCopy {
    /// The number of times that the manifest had been written, including the write of this copy.
    pub counter: u64,
    /// The encoded body, whose layout depends on the `ManifestKind`.
    pub body: Vec<u8>,
}

impl ManifestCopy {
    /// Encodes the whole file, in format 1.
    ///
    /// # Panics
    /// Panics if the body does not fit into the file.
    #[must_use]
    pub fn encode(&self, kind: ManifestKind) -> Vec<u8> {
        self.encode_as(kind, FORMAT_FIRST)
    }

    /// Like `encode`, in the given format.
    #[must_use]
    pub fn encode_as(&self, kind: ManifestKind, format: u16) -> Vec<u8> {
        let total_bytes = MANIFEST_HEADER_BYTES + self.body.len();
        assert!(
            total_bytes <= kind.file_bytes(),
            "a manifest of {total_bytes} bytes does not fit its file"
        );
        let layout = HeaderLayout {
            magic: MAGIC,
            checksum: U32::ZERO,
            format: U16::new(format),
            kind: U16::new(kind as u16),
            counter: U64::new(self.counter),
            length: U32::new(u32::try_from(self.body.len()).expect("smaller than its file")),
            zero: U32::ZERO,
        };
        let mut bytes = layout.as_bytes().to_vec();
        bytes.extend_from_slice(&self.body);
        let file_bytes = match kind {
            ManifestKind::Node | ManifestKind::Log => kind.file_bytes(),
            ManifestKind::Nodes => total_bytes.next_multiple_of(crate::limits::WRITE_UNIT_BYTES),
        };
        bytes.resize(file_bytes, 0);
        let checksum = crc32c::crc32c(&bytes[CHECKED_FROM..total_bytes]);
        bytes[8..CHECKED_FROM].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Returns the format that the bytes of a manifest's file state. `parse` must have accepted them.
    #[must_use]
    pub fn format_of(bytes: &[u8]) -> Option<u16> {
        let (layout, _) = HeaderLayout::ref_from_prefix(bytes).ok()?;
        Some(layout.format.get())
    }

    /// Parses the bytes of a manifest's file, and verifies the checksum.
    ///
    /// # Errors
    /// Fails if the copy is damaged, has a newer format, or is not of the given `kind`. The error is `NotAManifest` if
    /// the bytes are not recognisable as a manifest: the magic is wrong, or the header or the body is cut short.
    pub fn parse(kind: ManifestKind, bytes: &[u8]) -> Result<Self, ManifestError> {
        let (layout, rest) =
            HeaderLayout::ref_from_prefix(bytes).map_err(|_| ManifestError::NotAManifest)?;
        if layout.magic != MAGIC {
            return Err(ManifestError::NotAManifest);
        }
        let length =
            usize::try_from(layout.length.get()).map_err(|_| ManifestError::NotAManifest)?;
        let body = rest.get(..length).ok_or(ManifestError::NotAManifest)?;
        let checked_header = bytes
            .get(CHECKED_FROM..MANIFEST_HEADER_BYTES)
            .ok_or(ManifestError::NotAManifest)?;
        let computed = crc32c::crc32c_append(crc32c::crc32c(checked_header), body);
        let stored = layout.checksum.get();
        if stored != computed {
            return Err(ManifestError::Checksum { stored, computed });
        }
        if layout.format.get() > kind.format() {
            let found = layout.format.get();
            return Err(ManifestError::Newer {
                found,
                known: kind.format(),
            });
        }
        if layout.kind.get() != kind as u16 {
            return Err(ManifestError::InvalidBody);
        }
        Ok(Self {
            counter: layout.counter.get(),
            body: body.to_vec(),
        })
    }
}

/// The result of choosing the current copy among a manifest's two copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChosenCopy {
    /// The intact copy. If both are intact, the copy with the greater counter.
    pub copy: ManifestCopy,
    /// Whether both copies are intact and equal. If not, write `copy` to both files before anything depends on it.
    pub copies_agree: bool,
}

/// The result of reading one of a manifest's two files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundCopy {
    /// Path of the file.
    pub path: PathBuf,
    /// The format of the copy. `None` if the copy is missing, damaged, or of another kind.
    pub format: Option<u16>,
    /// The copy, or why it cannot be used. `NotAManifest` means that the file is missing, cannot be read, or is not
    /// recognisable as a manifest.
    pub copy: Result<ManifestCopy, ManifestError>,
}

/// Reads both copies of the manifest in `directory`, without changing them.
///
/// # Errors
/// Fails if a file exists but cannot be opened. Such a failure does not mean that the copy is damaged.
pub async fn read_copies<D: Disk>(
    disk: &D,
    directory: &Path,
    kind: ManifestKind,
) -> Result<[FoundCopy; 2], StorageError> {
    let [first, second] = paths(directory, kind);
    Ok([
        read_copy(disk, first, kind).await?,
        read_copy(disk, second, kind).await?,
    ])
}

async fn read_copy<D: Disk>(
    disk: &D,
    path: PathBuf,
    kind: ManifestKind,
) -> Result<FoundCopy, StorageError> {
    let bytes = read_file(disk, &path, kind.file_bytes()).await?;
    let copy = bytes
        .as_ref()
        .ok_or(ManifestError::NotAManifest)
        .and_then(|bytes| ManifestCopy::parse(kind, bytes));
    let format = match (&copy, &bytes) {
        (Ok(_), Some(bytes)) => ManifestCopy::format_of(bytes),
        (Err(ManifestError::Newer { found, .. }), _) => Some(*found),
        (Ok(_), None) | (Err(_), _) => None,
    };
    Ok(FoundCopy { path, format, copy })
}

/// Returns up to `bytes_max` bytes from the start of a file, or `None` if the file does not exist or the read fails.
/// Fails if the file exists but cannot be opened, or if the read lacks memory.
pub(super) async fn read_file<D: Disk>(
    disk: &D,
    path: &Path,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, StorageError> {
    let file = match disk.open(path, OpenMode::Existing).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("open", path, error)),
    };
    let buffer = Block::for_reading(bytes_max);
    let (result, buffer) = read_with_retries(disk, &file, 0, buffer).await;
    match result {
        Ok(bytes) => Ok(buffer.bytes().get(..bytes).map(<[u8]>::to_vec)),
        Err(error) if is_shortage(&error) => Err(StorageError::io("read", path, error)),
        Err(_) => Ok(None),
    }
}

/// Returns the paths of the two copies in `directory`.
pub(super) fn paths(directory: &Path, kind: ManifestKind) -> [PathBuf; 2] {
    let names = match kind {
        ManifestKind::Node | ManifestKind::Log => FILE_NAMES,
        ManifestKind::Nodes => NODES_FILE_NAMES,
    };
    names.map(|name| directory.join(name))
}

/// Chooses the current copy of a manifest, which is the intact copy with the greater counter.
///
/// # Errors
/// Returns `Newer` if either copy has a newer format. If both copies are unusable for other reasons, returns the error
/// of `first`.
pub fn choose_current(
    first: Result<ManifestCopy, ManifestError>,
    second: Result<ManifestCopy, ManifestError>,
) -> Result<ChosenCopy, ManifestError> {
    if let (Err(newer @ ManifestError::Newer { .. }), _)
    | (_, Err(newer @ ManifestError::Newer { .. })) = (&first, &second)
    {
        return Err(*newer);
    }
    match (first, second) {
        (Ok(first), Ok(second)) => {
            let copies_agree = first == second;
            let copy = if second.counter > first.counter {
                second
            } else {
                first
            };
            Ok(ChosenCopy { copy, copies_agree })
        }
        (Ok(copy), Err(_)) | (Err(_), Ok(copy)) => Ok(ChosenCopy {
            copy,
            copies_agree: false,
        }),
        (Err(error), Err(_)) => Err(error),
    }
}

/// A handle for updating the two files of a manifest in a crash-safe order.
#[derive(Clone, Debug)]
pub struct ManifestFiles<D: Disk> {
    disk: D,
    directory: PathBuf,
    kind: ManifestKind,
    format: u16,
    counter: u64,
    /// Whether this handle has already written both files at their full size, so that an update can skip the padding
    /// after the body. Set only for a log's manifest.
    has_full_size: bool,
}

impl<D: Disk> ManifestFiles<D> {
    /// Creates both files of a new manifest with the given body, and makes them durable.
    ///
    /// An interrupted creation may have left blank files, which are reused. A file counts as blank if it cannot be read
    /// or is not recognisable as a manifest, so a badly damaged manifest is overwritten too.
    ///
    /// # Errors
    /// Fails if an existing file is not blank, or the disk fails or is full.
    pub async fn create(
        disk: D,
        directory: &Path,
        kind: ManifestKind,
        body: Vec<u8>,
    ) -> Result<Self, StorageError> {
        let mut files = Self {
            disk,
            directory: directory.to_owned(),
            kind,
            format: FORMAT_FIRST,
            counter: 0,
            has_full_size: false,
        };
        for path in paths(directory, kind) {
            let opened = files.disk.open(&path, OpenMode::New).await;
            let found = read_copy(&files.disk, path, kind).await?;
            let is_blank = found.copy == Err(ManifestError::NotAManifest);
            match opened {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !is_blank => {
                    return Err(StorageError::io("create", &found.path, error));
                }
                Ok(_) | Err(_) => {}
            }
        }
        files.replace(body).await?;
        files.sync_directory().await?;
        Ok(files)
    }

    /// Opens an existing manifest, and returns the handle and the body of the current copy. If the copies differ, first
    /// writes the current copy to both files.
    ///
    /// # Errors
    /// Fails if neither copy is usable, a copy has a newer format, or the disk fails.
    pub async fn open(
        disk: D,
        directory: &Path,
        kind: ManifestKind,
    ) -> Result<(Self, Vec<u8>), StorageError> {
        let [first, second] = read_copies(&disk, directory, kind).await?;
        let mut files = Self {
            disk,
            directory: directory.to_owned(),
            kind,
            format: first.format.max(second.format).unwrap_or(FORMAT_FIRST),
            counter: 0,
            has_full_size: false,
        };
        let first_copy = first.copy.clone();
        let chosen =
            choose_current(first.copy, second.copy).map_err(|cause| StorageError::Manifest {
                directory: directory.to_owned(),
                cause,
            })?;
        files.counter = chosen.copy.counter;
        if !chosen.copies_agree {
            files.create_missing_files().await?;
            // Overwrite the damaged or outdated copy first. A crash during that write then leaves the current copy
            // intact.
            let mut paths = paths(directory, kind);
            if first_copy == Ok(chosen.copy.clone()) {
                paths.reverse();
            }
            files.write_copies(&paths, chosen.copy.body.clone()).await?;
            files.sync_directory().await?;
        }
        Ok((files, chosen.copy.body))
    }

    /// Reads a manifest that need not exist, without changing any file. Returns a handle and the current copy. The copy
    /// is `None` if neither file is usable. The handle writes later updates in format 1, regardless of the format on
    /// disk.
    ///
    /// # Errors
    /// Fails if a copy has a newer format, or a file exists but cannot be opened.
    pub async fn open_optional(
        disk: D,
        directory: &Path,
        kind: ManifestKind,
    ) -> Result<(Self, Option<ChosenCopy>), StorageError> {
        let [first, second] = read_copies(&disk, directory, kind).await?;
        let directory = directory.to_owned();
        let chosen = match choose_current(first.copy, second.copy) {
            Err(cause @ ManifestError::Newer { .. }) => {
                return Err(StorageError::Manifest { directory, cause });
            }
            chosen => chosen.ok(),
        };
        let files = Self {
            disk,
            directory,
            kind,
            format: FORMAT_FIRST,
            counter: chosen.as_ref().map_or(0, |chosen| chosen.copy.counter),
            has_full_size: false,
        };
        Ok((files, chosen))
    }

    /// Replaces the body in both copies. Unlike [`Self::replace`], this also works if the files are missing or torn, so
    /// the call may be repeated after a failure.
    ///
    /// # Errors
    /// Fails if the disk fails or is full. The manifest then has either the old body or the new one.
    pub async fn repair_and_replace(&mut self, body: Vec<u8>) -> Result<(), StorageError> {
        self.has_full_size = false;
        self.create_missing_files().await?;
        let mut copies = read_copies(&self.disk, &self.directory, self.kind).await?;
        // Overwrite the newest intact copy last, because it may be the only intact copy.
        copies.sort_by_key(|found| found.copy.as_ref().ok().map(|copy| copy.counter));
        self.write_copies(&copies.map(|found| found.path), body)
            .await?;
        self.sync_directory().await
    }

    /// Creates an empty file for each missing copy. An interrupted `create` can leave a copy missing.
    async fn create_missing_files(&self) -> Result<(), StorageError> {
        for path in paths(&self.directory, self.kind) {
            match self.disk.open(&path, OpenMode::New).await {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(StorageError::io("create", &path, error));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    async fn sync_directory(&self) -> Result<(), StorageError> {
        let synced = self.disk.sync_directory(&self.directory).await;
        synced.map_err(|error| StorageError::io("sync", &self.directory, error))
    }

    /// Replaces the body in both copies. The first copy is durable before the second is touched. If a file may be
    /// missing or damaged, use `repair_and_replace` instead.
    ///
    /// # Errors
    /// Fails if the disk fails. The change may or may not be durable then, so the caller must not rely on either
    /// outcome.
    pub async fn replace(&mut self, body: Vec<u8>) -> Result<(), StorageError> {
        let paths = paths(&self.directory, self.kind);
        self.write_copies(&paths, body).await
    }

    /// Increments the counter, and durably writes `body` to each of `paths`, in the given order.
    async fn write_copies(&mut self, paths: &[PathBuf], body: Vec<u8>) -> Result<(), StorageError> {
        self.counter += 1;
        let used_bytes = MANIFEST_HEADER_BYTES + body.len();
        let mut bytes = ManifestCopy {
            counter: self.counter,
            body,
        }
        .encode_as(self.kind, self.format);
        if self.has_full_size {
            bytes.truncate(used_bytes.next_multiple_of(crate::limits::WRITE_UNIT_BYTES));
        }
        for path in paths {
            write_file(&self.disk, path, &bytes)
                .await
                .map_err(|error| StorageError::io("write", path, error))?;
        }
        self.has_full_size = self.kind == ManifestKind::Log;
        Ok(())
    }

    /// Returns the format in which the manifest is written.
    #[must_use]
    pub fn format(&self) -> u16 {
        self.format
    }

    /// Raises the format in which the next updates are written, if `format` is newer than the current format. After
    /// such an update, versions of Margay that do not know the format refuse the directory. Panics if this version does
    /// not know `format`.
    pub fn raise_format(&mut self, format: u16) {
        assert!(format <= self.kind.format(), "format {format} is unknown");
        self.format = self.format.max(format);
    }

    /// Returns the counter of the manifest, which rises with each update.
    #[must_use]
    pub fn counter(&self) -> u64 {
        self.counter
    }
}

/// Overwrites a file from its start, durably.
pub(super) async fn write_file<D: Disk>(disk: &D, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Existing).await?;
    if disk
        .write(&file, 0, Block::copy_of(bytes).as_slice())
        .await?
        != bytes.len()
    {
        return Err(io::ErrorKind::WriteZero.into());
    }
    disk.sync(&file).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    fn copy(counter: u64) -> ManifestCopy {
        ManifestCopy {
            counter,
            body: vec![7; 3],
        }
    }

    #[test]
    fn the_encoding_matches_the_golden_bytes() {
        let bytes = copy(5).encode(ManifestKind::Node);
        let golden = [
            1, 0, 1, 0, 5, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 7, 7, 7,
        ];
        assert_eq!(bytes.len(), ManifestKind::Node.file_bytes());
        assert_eq!(bytes[..8], *b"MARGAYMF");
        assert_eq!(bytes[12..35], golden);
        assert_eq!(bytes[8..12], crc32c::crc32c(&golden).to_le_bytes());
    }

    #[test]
    fn an_unknown_format_is_reported_as_newer() {
        let kind = ManifestKind::Node;
        let raised = copy(5).encode_as(kind, kind.format());
        assert_eq!(ManifestCopy::parse(kind, &raised), Ok(copy(5)));
        let newer = copy(5).encode_as(kind, kind.format() + 1);
        assert_matches!(
            ManifestCopy::parse(kind, &newer),
            Err(ManifestError::Newer { .. })
        );
    }

    #[test]
    fn the_intact_copy_with_the_greater_counter_wins() {
        let chosen = choose_current(Ok(copy(4)), Ok(copy(5))).unwrap();
        assert_eq!((chosen.copy.counter, chosen.copies_agree), (5, false));
        let chosen = choose_current(Ok(copy(4)), Err(ManifestError::NotAManifest)).unwrap();
        assert_eq!((chosen.copy.counter, chosen.copies_agree), (4, false));
        assert!(
            choose_current(Ok(copy(4)), Ok(copy(4)))
                .unwrap()
                .copies_agree
        );
        assert_eq!(
            choose_current(
                Err(ManifestError::NotAManifest),
                Err(ManifestError::InvalidBody)
            ),
            Err(ManifestError::NotAManifest)
        );
    }

    #[test]
    fn a_newer_copy_is_refused_even_beside_a_good_old_one() {
        let newer = ManifestError::Newer { found: 9, known: 1 };
        assert_eq!(choose_current(Ok(copy(4)), Err(newer)), Err(newer));
    }

    #[test]
    fn damage_and_other_kinds_are_refused() {
        let mut bytes = copy(5).encode(ManifestKind::Log);
        assert_eq!(ManifestCopy::parse(ManifestKind::Log, &bytes), Ok(copy(5)));
        assert_eq!(
            ManifestCopy::parse(ManifestKind::Node, &bytes),
            Err(ManifestError::InvalidBody)
        );
        bytes[33] ^= 1;
        assert_matches!(
            ManifestCopy::parse(ManifestKind::Log, &bytes),
            Err(ManifestError::Checksum { .. })
        );
        assert_eq!(
            ManifestCopy::parse(ManifestKind::Log, &[0; 4096]),
            Err(ManifestError::NotAManifest)
        );
    }
}
