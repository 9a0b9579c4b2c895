//! Writes and reads the zstd-compressed files of a backup. Files are streamed in pieces, so that memory use does not
//! depend on their size.

use super::manifest::{SavedFile, damaged, format_hash, unreadable};
use super::pacer::Pacer;
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::{CHECKPOINT_CHUNK_BYTES, RECORD_BYTES_MAX};
use margay_engine::storage::record::{self, RECORD_HEADER_BYTES, RecordView};
use margay_machine::{Sink, Stream};
use rustix::fs::{Advice, fadvise};
use std::cell::Cell;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;
use zstd::{Decoder, Encoder};

/// The zstd level of a backup's files. With the default level, compression takes more processor time than anything
/// else in a backup, and each of the files that are written at once needs several times the memory.
const COMPRESSION_LEVEL: i32 = 1;

/// Returns the error for a failure to write `path`, which is a new backup or one of its files.
pub(super) fn write_failure(path: &Path, reason: impl Display) -> Failure {
    Failure::new(Code::BackupNotWritten)
        .with("path", path.display())
        .with("reason", reason)
        .remedy("name a new directory with --to, on a disk that has room and can be written")
}

/// Creates or truncates a file of a backup. Only its owner gets access, so that it stays private even if it is copied
/// out of its directory.
pub(super) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
}

/// A file writer that counts and hashes the bytes that it writes.
struct HashingWriter {
    file: File,
    hash: Box<Xxh3>,
    bytes: u64,
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hash.update(&bytes[..count]);
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Compresses data into one file of a backup.
pub(super) struct Writer {
    path: PathBuf,
    encoder: BufWriter<Encoder<'static, HashingWriter>>,
    /// The number of bytes written so far, before compression.
    plain_bytes: u64,
    /// The first write error. It is stored because `Sink::put`, through which a state machine encodes its state, cannot
    /// return an error.
    first_error: Option<io::Error>,
}

impl Writer {
    /// Creates the file, or truncates it if an earlier attempt has left it behind.
    pub(super) fn create(path: PathBuf) -> Result<Self, Failure> {
        let encoder = create_private(&path).and_then(|file| {
            let hashing_writer = HashingWriter {
                file,
                hash: Box::default(),
                bytes: 0,
            };
            let mut encoder = Encoder::new(hashing_writer, COMPRESSION_LEVEL)?;
            encoder.include_checksum(true)?;
            Ok(BufWriter::new(encoder))
        });
        let encoder = encoder.map_err(|error| write_failure(&path, error))?;
        Ok(Self {
            path,
            encoder,
            plain_bytes: 0,
            first_error: None,
        })
    }

    /// Appends `bytes`. Fails if this write or an earlier one has failed.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.put(bytes);
        self.first_error
            .as_ref()
            .map_or(Ok(()), |error| Err(write_failure(&self.path, error)))
    }

    /// Completes and fsyncs the file. Returns its description for the manifest.
    pub(super) fn finish(mut self) -> Result<SavedFile, Failure> {
        self.write(&[])?;
        let encoder = self
            .encoder
            .into_inner()
            .map_err(io::IntoInnerError::into_error);
        let hashing_writer = encoder
            .and_then(Encoder::finish)
            .and_then(|it| it.file.sync_all().map(|()| it));
        let hashing_writer = hashing_writer.map_err(|error| write_failure(&self.path, error))?;
        // Evict the file from the page cache, so that the verification that follows reads the disk. If the kernel
        // ignores the advice, the verification reads the cache.
        let _ = fadvise(&hashing_writer.file, 0, None, Advice::DontNeed);
        Ok(SavedFile {
            name: self
                .path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
            bytes: hashing_writer.bytes,
            plain_bytes: self.plain_bytes,
            hash: format_hash(hashing_writer.hash.digest128()),
        })
    }
}

impl Sink for Writer {
    fn put(&mut self, bytes: &[u8]) {
        if self.first_error.is_none() {
            self.plain_bytes += bytes.len() as u64;
            self.first_error = self.encoder.write_all(bytes).err();
        }
    }
}

/// Fails unless the file in `directory` still has the size and the hash that the manifest entry `saved` records. Calls
/// `pacer` after each piece, so that a signal can interrupt the check.
pub(super) fn require_unchanged(
    directory: &Path,
    saved: &SavedFile,
    pacer: &mut Pacer<'_>,
) -> Result<(), Failure> {
    let path = directory.join(&saved.name);
    let read_failure = |error| unreadable(&path, error);
    let file = File::open(&path).map_err(read_failure)?;
    let (found, written) = (file.metadata().map_err(read_failure)?.len(), saved.bytes);
    if found != written {
        let how = if found < written {
            "cut short"
        } else {
            "too long"
        };
        return Err(damaged(
            &path,
            format!("it is {how}: it has {found} bytes, and {written} were written"),
        ));
    }
    let (mut file, mut hash) = (
        BufReader::with_capacity(CHECKPOINT_CHUNK_BYTES, file),
        Xxh3::new(),
    );
    while let piece @ [_, ..] = file.fill_buf().map_err(read_failure)? {
        hash.update(piece);
        let count = piece.len();
        file.consume(count);
        pacer.add_progress(0)?;
    }
    match format_hash(hash.digest128()) == saved.hash {
        true => Ok(()),
        false => Err(damaged(&path, "it has other bytes than were written")),
    }
}

/// Opens a compressed file for reading its decompressed content.
fn open(path: &Path) -> Result<Decoder<'static, BufReader<File>>, Failure> {
    File::open(path)
        .and_then(Decoder::new)
        .map_err(|error| unreadable(path, error))
}

/// A shared cell for the size and the hash of a file's decompressed content. It is set only once the file has been read
/// to its end without an error.
type ContentDigest = Rc<Cell<Option<(u64, u128)>>>;

/// Opens a file as a stream of its decompressed content. A read error ends the stream early, and leaves the returned
/// digest unset.
pub(super) fn stream(path: &Path) -> Result<(Stream, ContentDigest), Failure> {
    let (mut decoder, digest) = (open(path)?, Rc::new(Cell::new(None)));
    let (shared_digest, mut bytes, mut hash) = (Rc::clone(&digest), 0, Xxh3::new());
    let pieces = std::iter::from_fn(move || {
        let mut piece = Vec::with_capacity(CHECKPOINT_CHUNK_BYTES);
        let mut limited = decoder.by_ref().take(CHECKPOINT_CHUNK_BYTES as u64);
        let count = limited.read_to_end(&mut piece).ok()?;
        bytes += count as u64;
        hash.update(&piece);
        shared_digest.set((count == 0).then(|| (bytes, hash.digest128())));
        (count > 0).then_some(piece)
    });
    Ok((Stream::new(pieces.fuse()), digest))
}

/// Reads log records, one at a time, from a compressed file.
pub(super) struct RecordReader {
    path: PathBuf,
    decoder: BufReader<Decoder<'static, BufReader<File>>>,
    record: Vec<u8>,
}

impl RecordReader {
    pub(super) fn open(path: PathBuf) -> Result<Self, Failure> {
        let decoder = BufReader::new(open(&path)?);
        Ok(Self {
            path,
            decoder,
            record: Vec::new(),
        })
    }

    /// Reads and validates the next record. Returns `None` at the end of the file.
    pub(super) fn read(&mut self) -> Result<Option<RecordView<'_>>, Failure> {
        let read_failure = |error| unreadable(&self.path, error);
        if self.decoder.fill_buf().map_err(read_failure)?.is_empty() {
            return Ok(None);
        }
        let mut header = [0; RECORD_HEADER_BYTES];
        self.decoder.read_exact(&mut header).map_err(read_failure)?;
        self.record.clear();
        self.record.extend_from_slice(&header);
        self.record
            .resize(record::claimed_bytes(&header).min(RECORD_BYTES_MAX), 0);
        self.decoder
            .read_exact(&mut self.record[RECORD_HEADER_BYTES..])
            .map_err(read_failure)?;
        RecordView::parse(&self.record)
            .map(Some)
            .map_err(|error| damaged(&self.path, error))
    }
}
