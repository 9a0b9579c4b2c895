//! Reads the write-ahead log of a stopped etcd member, to find the data that its file `db` lacks.
//!
//! etcd acknowledges a write once the write is in its log, and updates `db` up to 100 ms later. Keys of API version 2
//! never reach `db`. An import of `db` alone would lose both.
//!
//! A log file is a sequence of protobuf records. Each record is preceded by eight bytes: seven for its length, and one
//! for the size of its padding.

use prost::Message;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

/// A log entry. A hard state record is decoded with this type too, and then `index` is its commit index.
#[derive(Message)]
struct Entry {
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

/// The fields of an etcd request that distinguish writes from other requests.
#[derive(Message)]
struct Request {
    /// The key's path in a request of API version 2. In version 3, this field holds a range request, which is a read.
    #[prost(bytes = "vec", optional, tag = "3")]
    path: Option<Vec<u8>>,
    /// The request header, which only API version 3 has.
    #[prost(bytes = "vec", optional, tag = "100")]
    header: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1012")]
    login: Option<Vec<u8>>,
}

/// The index up to which an etcd member had applied its log to its file `db`.
#[derive(Clone, Copy, Debug)]
pub struct AppliedIndex {
    pub(super) index: u64,
    /// Whether the index covers all applied entries. Before etcd 3.5, it advances only when a key changes.
    pub(super) is_exact: bool,
}

/// The data in an etcd member's directory that an import of its file `db` alone would lose.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct MemberLog {
    /// The number of writes that etcd may have acknowledged, and that `db` lacks.
    pub missing_writes: usize,
    /// The number of committed writes that `db` may or may not lack. It is 0 unless the member ran etcd 3.4, which does
    /// not record exactly what it has applied.
    ///
    /// If the member stopped cleanly, these writes changed no key, and nothing is lost. A killed member leaves a
    /// temporary log file, and its writes then count as `missing_writes`. So doubtful writes are lost only if the
    /// member was killed and that file was removed.
    pub doubtful_writes: usize,
    /// Whether clients have used API version 2.
    pub has_v2_keys: bool,
}

impl MemberLog {
    /// Reads the log that belongs to `db`, which is the path of a file `member/snap/db`. Returns `None` if there is no
    /// log in `member/wal`.
    ///
    /// # Errors
    /// Fails if a file or directory cannot be read.
    pub fn beside(db: &Path, applied: AppliedIndex) -> io::Result<Option<Self>> {
        let snap = db.canonicalize()?.with_file_name("");
        let wal = snap.with_file_name("wal");
        let files = files_in(&wal, "wal")?;
        if files.is_empty() {
            return Ok(None);
        }
        let (mut log, mut writes, mut commit) = (Self::default(), BTreeSet::new(), 0);
        for path in files {
            let mut file = BufReader::new(File::open(path)?);
            while let Some(record) = next_record(&mut file)? {
                match (record.kind, Entry::decode(&record.data[..])) {
                    (HARD_STATE, Ok(state)) => commit = state.index,
                    (ENTRY, Ok(entry)) => {
                        // An entry with a repeated index comes from a later leader, and replaces the entries from that
                        // index on.
                        writes.split_off(&entry.index);
                        let is_write = log.note_request(&entry.data);
                        writes.extend(
                            (is_write && entry.index > applied.index).then_some(entry.index),
                        );
                    }
                    _ => {}
                }
            }
        }
        // A clean stop deletes the preallocated `.tmp` log file. If it exists, the member was killed, and the recorded
        // commit index may be outdated too.
        match files_in(&wal, "tmp")?.is_empty() {
            false => log.missing_writes = writes.len(),
            true if applied.is_exact => log.missing_writes = writes.range(..=commit).count(),
            true => log.doubtful_writes = writes.range(..=commit).count(),
        }
        if let Some(newest) = files_in(&snap, "snap")?.pop() {
            log.has_v2_keys |=
                String::from_utf8_lossy(&fs::read(newest)?).contains(r#""Path":"/1/"#);
        }
        Ok(Some(log))
    }

    /// Records whether a logged request uses keys of API version 2. Returns whether the request may change `db`.
    fn note_request(&mut self, bytes: &[u8]) -> bool {
        let Request {
            path,
            header,
            login,
        } = Request::decode(bytes).unwrap_or_default();
        self.has_v2_keys |=
            header.is_none() && path.as_ref().is_some_and(|it| it.starts_with(b"/1/"));
        header.is_some() && path.is_none() && login.is_none()
    }
}

/// Returns the files with this extension, sorted by name, which puts the oldest first. A missing folder counts as
/// empty.
fn files_in(folder: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    if !folder.try_exists()? {
        return Ok(Vec::new());
    }
    let mut paths = fs::read_dir(folder)?
        .map(|it| Ok(it?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|it| it.extension().is_some_and(|it| it == extension));
    paths.sort();
    Ok(paths)
}

/// Reads the next record. Returns `None` at the zeros after the last record, or at a record that was torn by a crash.
fn next_record(file: &mut impl Read) -> io::Result<Option<Record>> {
    let mut take = |count: u64| {
        let mut bytes = Vec::new();
        file.by_ref()
            .take(count)
            .read_to_end(&mut bytes)
            .map(|_| bytes)
    };
    let head = take(8)?.try_into().map_or(0, u64::from_le_bytes);
    let bytes = take(head & (u64::MAX >> 8))?;
    take((head >> 56) & 7)?;
    Ok(Record::decode(&bytes[..])
        .ok()
        .filter(|_| !bytes.is_empty()))
}
