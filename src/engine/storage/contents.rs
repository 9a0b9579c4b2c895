//! Describes what recovery found on disk, so that a [`super::log::Log`] can continue after a restart. *Recovery* is the
//! reading of the log at startup.
//!
//! A shard (one thread of a node) has one log for all its Raft groups. The log is a series of *batches*. Each batch is
//! one durable write, and is numbered by its *sequence*. Batches are stored in files of a fixed size, the *segments*. A
//! segment's file can be reused, and its *generation* counts the uses.
//!
//! Recovery ends by writing the *restart batch*, which records where the log ended before the restart. The restart
//! batch is already durable when the `Log` receives the `LogContents`.

use crate::storage::device::disk::Disk;
use crate::storage::format::log_manifest::SegmentEntry;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::payload::CheckpointPointer;
use crate::storage::format::witness::WitnessItem;
use crate::storage::manifest::ManifestFiles;
use crate::storage::memory::index::TailIndex;
use crate::storage::memory::kept_addresses::KeptAddresses;
use margay_raft::{HardState, Position};
use margay_types::{GroupId, Incarnation, Index, ReplicaNumber};
use std::path::PathBuf;

/// A segment that holds batches.
#[derive(Clone, Debug)]
pub struct LiveSegment<F> {
    /// The number of the segment's file, and its generation.
    pub name: SegmentName,
    /// The open file.
    pub file: F,
    /// The sequence of the first batch in the segment.
    pub first_sequence: u64,
    /// The sequence of the segment's last batch. Any batches that recovery discarded do not count.
    pub last_sequence: u64,
    /// The hash of the header of the batch `last_sequence`.
    pub last_hash: HeaderHash,
    /// Whether the segment must not be freed, because the repair of a damaged replica may need its records.
    /// `Log::release_held_segments` clears this flag.
    pub is_held: bool,
    /// Whether a record in this segment, such as a truncation, cancels records in older segments. Such a segment is
    /// freed only after the older ones. Otherwise the cancelled records would reappear at the next recovery.
    pub has_cancellations: bool,
}

/// A preallocated file that is ready for new batches. The log's manifest (its list of segments) already includes it.
#[derive(Clone, Debug)]
pub struct SpareSegment<F> {
    /// The number of the file, and the generation that the file will have when the log writes to it.
    pub name: SegmentName,
    /// The open file.
    pub file: F,
}

/// The location of one record on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordAddress {
    /// The number of the segment that holds the record.
    pub segment: u32,
    /// The offset of the record in the segment, in bytes.
    pub offset: u32,
    /// The size of the record in bytes, including padding.
    pub length: u32,
    /// The sequence of the batch that contains the record.
    pub sequence: u64,
}

/// The location of a replica's newest checkpoint (snapshot) in the log.
///
/// A checkpoint is stored as *chunk* records with the data, followed by a *pointer* record that completes the
/// checkpoint. A new replica has no such records yet. Its checkpoint is its `created` record, which describes the
/// initial state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredCheckpoint {
    /// The content of the pointer record. `None` while the `created` record is the checkpoint.
    pub pointer: Option<CheckpointPointer>,
    /// The location of the pointer record, or of the `created` record if there is no pointer.
    pub address: RecordAddress,
    /// The locations of the chunk records, indexed by chunk number.
    pub chunks: Vec<RecordAddress>,
}

impl StoredCheckpoint {
    /// Returns the total size of the checkpoint's records, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let addresses = self.chunks.iter().chain([&self.address]);
        addresses.map(|address| u64::from(address.length)).sum()
    }
}

/// The identity of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaIdentity {
    /// The identity of the data directory in which the replica was created.
    pub incarnation: Incarnation,
    /// The number of the replica in its group.
    pub replica: ReplicaNumber,
    /// A number that changes when an operator forces the group to continue without its quorum. It is 0 until then. It
    /// has nothing to do with the recovery of the log at startup.
    pub recovery_number: u32,
}

/// The stored state of one replica, as recovery found it.
#[derive(Clone, Debug)]
pub struct GroupContents {
    /// The id of the replica's group.
    pub group: GroupId,
    /// The identity of the replica.
    pub identity: ReplicaIdentity,
    /// The replica's persistent Raft state, such as its term and vote.
    pub hard_state: HardState,
    /// The terms and acknowledged entries of the other members, as this replica last recorded them. They are used to
    /// detect a member whose disk was rolled back. The `raft` crate defines the encoding.
    pub recollections: Vec<u8>,
    /// The term and index of the last entry, or of the checkpoint if there are no entries after it.
    pub last: Position,
    /// The term and index of the last entry that the log has discarded because a checkpoint covers it. All later
    /// entries are in the log.
    pub floor: Position,
    /// The log indexes of the replica's membership configurations, in ascending order. The first one belongs to the
    /// configuration that is in force at the checkpoint.
    pub configurations: Vec<Index>,
    /// The newest checkpoint of the replica.
    pub checkpoint: StoredCheckpoint,
    /// The locations of the replica's newest entries. They are consecutive, and end at `last`.
    pub(crate) tail: TailIndex,
    /// The locations of the entries that the state machine may *keep* as part of its state. Kept entries stay on disk
    /// even after a checkpoint covers their index.
    pub(crate) kept: KeptAddresses,
}

/// The recovered contents of one log: its files, and the replicas that they hold.
#[derive(Debug)]
pub struct LogContents<D: Disk> {
    /// The random id that the log writes into its headers.
    pub log_id: u32,
    /// The directory with the log's files.
    pub directory: PathBuf,
    /// The size of each segment, in bytes.
    pub segment_bytes: u64,
    /// The files of the log's manifest, which lists the segments.
    pub manifest: ManifestFiles<D>,
    /// The number that identifies this run of the process in the batches that it writes. It is greater than the epoch
    /// of every batch that recovery found.
    pub recovery_epoch: u64,
    /// The description of the restart batch, for the next *witness*. A witness is a record by which a later batch
    /// confirms that earlier batches became durable.
    pub restart_batch: WitnessItem,
    /// The sequence of the last batch whose durability is confirmed by a later durable batch. After a recovery, this is
    /// the batch just before the restart batch.
    pub covered_sequence: u64,
    /// The segments that hold batches, oldest first. The restart batch is the last batch of the last segment.
    pub segments: Vec<LiveSegment<D::File>>,
    /// The spare segments, in which the log can continue.
    pub spares: Vec<SpareSegment<D::File>>,
    /// The *lost* segments: their files are missing or unreadable, or all their batches are lost. They are not reused.
    /// The manifest keeps listing them until `Log::release_held_segments` is called.
    pub lost_segments: Vec<SegmentEntry>,
    /// Whether a segment is lost, and recovery could not tell which batches it held, if any. The log then frees
    /// segments oldest first. Freeing one out of order would leave a gap in the sequences, which the next recovery
    /// could mistake for the lost batches.
    pub has_unidentified_loss: bool,
    /// The replicas in this log, sorted by group. Damaged replicas are left out.
    pub groups: Vec<GroupContents>,
}
