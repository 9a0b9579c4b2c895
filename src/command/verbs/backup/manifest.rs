//! Defines the format of a backup, and reads and writes its manifest.
//!
//! A backup contains keyspaces, and each keyspace consists of Raft groups. The backup is a directory with a manifest,
//! the manifest's hash, and two files for each group:
//!
//! ```text
//!   manifest.json        the format version, the keyspaces, and the size and hash of each group's files
//!   manifest.xxh128      the hash of manifest.json, as `xxhsum -H2` prints it
//!   group-N.state.zst    the checkpointed state: settings, sessions, timers, live set, the machine's own state
//!   group-N.kept.zst     the log records of the kept entries, in the order of the live set
//! ```
//!
//! *Kept entries* are log entries that a state machine keeps as part of its state. The *live set* lists them.
//!
//! Every future format must retain the two manifest files and the JSON key `format`, so that an older binary can
//! distinguish a newer backup from a damaged backup.

use margay_client::input::{REPORT_BYTES_MAX, TEXT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::is_process_error;
use margay_types::{GroupId, History};
use margay_wire::admin::Slots;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::time::SystemTime;
use xxhash_rust::xxh3::xxh3_128;

/// The format version that this binary writes, which is also the newest that it reads.
pub(super) const FORMAT: u32 = 1;

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const MANIFEST_HASH: &str = "manifest.xxh128";

/// The content of `manifest.json`, which describes a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) format: u32,
    /// The time at which the backup began, in RFC 3339, by the clock of the host that ran the command.
    pub(super) taken: String,
    /// The id of the cluster, in its short form.
    pub(super) cluster: String,
    /// The stopped node whose files were read. Null if the backup was taken from a running cluster.
    pub(super) stopped_node: Option<String>,
    pub(super) keyspaces: Vec<SavedKeyspace>,
    /// One message for each item that could not be saved, such as a keyspace or a group. The message includes the
    /// reason.
    pub(super) left_out: Vec<String>,
    /// Whether the backup is consistent across groups: at some instant, the committed log of every group ended exactly
    /// at the group's saved state.
    #[serde(default)]
    pub(super) one_moment: bool,
    /// The reason why the groups of a running cluster were saved one by one, rather than at the same instant.
    #[serde(default)]
    pub(super) why_one_by_one: Option<String>,
    /// The keyspaces that the operator has named with `--keyspace`. Empty in a backup of all keyspaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) chosen: Vec<String>,
    /// The cluster's access grants and settings. Absent in a backup of named keyspaces, and in a backup of a stopped
    /// node. Also absent if reading them failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster_data: Option<ClusterData>,
    /// The keyspaces that a stopped node knew as deleted, each as its creation index and the id of its first group.
    /// Another node may have missed the deletion, and so still have saved the keyspace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) deleted: Vec<(u64, u32)>,
}

/// The data that a cluster stores in addition to its keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterData {
    pub(super) grants: Vec<SavedGrant>,
    /// The name and the value of each cluster setting that was set explicitly.
    pub(super) settings: Vec<(String, u64)>,
}

/// A role that was granted to a principal. The role is stored as a string, so that a role from a later version does not
/// make the backup unreadable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedGrant {
    pub(super) principal: String,
    pub(super) role: String,
    /// The keyspaces to which the grant applies.
    pub(super) keyspaces: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedKeyspace {
    pub(super) name: String,
    pub(super) machine: String,
    /// The index of the entry that created the keyspace in the log of group 0 (the metadata group). It distinguishes
    /// keyspaces that had the same name.
    pub(super) created: u64,
    /// The number of voters of the keyspace's first group, or 0 if that is unknown. In a backup of release 0.1, the
    /// passive members count too.
    pub(super) replicas: usize,
    /// The number of passive members of the keyspace's first group.
    #[serde(default)]
    pub(super) passive: usize,
    /// How the keys are distributed over the groups. Can be null only in the backup of a stopped node: either the node
    /// did not know the layout, or `KeyLayout` has no variant for it.
    pub(super) keys: Option<KeyLayout>,
    /// The ids of all groups of the keyspace, in the keyspace's order. If the backup is of a stopped node that had no
    /// metadata about the keyspace, only the saved groups are listed.
    pub(super) all_groups: Vec<u32>,
    /// The groups that this backup contains.
    pub(super) groups: Vec<SavedGroup>,
}

/// How the keys of a keyspace are distributed over its groups. With `FirstGroup`, the first group has all keys. With
/// `Spread`, the keys are divided evenly among the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum KeyLayout {
    FirstGroup,
    Spread,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedGroup {
    pub(super) group: u32,
    /// The index of the last entry that was applied to the saved state.
    pub(super) index: u64,
    pub(super) term: u32,
    /// The index up to which the entries are known to be committed. It is below `index` only in a backup of a stopped
    /// node.
    pub(super) committed: u64,
    pub(super) state: SavedFile,
    pub(super) kept: SavedFile,
    /// Warnings for the operator about a replica of a stopped node, for example that it is damaged.
    pub(super) remarks: Vec<String>,
    /// The XXH3-128 of the uncompressed state, as computed by the running node that encoded it. Null if that node was
    /// too old to report a hash, and in a backup of a stopped node.
    #[serde(default)]
    pub(super) state_hash: Option<String>,
    /// The *ballots* (unique ids) of the group's forced recoveries, oldest first. Null if they are unknown. An operator
    /// forces a recovery when a group has lost its quorum.
    #[serde(default)]
    pub(super) history: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedFile {
    pub(super) name: String,
    /// The size of the compressed file.
    pub(super) bytes: u64,
    /// The size of the decompressed content.
    pub(super) plain_bytes: u64,
    /// The XXH3-128 of the compressed file, in hexadecimal.
    pub(super) hash: String,
}

impl Manifest {
    /// Creates an empty manifest for a backup that begins now.
    pub(super) fn new(cluster: impl Display) -> Self {
        Self {
            format: FORMAT,
            taken: humantime::format_rfc3339_seconds(now()).to_string(),
            cluster: cluster.to_string(),
            stopped_node: None,
            keyspaces: Vec::new(),
            left_out: Vec::new(),
            one_moment: false,
            why_one_by_one: None,
            chosen: Vec::new(),
            cluster_data: None,
            deleted: Vec::new(),
        }
    }

    /// Returns whether the node of this backup knew `keyspace` of `cluster` as deleted.
    pub(super) fn knows_as_deleted(&self, cluster: &str, keyspace: &SavedKeyspace) -> bool {
        let origin = keyspace
            .all_groups
            .first()
            .map(|it| (keyspace.created, *it));
        self.cluster == cluster && origin.is_some_and(|it| self.deleted.contains(&it))
    }

    /// Returns the time at which the backup was taken, in seconds since the Unix epoch.
    pub(super) fn taken_seconds(&self) -> u64 {
        let parse = |text: &str| humantime::parse_rfc3339(text).ok();
        let times = parse(&self.taken).zip(parse("1970-01-01T00:00:00Z"));
        times
            .and_then(|(taken, first)| taken.duration_since(first).ok())
            .unwrap_or_default()
            .as_secs()
    }

    /// Returns whether a group was saved from a stopped node's replica that could be read only in part.
    pub(super) fn has_damaged_replica(&self) -> bool {
        let mut groups = self.keyspaces.iter().flat_map(|it| &it.groups);
        groups.any(|it| !it.remarks.is_empty())
    }

    /// Returns the names and the contents of the manifest file and of its hash file.
    pub(super) fn files(&self) -> [(&'static str, Vec<u8>); 2] {
        let mut text = serde_json::to_vec_pretty(self).expect("its keys are text");
        text.push(b'\n');
        let hash = hash_file_line(&text).into_bytes();
        [(MANIFEST, text), (MANIFEST_HASH, hash)]
    }

    /// Reads and checks the manifest of a backup.
    pub(super) fn read(directory: &Path) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct FormatOnly {
            format: u32,
        }
        let (path, hash_path) = (directory.join(MANIFEST), directory.join(MANIFEST_HASH));
        if !path.try_exists().unwrap_or(directory.is_dir()) {
            let reason = match directory.exists() {
                true => {
                    format!("it has no {MANIFEST}: it is no backup, or one that was not finished")
                }
                false => "there is no such file or directory".to_owned(),
            };
            return Err(Failure::new(Code::BackupDamaged)
                .with("directory", directory.display())
                .with("reason", reason)
                .remedy("name the directory that `margay backup create --to` has made"));
        }
        let text = read_file(&path, REPORT_BYTES_MAX).map_err(|error| unreadable(&path, error))?;
        let hash =
            read_file(&hash_path, TEXT_BYTES_MAX).map_err(|error| unreadable(&hash_path, error))?;
        if hash != hash_file_line(&text).as_bytes() {
            return Err(damaged(
                &path,
                format!("its hash is not the one in {MANIFEST_HASH}"),
            ));
        }
        let FormatOnly { format } =
            serde_json::from_slice(&text).map_err(|error| damaged(&path, error))?;
        if format > FORMAT {
            return Err(Failure::new(Code::BackupUnfit)
                .with("directory", directory.display())
                .with(
                    "reason",
                    format!("it has format {format}, and this version reads up to {FORMAT}"),
                )
                .remedy("use the version of Margay that wrote it, or a later one"));
        }
        serde_json::from_slice(&text).map_err(|error| damaged(&path, error))
    }
}

impl KeyLayout {
    /// Returns the layout that matches `slots`. Keys are hashed to slots, and `slots` assigns each slot to one of
    /// `groups`. No assignment means `FirstGroup`. Returns `None` for any other assignment than the two known layouts,
    /// which a later version might create.
    pub(super) fn of(slots: Option<Slots>, groups: &[GroupId]) -> Option<Self> {
        match slots.is_none() || slots == groups.first().copied().map(Slots::all_in) {
            true => Some(Self::FirstGroup),
            false => (slots == Slots::even(groups)).then_some(Self::Spread),
        }
    }
}

impl SavedGroup {
    /// Returns the uncompressed size of the group's state and kept entries.
    pub(super) const fn plain_bytes(&self) -> u64 {
        self.state.plain_bytes.saturating_add(self.kept.plain_bytes)
    }

    /// Returns the warnings for the operator about this group: the range of entries that may be uncommitted, followed
    /// by `remarks`. Only a backup of a stopped node has any.
    pub(super) fn caveats(&self) -> impl Iterator<Item = String> {
        let (first, last) = (self.committed.saturating_add(1), self.index);
        let uncommitted = (first <= last).then(|| {
            format!("has entries {first} to {last} after its checkpoint; the last may never have been committed")
        });
        let lines = uncommitted.into_iter().chain(self.remarks.iter().cloned());
        lines.map(|line| format!("group {}: {line}", self.group))
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the time is only shown and reported"
)]
fn now() -> SystemTime {
    SystemTime::now()
}

/// Formats a hash for the manifest.
pub(super) fn format_hash(hash: u128) -> String {
    format!("{hash:032x}")
}

/// Formats the ballots of a group's forced recoveries for the manifest. They are strings because a ballot has too many
/// digits for a JSON number.
pub(super) fn ballots_of(history: &History) -> Vec<String> {
    let ballots = history.recoveries().iter().map(|it| it.ballot.number());
    ballots.map(|it| format!("{it:016x}")).collect()
}

/// Returns the content of the hash file for the given content of the manifest.
fn hash_file_line(manifest: &[u8]) -> String {
    format!("{:032x}  {MANIFEST}\n", xxh3_128(manifest))
}

/// Returns the error for a file of a backup that cannot be read. A lack of rights, memory or file descriptors says
/// nothing about the file, and must not make the operator discard an intact backup.
pub(super) fn unreadable(file: &Path, error: io::Error) -> Failure {
    match is_process_error(&error) {
        true => Failure::new(Code::FileUnreadable)
            .with("file", file.display())
            .with("reason", error),
        false => damaged(file, error),
    }
}

/// Returns the error for a file of a backup that is damaged.
pub(super) fn damaged(file: &Path, reason: impl Display) -> Failure {
    Failure::new(Code::BackupDamaged)
        .with("file", file.display())
        .with("reason", reason)
        .remedy("use another copy of the backup, or take a new one")
}
