//! Takes the state of a group out of a cluster, and gives it to a new group.
//!
//! ```text
//!   backup    leader:      Pin ──> Chunk 0, 1, .. ──> Entries, .. ──> Release
//!             all leaders: Prepare ──> Hold ──> Release ──> each in turn: Look ──> Chunk, Entries, Release as above
//!   restore   group 0:     KeyspaceRestore: new groups, which wait for their states
//!             one member:  Begin ──> Chunk 0, 1, .. ──> Entries, .. ──> End        it is elected, and fills the others
//!             leader:      Look, until all groups are `Ready` ──> Open
//! ```
//!
//! A *state* is the host's part of a checkpoint. *Entries* are the records of the entries that live at it, in the order
//! in which the state lists them. Every request is safe to repeat.

use super::encoding::{decode, encode};
use super::keyspace::{KeyspaceCreate, KeyspaceCreated};
use super::members::Intent;
use super::placement::KeyspacePlace;
use super::slots::Spread;
use super::system::{SystemCommand, SystemQuery};
use margay_types::{GroupId, History, Index, OperationId, Rules, Term};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// Bytes that are encoded all at once. Serde would take those of a `Vec` one by one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob(Vec<u8>);

/// One step of the backup of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupStep {
    /// The group.
    pub group: GroupId,
    /// Drawn at random for each attempt. It names the pin.
    pub run: u64,
    /// What to do.
    pub action: BackupAction,
}

/// What a backup asks of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupAction {
    /// The leader takes a checkpoint that has all that was committed before, and keeps it.
    Pin,
    /// Reads this chunk of the state.
    Chunk(u32),
    /// Reads some entries, after the one of this command and index.
    Entries(OperationId, Index),
    /// The checkpoint is needed no more.
    Release,
}

/// The answer to a [`BackupStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupAnswer {
    /// The checkpoint is being written. Ask again.
    Writing {
        /// How much of it is in the log.
        bytes: u64,
    },
    /// The checkpoint is kept.
    Pinned {
        /// The number of chunks of the state.
        chunks: u32,
        /// About the size of state and entries together.
        bytes: u64,
    },
    /// A chunk, or some entries. There are no more entries if it is empty.
    Piece(Blob),
    /// Nothing is kept for this run, for this reason. Another run may succeed.
    Ended(String),
}

/// Creates a keyspace whose groups wait for states from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceRestore {
    /// The keyspace, with the version and the options of the backup.
    pub asked: KeyspaceCreate,
    /// How its keys are spread. `None` if all are in the first group.
    pub spread: Option<Spread>,
    /// The first era of serial numbers that its groups may use.
    pub era: u32,
    /// The hash of the state of each group. A group without one begins empty.
    pub states: Vec<Option<u128>>,
    /// Whether to create it, or only to look for obstacles.
    pub intent: Intent,
    /// Another keyspace that the same command has restored. The two may share an era, so that a backup of many
    /// keyspaces uses up few.
    pub beside: Option<String>,
}

/// As a query, it gets the answer if the name is taken.
impl SystemQuery for KeyspaceRestore {
    const OPERATION: OperationId = OperationId::new(40);
    type Output = Option<KeyspaceRestored>;
}

/// The answer to a [`KeyspaceRestore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyspaceRestored {
    /// The name is free, and the machine is known.
    Possible,
    /// As for any keyspace. It has `Existed` if it was created for the same states.
    Answered(KeyspaceCreated),
    /// These rules must be in force first.
    RulesNeeded(Rules),
    /// It was created for the same states, in an earlier era than this request needs.
    EarlierEra,
    /// It was created for the same states, with its keys elsewhere.
    OtherKeys,
    /// It was created for the same states, with this other number of replicas.
    OtherReplicas(u16),
    /// The era that it would need has no serial numbers.
    NoEraLeft,
}

/// The command of group 0 for a [`KeyspaceRestore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestorePlace {
    /// The settings and the members that the leader chose.
    pub place: KeyspacePlace,
    /// The request.
    pub restore: KeyspaceRestore,
}

impl SystemCommand for RestorePlace {
    const OPERATION: OperationId = OperationId::new(40);
    type Output = KeyspaceRestored;
}

/// What a restored group is created with. It takes the place of the options, which its settings have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Seed {
    /// The hash of the state that it begins with.
    pub state: u128,
    /// The era of serial numbers in which it serves. Until then it is closed.
    pub era: u32,
}

/// One step of the restore of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreStep {
    /// The new group.
    pub group: GroupId,
    /// The hash of the state. A group that was created for another one refuses.
    pub state: u128,
    /// What to do.
    pub action: RestoreAction,
}

/// What a restore asks of a replica. The answer is its [`RestoreStage`] afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RestoreAction {
    /// Nothing.
    Look,
    /// The state comes. What has arrived of it before stays.
    Begin {
        /// The last entry that it has applied.
        index: Index,
        /// The term of that entry.
        term: Term,
        /// The number of its chunks.
        chunks: u32,
        /// Its size.
        bytes: u64,
    },
    /// The chunk with this number.
    Chunk(u32, Blob),
    /// Some entries, framed for the new group.
    Entries(Blob),
    /// All was sent, and has passed the checks of the sender. This is the XXH3 of all chunks, also of those that had
    /// arrived before. A replica that has other bytes, or another number of them than `Begin` said, drops them.
    End(u128),
    /// The leader ends the sessions of before, and begins to serve.
    Open,
}

/// How far the restore of a replica is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RestoreStage {
    /// It has nothing, and knows of no leader.
    Empty,
    /// It cannot run the state, for this reason.
    Failed(String),
    /// It waits for the chunk with this number.
    WantsChunk(u32),
    /// It reads the chunks back.
    Reading,
    /// It takes entries, until the end.
    WantsEntries,
    /// It needs nothing more from the backup.
    Filled,
    /// It leads, and a quorum has the state.
    Ready,
    /// The group serves.
    Open,
}

impl Blob {
    /// Wraps bytes.
    #[must_use]
    pub const fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// The bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'a> Deserialize<'a> for Blob {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        struct BlobVisitor;

        impl Visitor<'_> for BlobVisitor {
            type Value = Blob;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob(bytes.to_vec()))
            }
        }

        deserializer.deserialize_bytes(BlobVisitor)
    }
}

impl BackupAnswer {
    /// The reason of a leader whose disk has no room for a checkpoint.
    pub const SHORT_OF_SPACE: &str = "short of space";

    /// The reason of a member that waits for its first state.
    pub const BEING_RESTORED: &str = "it is being restored";
}

impl BackupStep {
    /// The step with these parts.
    #[must_use]
    pub const fn new(group: GroupId, run: u64, action: BackupAction) -> Self {
        Self { group, run, action }
    }
}

impl KeyspaceRestore {
    /// The request to create a keyspace for these states, with all keys in its first group.
    #[must_use]
    pub const fn new(asked: KeyspaceCreate, era: u32, states: Vec<Option<u128>>) -> Self {
        Self {
            asked,
            spread: None,
            era,
            states,
            intent: Intent::Begin,
            beside: None,
        }
    }
}

impl RestorePlace {
    /// The command with these parts.
    #[must_use]
    pub const fn new(place: KeyspacePlace, restore: KeyspaceRestore) -> Self {
        Self { place, restore }
    }
}

impl Seed {
    /// Tells it from the options of groups that older rules created.
    const MAGIC: &[u8] = b"margay seed 1\0";

    /// The seed with these parts.
    #[must_use]
    pub const fn new(state: u128, era: u32) -> Self {
        Self { state, era }
    }

    /// The seed in the options of a creation, if there is one.
    #[must_use]
    pub fn of_options(options: &[u8]) -> Option<Self> {
        decode("seed", options.strip_prefix(Self::MAGIC)?).ok()
    }

    /// The options of a creation with this seed.
    ///
    /// # Panics
    /// Never: numbers can be encoded.
    #[must_use]
    pub fn to_options(self) -> Vec<u8> {
        let mut options = Self::MAGIC.to_vec();
        encode(&mut options, &self).expect("numbers can be encoded");
        options
    }
}

impl RestoreStep {
    /// The step with these parts.
    #[must_use]
    pub const fn new(group: GroupId, state: u128, action: RestoreAction) -> Self {
        Self {
            group,
            state,
            action,
        }
    }
}

/// One step of a backup of one moment, for some groups of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HoldStep {
    /// Any group of that shard. It decides where the request goes, and the node need not have it.
    pub group: GroupId,
    /// Drawn at random for each attempt. It names the pins, which a [`BackupStep`] with the same run reads.
    pub run: u64,
    /// What to do.
    pub action: HoldAction,
    /// The groups that it is done for.
    pub groups: Vec<GroupId>,
}

/// What a backup of one moment asks of a shard. Unless it says otherwise, the answer is a [`HoldStage`] for each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldAction {
    /// Leaders begin no checkpoint of their own for some seconds, so that all get `Ready`.
    Prepare,
    /// Asks for the [`CheckpointRoom`].
    Measure,
    /// Each leader appends the entry of a checkpoint, reserves a pin for it, and holds. Repeat it until all are
    /// `Committed`. A repeat does not make a hold longer.
    Hold,
    /// Ends the holds. Send it only when all groups are `Committed`, and repeat it until all are `Unbroken`.
    Release,
    /// Asks how far the pins are, also those of [`BackupAction::Pin`].
    Look,
    /// All pins of the run on this shard are still needed. The answer has no stages.
    Keep,
    /// Ends the holds and the pins of these groups. The answer has no stages.
    Drop,
}

/// The answer to a [`HoldStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldAnswer {
    /// One for each group that was named, in order.
    Stages(Vec<HoldStage>),
    /// The answer to [`HoldAction::Measure`].
    Room(CheckpointRoom),
}

/// How far one replica is with a backup of one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldStage {
    /// The node has no replica of the group, or one that does not lead.
    NotLeader,
    /// It waits for its first state.
    BeingRestored,
    /// It leads, but its machine has stopped.
    Stopped,
    /// Its log is short of space, or its shard has no pin left.
    NoRoom,
    /// It leads, and has other work to finish first. Ask again.
    Busy,
    /// A checkpoint is not complete yet. Ask again.
    Writing {
        /// Grows while the shard writes checkpoints. It writes the large ones in turn.
        progress: u64,
    },
    /// It could hold now.
    Ready,
    /// It has appended the entry, which is not committed yet.
    Appended,
    /// The entry with this index is committed, and is the last of the log.
    Committed(Index),
    /// The hold has ended. The leader waits for a round to tell whether it still leads.
    Confirming,
    /// When the release came, the group had committed nothing behind the entry.
    Unbroken,
    /// The checkpoint can be read.
    Pinned(Box<PinnedState>),
    /// The hold is broken or the pin is gone, for this reason. Another run may succeed.
    Lost(String),
}

/// What a node knows about a pinned state. It has counted and hashed the bytes as they left the encoder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PinnedState {
    /// The last entry that the state has applied.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// The history of the group at that entry.
    pub history: History,
    /// The number of chunks of the state.
    pub chunks: u32,
    /// The size of the state.
    pub bytes: u64,
    /// The XXH3-128 of the state.
    pub hash: u128,
    /// About the size of the entries that live at it.
    pub kept_bytes: u64,
}

/// What new checkpoints would take on one shard, and what it has for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckpointRoom {
    /// For each group that was named, about the size of its next checkpoint; 0 if it has no replica here.
    pub checkpoint_bytes: Vec<u64>,
    /// The room in the files that the log has already. Commands are still accepted when it is used up.
    pub log_bytes: u64,
    /// By how much the log can grow. The shards of a node may share this space.
    pub disk_bytes: u64,
    /// The number of pins that the shard can still take.
    pub pins_left: u64,
}

impl HoldStep {
    /// The step for these groups, which belong to one shard. Without any, it goes to the first shard.
    #[must_use]
    pub fn new(run: u64, action: HoldAction, groups: Vec<GroupId>) -> Self {
        Self {
            group: groups.first().copied().unwrap_or(GroupId::SYSTEM),
            run,
            action,
            groups,
        }
    }
}

impl PinnedState {
    /// The description of an empty state at this entry.
    #[must_use]
    pub const fn at(index: Index, term: Term, history: History) -> Self {
        Self {
            index,
            term,
            history,
            chunks: 0,
            bytes: 0,
            hash: 0,
            kept_bytes: 0,
        }
    }
}
