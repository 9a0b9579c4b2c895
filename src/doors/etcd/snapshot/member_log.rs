//! What the directory of a member holds beside its `db`. etcd answers a write when its log has it, and the `db` gets it
//! up to 100 ms later. Keys of API version 2 never get there.
//!
//! A file of the log is a row of records. Each has eight bytes before it: seven of length, and the size of its padding.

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

/// A hard state has its commit index in the same field.
#[derive(Message)]
struct Entry {
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

/// The fields that tell a write from the other requests.
#[derive(Message)]
struct Request {
    /// The path in version 2, and a read in version 3.
    #[prost(bytes = "vec", optional, tag = "3")]
    path: Option<Vec<u8>>,
    /// Only in version 3.
    #[prost(bytes = "vec", optional, tag = "100")]
    header: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1012")]
    login: Option<Vec<u8>>,
}

/// How far a `db` has followed its log.
#[derive(Clone, Copy, Debug)]
pub struct AppliedIndex {
    pub(super) index: u64,
    /// Before etcd 3.5, the index moves only when a key changes.
    pub(super) is_exact: bool,
}

/// What an import of the `db` alone would lose.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct MemberLog {
    /// Writes that may have been answered, and that the `db` lacks.
    pub missing_writes: usize,
    /// Writes of etcd 3.4 that have changed no key, unless the member was killed and its sign of that is gone.
    pub doubtful_writes: usize,
    /// Whether clients have used API version 2.
    pub has_v2_keys: bool,
}

impl MemberLog {
    /// Reads the log that belongs to `member/snap/db`. `None` if it is not in its usual place.
    ///
    /// # Errors
    /// The system does not give its bytes.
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
                        // A later leader overwrites the entries from here on.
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
        // A clean stop deletes the file that was prepared for the log. After a kill, the commit index may be old, too.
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

    /// Returns whether it may change the `db`.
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

/// In the order of their names, which is that of their age. A folder that is missing has none.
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

/// `None` at the zeros behind the last record, or at one that a crash has torn.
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
