//! Imports an etcd database file as the source of a restore. The file is either a snapshot, or the `db` file of a
//! stopped etcd member. Its content is converted in memory into the state of one Margay Raft group.

use super::source::{Content, Source};
use crate::terminal::{Console, counted, rough_size};
use margay_doors::etcd::{AppliedIndex, ImportedSnapshot, MemberLog, SnapshotError, SnapshotFile};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::CHECKPOINT_CHUNK_BYTES;
use margay_machine::{Outline, Sink, Stream, era_of};
use serde::Serialize;
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

const V2_KEYS_WARNING: &str =
    "warning: clients of this etcd have used API version 2, whose keys are not imported";

/// A summary of an etcd file, for the JSON and text output.
#[derive(Serialize)]
pub(super) struct Summary {
    file: String,
    revision: u64,
    compacted_revision: u64,
    keys: u64,
    leases: u64,
    users: u64,
    roles: u64,
    auth_enabled: bool,
    /// Whether the file has a checksum. The `db` file of a member has none.
    has_hash: bool,
    /// The size of the imported data, as it counts towards the keyspace's size limit.
    bytes: u64,
    /// The size limit that the keyspace gets if the restore has no `--options`.
    bytes_max: u64,
    #[serde(skip)]
    keeps_revision: bool,
    #[serde(skip)]
    voters: usize,
}

impl Summary {
    /// Returns the number of voting members of the etcd cluster that the file comes from. It is 0 for a snapshot that
    /// Margay's etcd proxy has written.
    pub(super) const fn voters(&self) -> usize {
        self.voters
    }

    /// Describes the file's content in one line for the user.
    fn contents_text(&self) -> String {
        let count =
            |number: u64, noun| counted(usize::try_from(number).unwrap_or(usize::MAX), noun);
        format!(
            "revision {}, {}, {}, {}, {}, authentication {}; {}, and a default limit of {}",
            self.revision,
            count(self.keys, "key"),
            count(self.leases, "lease"),
            count(self.users, "user"),
            count(self.roles, "role"),
            if self.auth_enabled { "on" } else { "off" },
            rough_size(self.bytes),
            rough_size(self.bytes_max),
        )
    }

    /// Describes for the user what a restore has imported, and what that means for clients. A "door" is a server that
    /// accepts clients of another protocol, here etcd's.
    pub(super) fn outcome(&self) -> String {
        let revisions = match self.keeps_revision {
            true => "the revision and the history are kept, so running clients go on",
            false => {
                "the revision is now far higher and the history is compacted, so clients read again"
            }
        };
        format!(
            "from etcd: {}\n{revisions}\nleases begin to run when the first door or client connects",
            self.contents_text()
        )
    }
}

/// Returns the etcd file that `path` refers to: `path` itself if it is a file, or the `db` file inside the data
/// directory of an etcd member. Returns `None` if there is no such file. The content is not checked.
pub(super) fn file_of(path: &Path) -> Option<PathBuf> {
    let inside = ["member", "", "default/member", "default.etcd/member"]
        .map(|it| path.join(it).join("snap/db"));
    // A member's directory is accessible only to the user that runs etcd. If access to a candidate path is denied,
    // return that path anyway. Opening it then reports the missing permission.
    [path.to_owned()].into_iter().chain(inside).find(|it| {
        it.metadata().map_or_else(
            |error| error.kind() == ErrorKind::PermissionDenied,
            |it| it.is_file(),
        )
    })
}

/// Reads the complete file, and prints a summary of its content.
pub(super) fn verify(console: &Console, path: &Path) -> Result<(), Failure> {
    let (_, summary) = import(console, path, true)?;
    console.result(&summary, |it| {
        format!(
            "{} is a whole file of etcd: {}",
            it.file,
            it.contents_text()
        )
    });
    Ok(())
}

/// Converts an etcd file without restoring it, to show what an import would produce. etcd may still be running on the
/// file. In that case its writes can disturb the conversion, but etcd itself is not affected.
///
/// # Errors
/// Fails if the file cannot be imported.
pub(in crate::verbs) fn preview_import(
    console: &Console,
    path: &Path,
) -> Result<ImportedSnapshot, Failure> {
    let path = &file_of(path).unwrap_or_else(|| path.to_owned());
    let read = || {
        let file = SnapshotFile::open(File::open(path)?)?;
        let log = file
            .applied()
            .and_then(|it| MemberLog::read_for_db(path, it).ok()?);
        if log.is_some_and(|it| it.has_v2_keys) {
            console.warn(V2_KEYS_WARNING);
        }
        file.import(true)
    };
    read().map_err(|error: SnapshotError| {
        import_failure(path, &error)
            .remedy("the surest is a file of `etcdctl snapshot save`, not compressed")
    })
}

/// Converts an etcd file into the state for a restore.
///
/// `kept_revision` is the value of `--keep-revision`, with which the user states the last revision of the stopped etcd.
/// If it is given, the import preserves etcd's revision and history, and fails if the file has a different revision.
pub(super) fn read(
    console: &Console,
    path: &Path,
    kept_revision: Option<u64>,
) -> Result<(Source, Summary), Failure> {
    let (imported, summary) = import(console, path, kept_revision.is_some())?;
    if let Some(wanted) = kept_revision.filter(|it| *it != imported.revision) {
        let found = imported.revision;
        let reason = format!("it has revision {found}, and --keep-revision names {wanted}");
        return Err(Failure::new(Code::BackupUnfit)
            .with("file", path.display())
            .with("reason", reason)
            .with("changed", "nothing")
            .remedy("name the last revision of the source, and a file that has it, or clients would miss changes;")
            .remedy("or leave out --keep-revision, so that they read again"));
    }
    let mut sink = MeasuringSink::default();
    imported.state.encode_to(&mut sink);
    let mut outline =
        Outline::read(&mut Stream::of(sink.head)).expect("this binary has written it");
    // Margay calls the high part of a revision its *era*. The era can be above 0 even in an etcd file, because the data
    // may originally have come from Margay.
    outline.era = era_of(imported.revision);
    let content = Content::Frozen(Box::new(imported.state.into()), sink.bytes);
    Ok((
        Source {
            content,
            outline,
            hash: sink.hash.digest128(),
        },
        summary,
    ))
}

/// Checks an etcd file, converts it, and summarises it. Fails if a running etcd has locked the file. `keeps_revision`
/// says whether etcd's revision and history are preserved.
fn import(
    console: &Console,
    path: &Path,
    keeps_revision: bool,
) -> Result<(ImportedSnapshot, Summary), Failure> {
    let file = File::open(path).map_err(|error| import_failure(path, &error.into()))?;
    // etcd locks the file for as long as it runs. On a file system without locks, a running etcd is not detected.
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(Failure::new(Code::BackupUnfit)
            .with("file", path.display())
            .with("reason", "an etcd is using it")
            .remedy("stop that etcd, or take a snapshot: etcdctl snapshot save FILE"));
    }
    let file = SnapshotFile::open(file).map_err(|error| import_failure(path, &error))?;
    if let Some(applied) = file.applied() {
        check_against_wal(console, path, applied)?;
    }
    let it = file
        .import(keeps_revision)
        .map_err(|error| import_failure(path, &error))?;
    if it.was_corrupt {
        console.warn("warning: this etcd had the alarm CORRUPT: its members differ, and this one may be the wrong one");
    }
    let summary = Summary {
        file: path.display().to_string(),
        revision: it.revision,
        compacted_revision: it.compacted,
        keys: it.keys,
        leases: it.leases,
        users: it.users,
        roles: it.roles,
        auth_enabled: it.is_auth_enabled,
        has_hash: it.has_hash,
        bytes: it.bytes,
        bytes_max: it.bytes_max,
        keeps_revision,
        voters: it.voters,
    };
    Ok((it, summary))
}

/// Checks the `db` file of an etcd member against the member's write-ahead log. Fails if the log has writes that the
/// file certainly lacks, or cannot be read. A missing log, or writes that the file may lack, cause only a warning.
fn check_against_wal(console: &Console, path: &Path, applied: AppliedIndex) -> Result<(), Failure> {
    console.warn("warning: the file has no hash, as the db of a member. A changed byte in a value goes unnoticed");
    let log = MemberLog::read_for_db(path, applied);
    let Some(log) =
        log.map_err(|error| import_failure(&path.with_file_name("../wal"), &error.into()))?
    else {
        console.warn("warning: member/wal is not beside it. If the member was killed, the file lacks its last writes");
        return Ok(());
    };
    if log.doubtful_writes > 0 {
        let writes = counted(log.doubtful_writes, "write");
        console.warn(&format!(
            "warning: the member's log is {writes} ahead of this file. If it was killed, the import loses them.\n\
             Unless you know that it stopped cleanly, start etcd, put any key, and stop it with SIGTERM"
        ));
    }
    if log.has_v2_keys {
        console.warn(V2_KEYS_WARNING);
    }
    if log.missing_writes == 0 {
        return Ok(());
    }
    let writes = counted(log.missing_writes, "write");
    Err(Failure::new(Code::BackupUnfit)
        .with("file", path.display())
        .with(
            "reason",
            format!("the member's log is {writes} ahead of this file, as after a kill"),
        )
        .with("changed", "nothing")
        .remedy("start the members of etcd, put any key, and stop them with SIGTERM;")
        .remedy("or take a snapshot while they run: etcdctl snapshot save FILE"))
}

fn import_failure(path: &Path, error: &SnapshotError) -> Failure {
    let (code, remedy) = match error {
        SnapshotError::Unfit(_) => (Code::BackupUnfit, "see \"Coming from etcd\" in the manual"),
        SnapshotError::NoSnapshot => (
            Code::BackupDamaged,
            "name the directory of a backup, or the file of `etcdctl snapshot save`",
        ),
        SnapshotError::Unreadable(_) => (Code::FileUnreadable, "check the file and its rights"),
        SnapshotError::CutShort(..) | SnapshotError::Damaged(_) | _ => (
            Code::BackupDamaged,
            "use another copy of the file, or take a new snapshot",
        ),
    };
    Failure::new(code)
        .with("file", path.display())
        .with("reason", error)
        .remedy(remedy)
}

/// A sink that counts and hashes an encoded state, and retains only its first chunk.
#[derive(Default)]
struct MeasuringSink {
    bytes: u64,
    hash: Box<Xxh3>,
    head: Vec<u8>,
}

impl Sink for MeasuringSink {
    fn put(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.hash.update(bytes);
        self.head
            .extend(bytes.iter().take(CHECKPOINT_CHUNK_BYTES - self.head.len()));
    }
}
