//! Takes the state of a group out of a cluster, and gives it to a new group.
//!
//! ```text
//!   backup    leader:      Pin ──> Chunk 0, 1, .. ──> Entries, .. ──> Release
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
use margay_types::{GroupId, Index, OperationId, Rules, Term};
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
    /// arrived before. A replica that has other bytes drops them.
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
        struct Whole;

        impl Visitor<'_> for Whole {
            type Value = Blob;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob(bytes.to_vec()))
            }
        }

        deserializer.deserialize_bytes(Whole)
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
