//! The format of a backup.
//!
//! ```text
//!   manifest.json        the format, the keyspaces, and for each file its size and hash
//!   manifest.xxh128      the hash of that, as `xxhsum -H2` prints it
//!   group-N.state.zst    the host's part of a checkpoint: settings, sessions, timers, live set, the machine's state
//!   group-N.kept.zst     the records of the entries that live at it, in the order of the live set
//! ```
//!
//! Every later format keeps the two files of the manifest and its key `format`, so that a newer backup can be told
//! from a damaged one.

use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, History};
use margay_wire::admin::Slots;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::time::SystemTime;
use xxhash_rust::xxh3::xxh3_128;

/// The format that this version writes, and the newest that it reads.
pub(super) const FORMAT: u32 = 1;

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const MANIFEST_HASH: &str = "manifest.xxh128";

/// Where [`Hours`] are counted from. Restores that went by the clock rely on it, so it never changes.
const FIRST_HOUR: &str = "2025-01-01T00:00:00Z";

/// When a backup was taken, and when it is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hours {
    pub(super) taken: u32,
    pub(super) now: u32,
}

/// What a backup has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) format: u32,
    /// When it was begun, by the clock of the command's host.
    pub(super) taken: String,
    /// The id of the cluster, in its short form.
    pub(super) cluster: String,
    /// The stopped node that it was read from. Null if the leaders of a running cluster sent it.
    pub(super) stopped_node: Option<String>,
    pub(super) keyspaces: Vec<SavedKeyspace>,
    /// What could not be saved, each with the reason.
    pub(super) left_out: Vec<String>,
    /// Whether there was an instant at which the committed log of each group ended where its state does.
    #[serde(default)]
    pub(super) one_moment: bool,
    /// Why the groups of a running cluster were saved one by one.
    #[serde(default)]
    pub(super) why_one_by_one: Option<String>,
    /// The keyspaces that the operator has named. Empty if all were to be saved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) chosen: Vec<String>,
    /// Missing if keyspaces were named, and for a stopped node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster_data: Option<ClusterData>,
}

/// What a cluster stores beside its keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterData {
    pub(super) grants: Vec<SavedGrant>,
    /// Those that were set, each with its value.
    pub(super) settings: Vec<(String, u64)>,
}

/// The role is a word, so that one of a later version does not make the backup unreadable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedGrant {
    pub(super) principal: String,
    pub(super) role: String,
    pub(super) keyspaces: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedKeyspace {
    pub(super) name: String,
    pub(super) machine: String,
    /// The entry of group 0 that created it. It tells keyspaces of the same name apart.
    pub(super) created: u64,
    /// The number of members of its first group; 0 if that is unknown.
    pub(super) replicas: usize,
    /// Null if the stopped node did not know. `all_groups` then has only those that were found.
    pub(super) keys: Option<KeyLayout>,
    /// The numbers of its groups, in their order.
    pub(super) all_groups: Vec<u32>,
    /// Those that were saved.
    pub(super) groups: Vec<SavedGroup>,
}

/// Which groups of a keyspace have the slots of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum KeyLayout {
    FirstGroup,
    Spread,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedGroup {
    pub(super) group: u32,
    /// The last entry that its state has applied.
    pub(super) index: u64,
    pub(super) term: u32,
    /// The entries up to this one are known to be committed. It is below `index` only for a stopped node.
    pub(super) committed: u64,
    pub(super) state: SavedFile,
    pub(super) kept: SavedFile,
    /// What else an operator must know about a replica of a stopped node.
    pub(super) remarks: Vec<String>,
    /// The XXH3-128 of the state without compression, from the node that encoded it. Older nodes tell none.
    #[serde(default)]
    pub(super) state_hash: Option<String>,
    /// The ballots of the forced recoveries that the group had gone through, oldest first. Null if that is unknown.
    #[serde(default)]
    pub(super) history: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedFile {
    pub(super) name: String,
    /// The size of the file, and of its content without compression.
    pub(super) bytes: u64,
    pub(super) plain_bytes: u64,
    /// The XXH3-128 of the file, in hexadecimal.
    pub(super) hash: String,
}

impl Manifest {
    /// The manifest of a backup that begins now.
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
        }
    }

    /// When it was taken, in seconds since 1970.
    pub(super) fn taken_seconds(&self) -> u64 {
        let since = |text: &str| humantime::parse_rfc3339(text).ok();
        let both = since(&self.taken).zip(since("1970-01-01T00:00:00Z"));
        both.and_then(|(taken, first)| taken.duration_since(first).ok())
            .unwrap_or_default()
            .as_secs()
    }

    /// The hour in which it was taken, and the present one. A time that cannot be read counts as the first hour.
    pub(super) fn hours(&self) -> Hours {
        let first = humantime::parse_rfc3339(FIRST_HOUR).expect("it is a time");
        let hour_of = |time: SystemTime| {
            let hours = time.duration_since(first).unwrap_or_default().as_secs() / 3_600;
            u32::try_from(hours).unwrap_or(u32::MAX)
        };
        Hours {
            taken: humantime::parse_rfc3339(&self.taken).map_or(0, hour_of),
            now: hour_of(now()),
        }
    }

    /// The names and the contents of its two files.
    pub(super) fn files(&self) -> [(&'static str, Vec<u8>); 2] {
        let mut text = serde_json::to_vec_pretty(self).expect("its keys are text");
        text.push(b'\n');
        let hash = hash_line(&text).into_bytes();
        [(MANIFEST, text), (MANIFEST_HASH, hash)]
    }

    /// Reads and checks the manifest of a backup.
    pub(super) fn read(directory: &Path) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct Head {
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
        let text = fs::read(&path).map_err(|error| damaged(&path, error))?;
        let hash = fs::read(&hash_path).map_err(|error| damaged(&hash_path, error))?;
        if hash != hash_line(&text).as_bytes() {
            return Err(damaged(
                &path,
                format!("its hash is not the one in {MANIFEST_HASH}"),
            ));
        }
        let Head { format } =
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
    /// What the slots of these groups come to. `None` if a later version has divided them in another way.
    pub(super) fn of(slots: Option<Slots>, groups: &[GroupId]) -> Option<Self> {
        match slots.is_none() || slots == groups.first().copied().map(Slots::all_in) {
            true => Some(Self::FirstGroup),
            false => (slots == Slots::even(groups)).then_some(Self::Spread),
        }
    }
}

impl SavedGroup {
    /// The size of its state and its entries, without compression.
    pub(super) const fn plain_bytes(&self) -> u64 {
        self.state.plain_bytes.saturating_add(self.kept.plain_bytes)
    }

    /// What sets it apart from a backup of a running cluster, line by line.
    pub(super) fn caveats(&self) -> impl Iterator<Item = String> {
        let (first, last) = (self.committed.saturating_add(1), self.index);
        let tail = (first <= last).then(|| {
            format!("has entries {first} to {last} after its checkpoint; the last may never have been committed")
        });
        let lines = tail.into_iter().chain(self.remarks.iter().cloned());
        lines.map(|line| format!("group {}: {line}", self.group))
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the time is shown, and decides only what `--above now` asks for"
)]
fn now() -> SystemTime {
    SystemTime::now()
}

/// How a manifest writes a hash.
pub(super) fn hash_text(hash: u128) -> String {
    format!("{hash:032x}")
}

/// How a manifest writes a history. A ballot has too many digits for a number of JSON.
pub(super) fn ballots_of(history: &History) -> Vec<String> {
    let ballots = history.recoveries().iter().map(|it| it.ballot.number());
    ballots.map(|it| format!("{it:016x}")).collect()
}

fn hash_line(manifest: &[u8]) -> String {
    format!("{:032x}  {MANIFEST}\n", xxh3_128(manifest))
}

/// The error about one file of a backup.
pub(super) fn damaged(file: &Path, reason: impl Display) -> Failure {
    Failure::new(Code::BackupDamaged)
        .with("file", file.display())
        .with("reason", reason)
        .remedy("use another copy of the backup, or take a new one")
}
