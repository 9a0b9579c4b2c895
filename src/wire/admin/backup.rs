//! Defines the requests with which a backup reads the states of Raft groups, and a restore loads them into new groups.
//!
//! A *keyspace* is a named set of groups. Group 0 holds the cluster's metadata. A *shard* is one core of a node, with
//! its own log.
//!
//! A backup downloads a *checkpoint* (a snapshot) from each group's leader. The leader *pins* that checkpoint, so that
//! it is not freed during the download. The download has two parts:
//!
//! * The *state* is the serialised part of the checkpoint. It is transferred in numbered chunks.
//! * The *kept entries* are log entries that the state machine retains instead of copying their data into the state.
//!   They are transferred as log records, in the order in which the state lists them.
//!
//! To back up one group, send its leader these `BackupAction`s: `Pin`, a `Chunk` for each chunk, `Entries` until none
//! are left, and `Release`.
//!
//! To back up several groups at a single point in time, each leader *holds*: it appends an entry that marks its
//! checkpoint, and then pauses its appends until all the groups have committed such an entry. The steps are:
//!
//! 1. Send all leaders the `HoldAction`s `Prepare`, `Hold` and `Release`.
//! 2. Send `HoldAction::Look` until a checkpoint is pinned.
//! 3. Download that checkpoint with the `BackupAction`s `Chunk`, `Entries` and `Release`.
//!
//! A restore takes these steps:
//!
//! 1. Ask group 0 to create new groups, with `KeyspaceRestore`.
//! 2. Upload each state to one member of its group, with the `RestoreAction`s `Begin`, `Chunk`, `Entries` and `End`.
//!    That member is then elected, and sends the state to the other members.
//! 3. Send the leaders `RestoreAction::Look` until all groups are `Ready`, and then send `Open`.
//!
//! Every request is safe to repeat.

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

/// A byte string that is serialised as a whole. Serde would serialise a `Vec<u8>` one byte at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob(Vec<u8>);

/// A request for one step in the backup of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupStep {
    /// The group to back up.
    pub group: GroupId,
    /// The id of the backup attempt, chosen at random. Together with the group, it identifies the pinned checkpoint.
    pub run: u64,
    /// The step to perform.
    pub action: BackupAction,
}

/// A step that a backup asks a replica to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupAction {
    /// Asks the leader to take a checkpoint that includes all entries committed before this request. The leader *pins*
    /// the checkpoint, which keeps it from being freed.
    Pin,
    /// Reads the chunk of the state with this number.
    Chunk(u32),
    /// Reads the next batch of kept entries (log entries that are part of the state). The values identify the last
    /// entry that was already read: the id of its command type, and its index.
    Entries(OperationId, Index),
    /// Unpins the checkpoint, because the backup no longer needs it.
    Release,
}

/// The answer to a [`BackupStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupAnswer {
    /// The checkpoint is still being written. Repeat the request.
    Writing {
        /// The number of the checkpoint's bytes that are in the log so far.
        bytes: u64,
    },
    /// The checkpoint is pinned, and can be read.
    Pinned {
        /// The number of chunks of the state.
        chunks: u32,
        /// The approximate size of the state and its kept entries together.
        bytes: u64,
    },
    /// A chunk of the state, or a batch of kept entries. An empty batch means that there are no more entries.
    Piece(Blob),
    /// This backup attempt is over, and the value says why. Another attempt may succeed. This is also the normal answer
    /// to `Release`, in which case the reason is empty.
    Ended(String),
}

/// A request to create a keyspace whose groups wait for their states from a backup.
///
/// A group issues increasing serial numbers, such as fencing tokens and the versions of keys. The high bits of such a
/// number are the group's *era*. The restored groups use a higher era than the original groups, so that new numbers are
/// greater than those that were issued before the restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceRestore {
    /// The keyspace to create, with the machine version and the options from the backup.
    pub request: KeyspaceCreate,
    /// How the keys are spread over the groups. `None` if all keys are in the first group.
    pub spread: Option<Spread>,
    /// The lowest era that the new groups may use.
    pub era: u32,
    /// For each group, the hash of the state that will be uploaded to it. A group without a hash begins empty.
    pub states: Vec<Option<u128>>,
    /// Whether to create the keyspace, or only to check whether that is possible.
    pub intent: Intent,
    /// The name of another keyspace that the same run of `margay restore` has restored. The new keyspace may reuse that
    /// keyspace's era. Otherwise each restored keyspace needs an era above those of all others, and the number of eras
    /// is limited.
    pub beside: Option<String>,
}

/// The request can also be sent to group 0 as a read-only query. If a keyspace with this name exists, the output is the
/// answer that the request would get. Otherwise the output is `None`.
impl SystemQuery for KeyspaceRestore {
    const OPERATION: OperationId = OperationId::new(40);
    type Output = Option<KeyspaceRestored>;
}

/// The answer to a [`KeyspaceRestore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyspaceRestored {
    /// A dry run has found that the name is free, and that the state machine is known.
    Possible,
    /// The answer that an ordinary `KeyspaceCreate` would get. It is `Existed` if an earlier request has created the
    /// keyspace for the same states.
    Answered(KeyspaceCreated),
    /// The cluster version is too old for a restore. The value is the version that is required.
    RulesNeeded(Rules),
    /// The keyspace was already created for the same states, but in an earlier era than this request requires. Or the
    /// request has the era [`KeyspaceRestore::KEEPS_NUMBERS`], and a deleted keyspace may have had its name.
    EarlierEra,
    /// The keyspace was already created for the same states, but its keys are spread differently.
    OtherKeys,
    /// The keyspace was already created for the same states, but with this different number of replicas.
    OtherReplicas(u16),
    /// The keyspace would need an era above the highest one that serial numbers can use.
    NoEraLeft,
}

/// The log command for a [`KeyspaceRestore`], which the leader of group 0 (the metadata group) proposes. It adds the
/// *placement*: the nodes that the leader has chosen for the new groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestorePlace {
    /// The settings and the members that the leader has chosen for the new groups.
    pub place: KeyspacePlace,
    /// The operator's request.
    pub restore: KeyspaceRestore,
}

impl SystemCommand for RestorePlace {
    const OPERATION: OperationId = OperationId::new(40);
    type Output = KeyspaceRestored;
}

/// Identifies the initial state of a restored group, and the era in which the group will serve. It is unrelated to
/// random seeds.
///
/// The record of a group's creation has a field `options`. For a restored group, that field holds the encoded seed. The
/// state machine's options are stored in the group's settings instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Seed {
    /// The hash of the state with which the group begins.
    pub state: u128,
    /// The era (the high bits of serial numbers) in which the group serves. The group begins in a lower era, and serves
    /// no clients until it has reached this one.
    pub era: u32,
}

/// A request for one step in the restore of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreStep {
    /// The new group.
    pub group: GroupId,
    /// The hash of the state that is being restored. A group that was created for a different state refuses the
    /// request.
    pub state: u128,
    /// The step to perform.
    pub action: RestoreAction,
}

/// A step that a restore asks a replica to perform. The answer is the replica's [`RestoreStage`] after the step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RestoreAction {
    /// Only asks for the stage, and changes nothing.
    Look,
    /// Begins the upload of the state. If an upload is already in progress, the chunks that it has stored are retained.
    Begin {
        /// The index of the last entry that was applied to the state.
        index: Index,
        /// The term of that entry.
        term: Term,
        /// The number of chunks of the state.
        chunks: u32,
        /// The size of the state.
        bytes: u64,
    },
    /// Uploads the chunk of the state with this number.
    Chunk(u32, Blob),
    /// Uploads a batch of kept entries (log entries that are part of the state), encoded as log records of the new
    /// group.
    Entries(Blob),
    /// Ends the upload. Send it after all data was sent and has passed the sender's checks.
    ///
    /// The value is the XXH3 hash of all chunks, including those that an earlier attempt has sent. The replica discards
    /// the chunks if their hash differs, or if their total size is not the size that `Begin` announced.
    End(u128),
    /// Asks the leader to end the client sessions that were saved in the backup, and to begin serving clients.
    Open,
}

/// The progress of a restore on one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RestoreStage {
    /// The replica has no part of the state, and knows of no leader.
    Empty,
    /// The replica's state machine cannot run with the state, for the given reason.
    Failed(String),
    /// The replica waits for the chunk with this number.
    WantsChunk(u32),
    /// The replica has stored all chunks, and is reading them back.
    Reading,
    /// The replica accepts kept entries until it receives `End`.
    WantsEntries,
    /// The replica needs no more data from the backup. It may still be waiting for the state from its leader.
    Filled,
    /// The replica is the leader, and a quorum has the state.
    Ready,
    /// The group serves clients.
    Open,
}

impl Blob {
    /// Wraps `bytes` without copying them.
    #[must_use]
    pub const fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// Returns the wrapped bytes.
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
    /// The reason in `Ended` if the leader's disk has too little free space for a checkpoint.
    pub const SHORT_OF_SPACE: &str = "short of space";

    /// The reason in `Ended` if the replica is still waiting for its own state from a restore.
    pub const BEING_RESTORED: &str = "it is being restored";
}

impl BackupStep {
    /// Creates a step from its fields.
    #[must_use]
    pub const fn new(group: GroupId, run: u64, action: BackupAction) -> Self {
        Self { group, run, action }
    }
}

impl KeyspaceRestore {
    /// The `era` of a request whose state goes on with its own numbers, as an import that keeps etcd's revision does.
    /// Such a request is refused if an earlier keyspace of its name may have issued those numbers.
    pub const KEEPS_NUMBERS: u32 = 0;

    /// Returns a request to create a keyspace for `states`, with all keys in its first group.
    #[must_use]
    pub const fn new(request: KeyspaceCreate, era: u32, states: Vec<Option<u128>>) -> Self {
        Self {
            request,
            spread: None,
            era,
            states,
            intent: Intent::Begin,
            beside: None,
        }
    }
}

impl RestorePlace {
    /// Creates the command from its fields.
    #[must_use]
    pub const fn new(place: KeyspacePlace, restore: KeyspaceRestore) -> Self {
        Self { place, restore }
    }
}

impl Seed {
    /// The prefix of an encoded seed. Under older cluster versions, the `options` of a creation record hold the state
    /// machine's options, and the prefix tells the two apart.
    const MAGIC: &[u8] = b"margay seed 1\0";

    /// Creates a seed from its fields.
    #[must_use]
    pub const fn new(state: u128, era: u32) -> Self {
        Self { state, era }
    }

    /// Decodes the seed from the `options` of a group's creation record. Returns `None` if they contain no seed.
    #[must_use]
    pub fn of_options(options: &[u8]) -> Option<Self> {
        decode("seed", options.strip_prefix(Self::MAGIC)?).ok()
    }

    /// Encodes the seed as the `options` of a group's creation record.
    ///
    /// # Panics
    /// Does not panic in practice, because encoding numbers cannot fail.
    #[must_use]
    pub fn to_options(self) -> Vec<u8> {
        let mut options = Self::MAGIC.to_vec();
        encode(&mut options, &self).expect("numbers can be encoded");
        options
    }
}

impl RestoreStep {
    /// Creates a step from its fields.
    #[must_use]
    pub const fn new(group: GroupId, state: u128, action: RestoreAction) -> Self {
        Self {
            group,
            state,
            action,
        }
    }
}

/// A request for one step of a point-in-time backup, for several groups of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HoldStep {
    /// A group that is assigned to the shard. It is used only to route the request to that shard, so the node need not
    /// have a replica of the group.
    pub group: GroupId,
    /// The id of the backup attempt, chosen at random. A [`BackupStep`] with the same `run` reads the checkpoints that
    /// this attempt has pinned.
    pub run: u64,
    /// The step to perform.
    pub action: HoldAction,
    /// The groups for which the step is performed.
    pub groups: Vec<GroupId>,
}

/// A step that a point-in-time backup asks a shard to perform. Unless a variant says otherwise, the answer is a
/// [`HoldStage`] for each group.
///
/// A leader that *holds* has appended the *checkpoint entry*, which marks the backup's checkpoint, and appends nothing
/// after it. A *pin* keeps that checkpoint from being freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldAction {
    /// Makes the leaders postpone their routine checkpoints for some seconds, so that all leaders can be `Ready` at the
    /// same time.
    Prepare,
    /// Asks for the space that checkpoints would need. The answer is a [`CheckpointRoom`].
    Measure,
    /// Makes each leader append a checkpoint entry, reserve a pin for that checkpoint, and hold. Repeat the request
    /// until all groups are `Committed`. A repetition does not extend a hold.
    Hold,
    /// Ends the holds. Send it only when all groups are `Committed`, and repeat it until all are `Unbroken`.
    Release,
    /// Asks whether the pinned checkpoints can be read yet. It also works for checkpoints that [`BackupAction::Pin`]
    /// has pinned.
    Look,
    /// Keeps the pins of this backup attempt from expiring, by restarting their timeouts on the whole shard. The answer
    /// has no stages.
    Keep,
    /// Ends the holds and removes the pins of the named groups. The answer has no stages.
    Drop,
}

/// The answer to a [`HoldStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldAnswer {
    /// The stage of each group that the request named, in the same order.
    Stages(Vec<HoldStage>),
    /// The answer to [`HoldAction::Measure`].
    Room(CheckpointRoom),
}

/// The progress of a point-in-time backup on one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HoldStage {
    /// The node has no replica of the group, or its replica is not the leader.
    NotLeader,
    /// The replica is still waiting for its own state from a restore.
    BeingRestored,
    /// The replica is the leader, but its state machine has stopped.
    Stopped,
    /// The log is short of space, or the shard has reached its limit of pins.
    NoRoom,
    /// The replica is the leader, but must finish other work first. Repeat the request.
    Busy,
    /// A checkpoint is still being written. Repeat the request.
    Writing {
        /// A counter that grows while the shard writes any checkpoint. The shard writes large checkpoints one at a
        /// time, so the counter may grow while this group's checkpoint still waits.
        progress: u64,
    },
    /// The leader could begin a hold at once.
    Ready,
    /// The leader has appended the checkpoint entry, which is not committed yet.
    Appended,
    /// The checkpoint entry is committed, and is still the last entry of the log. The value is its index.
    Committed(Index),
    /// The hold has ended. The leader waits for a quorum to confirm that it is still the leader.
    Confirming,
    /// The hold has succeeded: when `Release` arrived, the group had committed nothing after the checkpoint entry.
    Unbroken,
    /// The checkpoint is pinned, and can be read.
    Pinned(Box<PinnedState>),
    /// The hold has failed or the pin is gone, for the given reason. Another backup attempt may succeed.
    Lost(String),
}

/// The description of a state that is pinned for a backup. The node computed the size and the hash while it encoded the
/// state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PinnedState {
    /// The index of the last entry that was applied to the state.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// The history of the group (the list of its forced recoveries) at that entry.
    pub history: History,
    /// The number of chunks of the state.
    pub chunks: u32,
    /// The size of the state.
    pub bytes: u64,
    /// The XXH3-128 hash of the state.
    pub hash: u128,
    /// The approximate size of the state's kept entries (the log entries that the machine keeps as part of the state).
    pub kept_bytes: u64,
}

/// The space that new checkpoints would need on one shard, and the capacity that is available for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckpointRoom {
    /// For each group that the request named, the approximate size of its next checkpoint. It is 0 for a group that has
    /// no replica on the shard.
    pub checkpoint_bytes: Vec<u64>,
    /// The free space in the log's existing files that can be used before the log begins to refuse commands.
    pub log_bytes: u64,
    /// The number of bytes by which the log's files can grow. The shards of a node may share this space.
    pub disk_bytes: u64,
    /// The number of further checkpoints that the shard can pin.
    pub pins_left: u64,
}

impl HoldStep {
    /// Creates a step for `groups`, which must all belong to one shard. A step without groups goes to the first shard.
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
    /// Returns the description of an empty state at the given entry.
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
