//! Imports an etcd database file as the source of a restore. The file is either a snapshot, or the `db` file of a
//! stopped etcd member. Its content is converted in memory into the state of one Margay Raft group.

use super::import_losses::{Loss, Tolerance};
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
    let (_, summary) = import(console, path, true, Tolerance::AllButMissingWrites)?;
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
            console.warn(&format!("warning: {}", Loss::V2Keys.reason()));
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
/// `accepts_loss` is the value of `--accept-loss`.
pub(super) fn read(
    console: &Console,
    path: &Path,
    kept_revision: Option<u64>,
    accepts_loss: bool,
) -> Result<(Source, Summary), Failure> {
    let tolerance = match (accepts_loss, kept_revision) {
        (false, _) => Tolerance::Nothing,
        (true, Some(_)) => Tolerance::AllButMissingWrites,
        (true, None) => Tolerance::All,
    };
    let (imported, summary) = import(console, path, kept_revision.is_some(), tolerance)?;
    if let Some(wanted) = kept_revision.filter(|it| *it != imported.revision) {
        let found = imported.revision;
        let reason = format!("it has revision {found}, and --keep-revision names {wanted}");
        return Err(Failure::new(Code::BackupUnfit)
            .with("file", path.display())
            .with("reason", reason)
            .with("changed", "nothing")
            .remedy("name the last revision of the source, and a file that has it, or clients would miss changes;")
            .remedy("or give --above instead of --keep-revision, so that they read again"));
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

/// Checks an etcd file, converts it, and summarises it. Fails if a running etcd has locked the file, or if the import
/// may lose more than `tolerance` allows. `keeps_revision` says whether etcd's revision and history are preserved.
fn import(
    console: &Console,
    path: &Path,
    keeps_revision: bool,
    tolerance: Tolerance,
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
    let mut losses = match file.applied() {
        Some(applied) => losses_of_member(console, path, applied)?,
        None => Vec::new(),
    };
    let it = file
        .import(keeps_revision)
        .map_err(|error| import_failure(path, &error))?;
    losses.extend(it.was_corrupt.then_some(Loss::Corrupt));
    tolerance.check(console, path, &losses)?;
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

/// Compares the `db` file of an etcd member with the member's write-ahead log. Fails if the log cannot be read.
fn losses_of_member(
    console: &Console,
    path: &Path,
    applied: AppliedIndex,
) -> Result<Vec<Loss>, Failure> {
    console.warn("warning: the file has no hash, as the db of a member. A changed byte in a value goes unnoticed");
    let log = MemberLog::read_for_db(path, applied)
        .map_err(|error| import_failure(&path.with_file_name("../wal"), &error.into()))?;
    Ok(Loss::of_member(log.as_ref()))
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
