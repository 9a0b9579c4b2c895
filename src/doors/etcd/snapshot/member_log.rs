//! Reads the write-ahead log of a stopped etcd member, to find out whether an import of its database file `db` would
//! lose data. Two kinds of data can be missing from `db`:
//!
//! * Recent writes. etcd acknowledges a write once it is in the log, and updates `db` up to 100 ms later.
//! * Keys of etcd's API version 2, which are never stored in `db`. Their paths start with `/1/`.
//!
//! A log file is a sequence of protobuf records. Each record is preceded by eight bytes: seven for its length, and one
//! for the size of its padding.

use margay_client::input::{REPORT_BYTES_MAX, read_file};
use prost::Message;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

/// The kind of a record that holds a Raft log entry.
const ENTRY: i64 = 2;
/// The kind of a record that holds Raft's hard state: the term, the vote and the commit index.
const HARD_STATE: i64 = 3;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

/// A log entry. This type also decodes a hard state record, whose commit index has the same tag as `index`.
#[derive(Message)]
struct Entry {
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

/// The fields of a logged etcd request that distinguish writes from other requests. API versions 2 and 3 use different
/// messages, and this type decodes both.
#[derive(Message)]
struct Request {
    /// In version 2, the path of the key. Version 3 uses the same tag for a range request, so there its presence marks
    /// a read.
    #[prost(bytes = "vec", optional, tag = "3")]
    path: Option<Vec<u8>>,
    /// The request header, which only API version 3 has.
    #[prost(bytes = "vec", optional, tag = "100")]
    header: Option<Vec<u8>>,
    /// Present if the request is a login, which does not count as a write.
    #[prost(bytes = "vec", optional, tag = "1012")]
    login: Option<Vec<u8>>,
}

/// The index up to which an etcd member had applied its log to its file `db`.
#[derive(Clone, Copy, Debug)]
pub struct AppliedIndex {
    pub(super) index: u64,
    /// Whether `index` is the last applied entry. Before etcd 3.5, `db` records only the last entry that changed a key,
    /// so later entries may have been applied too.
    pub(super) is_exact: bool,
}

/// The data in an etcd member's directory that an import of its file `db` alone would lose.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct MemberLog {
    /// The number of writes that etcd may have acknowledged, and that `db` lacks.
    pub missing_writes: usize,
    /// The number of committed writes for which it is unknown whether `db` has them. Such writes exist only before etcd
    /// 3.5, when `db` recorded only the last entry that changed a key.
    ///
    /// They are counted here only if the member seems to have stopped cleanly, because it left no temporary log file.
    /// After a clean stop, these writes changed no key, and nothing is lost. They may be lost if the member was in fact
    /// killed and the temporary file was deleted afterwards.
    pub doubtful_writes: usize,
    /// Whether the member's log or its newest `.snap` file mentions keys of API version 2.
    pub has_v2_keys: bool,
}

impl MemberLog {
    /// Reads the log of the member whose database is at `db`, a path that ends in `member/snap/db`. `applied` is the
    /// index that this database records. Returns `None` if there is no log in `member/wal`.
    ///
    /// # Errors
    /// Fails if a file or directory cannot be read.
    pub fn read_for_db(db: &Path, applied: AppliedIndex) -> io::Result<Option<Self>> {
        let snap = db.canonicalize()?.with_file_name("");
        let wal = snap.with_file_name("wal");
        let files = files_in(&wal, "wal")?;
        if files.is_empty() {
            return Ok(None);
        }
        let (mut log, mut unapplied_writes, mut commit) = (Self::default(), BTreeSet::new(), 0);
        for path in files {
            let mut file = BufReader::new(File::open(path)?);
            while let Some(record) = next_record(&mut file)? {
                match (record.kind, Entry::decode(&record.data[..])) {
                    (HARD_STATE, Ok(state)) => commit = state.index,
                    (ENTRY, Ok(entry)) => {
                        // If this index has occurred before, a later leader has overwritten the log from here on.
                        // Forget the writes that it replaced.
                        unapplied_writes.split_off(&entry.index);
                        let is_write = log.inspect_request(&entry.data);
                        unapplied_writes.extend(
                            (is_write && entry.index > applied.index).then_some(entry.index),
                        );
                    }
                    _ => {}
                }
            }
        }
        // A clean stop deletes the preallocated `.tmp` log file. If that file exists, the member was killed. The
        // recorded commit index may then be outdated, so writes beyond it count as missing too.
        match files_in(&wal, "tmp")?.is_empty() {
            false => log.missing_writes = unapplied_writes.len(),
            true if applied.is_exact => {
                log.missing_writes = unapplied_writes.range(..=commit).count()
            }
            true => log.doubtful_writes = unapplied_writes.range(..=commit).count(),
        }
        if let Some(newest) = files_in(&snap, "snap")?.pop() {
            log.has_v2_keys |= String::from_utf8_lossy(&read_file(newest, REPORT_BYTES_MAX)?)
                .contains(r#""Path":"/1/"#);
        }
        Ok(Some(log))
    }

    /// Returns whether a logged request may change `db`. Also sets `has_v2_keys` if the request uses a key of API
    /// version 2.
    fn inspect_request(&mut self, bytes: &[u8]) -> bool {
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

/// Reads the next record. Returns `None` at the end of the file, at the zeros after the last record, or at a record
/// that cannot be decoded, for example because a crash has torn it. Checksums are not verified.
fn next_record(file: &mut impl Read) -> io::Result<Option<Record>> {
    let mut read_bytes = |count: u64| {
        let mut bytes = Vec::new();
        file.by_ref()
            .take(count.min(REPORT_BYTES_MAX))
            .read_to_end(&mut bytes)
            .map(|_| bytes)
    };
    let length_prefix = read_bytes(8)?.try_into().map_or(0, u64::from_le_bytes);
    let bytes = read_bytes(length_prefix & (u64::MAX >> 8))?;
    read_bytes((length_prefix >> 56) & 7)?;
    Ok(Record::decode(&bytes[..])
        .ok()
        .filter(|_| !bytes.is_empty()))
}
