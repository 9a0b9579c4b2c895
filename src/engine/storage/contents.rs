//! The result of recovery: everything that a [`super::log::Log`] needs to continue where an earlier process life ended.
//!
//! At this point the restart batch is already durable. It is the last batch of `segments`.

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
    /// Number of the file, and its generation.
    pub name: SegmentName,
    /// The open file.
    pub file: F,
    /// Sequence of the first batch.
    pub first_sequence: u64,
    /// Sequence of the last batch that counts.
    pub last_sequence: u64,
    /// Hash of that batch's header.
    pub last_hash: HeaderHash,
    /// The segment has records of a damaged group that does not serve. Neither this segment nor any later one is freed
    /// in this process life.
    pub is_held: bool,
    /// A record in this segment cancels records in older segments, so this one is freed only after them.
    pub has_cancellations: bool,
}

/// A spare segment. The manifest lists it, and it holds no batches.
#[derive(Clone, Debug)]
pub struct SpareSegment<F> {
    /// Number of the file, and the generation in which it would be used.
    pub name: SegmentName,
    /// The open file.
    pub file: F,
}

/// The place of one record in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordAddress {
    /// Number of the segment.
    pub segment: u32,
    /// Offset of the record in the segment.
    pub offset: u32,
    /// Bytes of the record, including padding.
    pub length: u32,
    /// Sequence of the batch that contains the record.
    pub sequence: u64,
}

/// The newest checkpoint of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredCheckpoint {
    /// Content of the checkpoint's pointer. `None` while the `created` record is the checkpoint.
    pub pointer: Option<CheckpointPointer>,
    /// Place of the pointer, or of the `created` record.
    pub address: RecordAddress,
    /// Places of the chunks, by chunk number.
    pub chunks: Vec<RecordAddress>,
}

impl StoredCheckpoint {
    /// Bytes of all records of the checkpoint.
    pub(crate) fn bytes(&self) -> u64 {
        let addresses = self.chunks.iter().chain([&self.address]);
        addresses.map(|address| u64::from(address.length)).sum()
    }
}

/// The identity of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaIdentity {
    /// The data directory of the replica.
    pub incarnation: Incarnation,
    /// Number of the replica in its group.
    pub replica: ReplicaNumber,
    /// How many forced recoveries the group has had.
    pub recovery_number: u32,
}

/// A replica as recovery found it.
#[derive(Clone, Debug)]
pub struct GroupContents {
    /// Id of the replica's group.
    pub group: GroupId,
    /// Data directory, number and recovery number of the replica.
    pub identity: ReplicaIdentity,
    /// Term and vote of the group.
    pub hard_state: HardState,
    /// What the replica remembers of the other members.
    pub recollections: Vec<u8>,
    /// Position of the last entry, or of the checkpoint if there are no entries after it.
    pub last: Position,
    /// The last released position. Its term is known, and all entries after it are in the log.
    pub floor: Position,
    /// Indexes of the configurations in the log, in order. The first is the one in force at the checkpoint.
    pub configurations: Vec<Index>,
    /// The newest checkpoint of the replica.
    pub checkpoint: StoredCheckpoint,
    /// The places of the entries, without a gap.
    pub(crate) tail: TailIndex,
    /// The places of all entries that may be kept.
    pub(crate) kept: KeptAddresses,
}

/// Everything that a log has on its disk.
#[derive(Debug)]
pub struct LogContents<D: Disk> {
    /// Id of the log.
    pub log_id: u32,
    /// Directory of the log.
    pub directory: PathBuf,
    /// Size of each segment.
    pub segment_bytes: u64,
    /// The open manifest of the log.
    pub manifest: ManifestFiles<D>,
    /// Recovery epoch of this process life.
    pub recovery_epoch: u64,
    /// The restart batch, in the form in which a witness describes it.
    pub restart: WitnessItem,
    /// The last covered batch. The witness of the restart batch covers everything before it.
    pub covered_sequence: u64,
    /// Segments in order of use. The restart batch is the last batch of the last segment.
    pub segments: Vec<LiveSegment<D::File>>,
    /// Segments that can be used next.
    pub spares: Vec<SpareSegment<D::File>>,
    /// Segments that lost all their batches. The manifest keeps listing them as they are. They are neither freed nor
    /// reused in this process life.
    pub held: Vec<SegmentEntry>,
    /// Something in the log is damaged or lost, so segments are freed oldest first.
    pub is_damaged: bool,
    /// The replicas in this log, by group.
    pub groups: Vec<GroupContents>,
}
