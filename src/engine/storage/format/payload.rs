//! Encodes and parses the payloads of most log records that are not Raft entries.
//!
//! Replicas store everything in the log, so it also holds votes, truncations and checkpoints (snapshots). These records
//! have the same header as entries, but give the header's fields their own meanings.
//!
//! The header's `time` holds the number of the *batch* (one durable write of the log) in which the record was first
//! written. That number is called the batch's *sequence*. The meanings of `term` and `index` depend on the
//! `RecordKind`:
//!
//! ```text
//!  kind               term                index                     payload
//!  Created            recovery number     0                         CreatedLayout, machine name, description
//!  HardState          current term        0                         HardStateLayout
//!  Head               current term        last index                HeadLayout
//!  Truncation         0                   first removed index       empty
//!  Marks              0                   greatest `released_by`    one MarkLayout for each mark
//!  CheckpointChunk    0                   index of the checkpoint   ChunkLayout, data
//!  CheckpointPointer  term at that index  index of the checkpoint   PointerLayout
//!  Relocated          0                   0                         copies of entry records
//!  GroupRemoved       0                   0                         empty
//!  Recollections      0                   0                         encoded by the `raft` crate
//!  Accepted           0                   first removed index       empty
//!  Recovered          recovery number     0                         empty
//!  Restart            0                   `last_kept`               RestartLayout
//! ```
//!
//! The `...Layout` structs in this file give the exact bytes. They have no implicit padding, and their numbers are
//! little-endian.

use crate::storage::format::names::HeaderHash;
use crate::storage::format::record::{RecordKind, RecordView};
use margay_raft::{HardState, Position, Standing};
use margay_types::{BootId, Incarnation, Index, ReplicaNumber, Term};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Encodes an optional replica number. `None` becomes 0.
fn number(replica: Option<ReplicaNumber>) -> U16 {
    U16::new(replica.map_or(0, ReplicaNumber::number))
}

/// Decodes an optional replica number. 0 becomes `None`.
fn replica(number: U16) -> Option<ReplicaNumber> {
    (number.get() != 0).then(|| ReplicaNumber::new(number.get()))
}

/// Records the creation of a replica. It describes the initial state, and so serves as the replica's checkpoint at
/// index 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedRecord {
    /// The identity of the data directory in which the replica was created.
    pub incarnation: Incarnation,
    /// Number of the replica in its group.
    pub replica: ReplicaNumber,
    /// A number that changes when an operator forces the group to continue without its quorum (a *forced recovery*). It
    /// is 0 until then. It distinguishes the group after such a recovery from the group before it.
    pub recovery_number: u32,
    /// The name of the group's state machine.
    pub machine: String,
    /// The group's version, options and initial configuration. Storage does not interpret these bytes.
    pub description: Vec<u8>,
}

/// The on-disk layout of the fixed start of a `created` record's payload.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct CreatedLayout {
    replica: U16,
    zero: U16,
    machine_length: U32,
    incarnation: [u8; 16],
}

impl CreatedRecord {
    /// Encodes the payload. The caller stores the recovery number in the `term` field of the record's header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let length = u32::try_from(self.machine.len()).expect("the name of a machine is short");
        let layout = CreatedLayout {
            replica: U16::new(self.replica.number()),
            zero: U16::ZERO,
            machine_length: U32::new(length),
            incarnation: self.incarnation.bytes(),
        };
        [
            layout.as_bytes(),
            self.machine.as_bytes(),
            &self.description,
        ]
        .concat()
    }

    /// Parses a `created` record. Returns `None` if the record has another kind or invalid values.
    #[must_use]
    pub fn parse(record: &RecordView<'_>) -> Option<Self> {
        if record.kind() != RecordKind::Created {
            return None;
        }
        let (layout, rest) = CreatedLayout::ref_from_prefix(record.payload()).ok()?;
        let length = usize::try_from(layout.machine_length.get()).ok()?;
        let (machine, description) = rest.split_at_checked(length)?;
        Some(Self {
            incarnation: Incarnation::new(layout.incarnation),
            replica: replica(layout.replica)?,
            recovery_number: record.term().number(),
            machine: std::str::from_utf8(machine).ok()?.to_owned(),
            description: description.to_vec(),
        })
    }
}

/// The on-disk layout of a hard state's payload.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HardStateLayout {
    voted_for: U16,
    /// Whether the replica counts towards quorums (`Standing`).
    standing: U16,
    /// `HardState::copied_to`: the member that was sent a snapshot before a majority had confirmed the snapshot's
    /// contents. 0 if there is no such member.
    copied_to: U16,
    zero: U16,
}

/// Encodes the payload of a hard state, which is a replica's persistent Raft state. The caller stores the term in the
/// record's header.
#[must_use]
pub fn encode_hard_state(hard_state: &HardState) -> [u8; 8] {
    let layout = HardStateLayout {
        voted_for: number(hard_state.voted_for),
        standing: U16::new(hard_state.standing.number()),
        copied_to: number(hard_state.copied_to),
        zero: U16::ZERO,
    };
    zerocopy::transmute!(layout)
}

/// Parses a hard state record. Returns `None` if the record has another kind or invalid values.
#[must_use]
pub fn parse_hard_state(record: &RecordView<'_>) -> Option<HardState> {
    let layout = HardStateLayout::ref_from_bytes(record.payload()).ok()?;
    if record.kind() != RecordKind::HardState {
        return None;
    }
    Some(HardState {
        term: record.term(),
        voted_for: replica(layout.voted_for),
        standing: Standing::from_number(layout.standing.get())?,
        copied_to: replica(layout.copied_to),
    })
}

/// A summary of a replica's state. The log repeats it in each of its files (segments), so that old segments can be
/// freed without losing the replica's term and vote.
///
/// The payload has this layout:
///
/// ```text
///  offset  size  field
///       0    16  incarnation
///      16     2  replica
///      18     2  hard_state.voted_for
///      20     4  last.term
///      24     8  index of the checkpoint
///      32     8  stream_epoch
///      40     8  index of the configuration
///      48     4  recovery_number
///      52     2  hard_state.standing
///      54     2  hard_state.copied_to
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadRecord {
    /// The identity of the data directory in which the replica was created.
    pub incarnation: Incarnation,
    /// Number of the replica in its group.
    pub replica: ReplicaNumber,
    /// The replica's recovery number, which changes with each forced recovery of the group.
    pub recovery_number: u32,
    /// The replica's persistent Raft state, such as its term and vote.
    pub hard_state: HardState,
    /// The term and index of the replica's last entry.
    pub last: Position,
    /// The index of the replica's newest checkpoint; 0 if the `created` record is its checkpoint.
    pub checkpoint: Index,
    /// The number of checkpoints that the replica has installed from other members or a backup; see
    /// `CheckpointPointer::stream_epoch`.
    pub stream_epoch: u64,
    /// The index of the newest membership configuration in the replica's log, which may be uncommitted.
    pub configuration: Index,
}

/// The on-disk layout of a head record's payload, as listed at `HeadRecord`.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeadLayout {
    incarnation: [u8; 16],
    replica: U16,
    voted_for: U16,
    last_term: U32,
    checkpoint: U64,
    stream_epoch: U64,
    configuration: U64,
    recovery_number: U32,
    standing: U16,
    copied_to: U16,
}

/// The size of a head record's payload, in bytes.
pub const HEAD_BYTES: usize = 56;
const _: () = assert!(size_of::<HeadLayout>() == HEAD_BYTES);

impl HeadRecord {
    /// Encodes the payload. The caller stores the hard state's term and the last index in the record's header.
    #[must_use]
    pub fn encode(&self) -> [u8; HEAD_BYTES] {
        let layout = HeadLayout {
            incarnation: self.incarnation.bytes(),
            replica: U16::new(self.replica.number()),
            voted_for: number(self.hard_state.voted_for),
            last_term: U32::new(self.last.term.number()),
            checkpoint: U64::new(self.checkpoint.number()),
            stream_epoch: U64::new(self.stream_epoch),
            configuration: U64::new(self.configuration.number()),
            recovery_number: U32::new(self.recovery_number),
            standing: U16::new(self.hard_state.standing.number()),
            copied_to: number(self.hard_state.copied_to),
        };
        zerocopy::transmute!(layout)
    }

    /// Parses a head record. Returns `None` if the record has another kind or invalid values.
    #[must_use]
    pub fn parse(record: &RecordView<'_>) -> Option<Self> {
        let layout = HeadLayout::ref_from_bytes(record.payload()).ok()?;
        if record.kind() != RecordKind::Head {
            return None;
        }
        Some(Self {
            incarnation: Incarnation::new(layout.incarnation),
            replica: replica(layout.replica)?,
            recovery_number: layout.recovery_number.get(),
            hard_state: HardState {
                term: record.term(),
                voted_for: replica(layout.voted_for),
                standing: Standing::from_number(layout.standing.get())?,
                copied_to: replica(layout.copied_to),
            },
            last: Position {
                term: Term::new(layout.last_term.get()),
                index: record.index(),
            },
            checkpoint: Index::new(layout.checkpoint.get()),
            stream_epoch: layout.stream_epoch.get(),
            configuration: Index::new(layout.configuration.get()),
        })
    }
}

/// An item of a `marks` record. It says that the state machine no longer needs one part of an entry.
///
/// These records are defined by the format, but unused: the server does not write them, and recovery ignores their
/// content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReleaseMark {
    /// The index of the entry that contains the part.
    pub index: Index,
    /// Number of the part in its entry.
    pub part: u16,
    /// The index of the entry whose application made the part unnecessary.
    pub released_by: Index,
}

/// The on-disk layout of one item in a `marks` record.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct MarkLayout {
    index: U64,
    released_by: U64,
    part: U16,
    zero: [u8; 6],
}

/// Encodes the payload of a `marks` record.
#[must_use]
pub fn encode_marks(marks: &[ReleaseMark]) -> Vec<u8> {
    let layouts = marks.iter().map(|mark| MarkLayout {
        index: U64::new(mark.index.number()),
        released_by: U64::new(mark.released_by.number()),
        part: U16::new(mark.part),
        zero: [0; 6],
    });
    layouts
        .flat_map(|layout| layout.as_bytes().to_vec())
        .collect()
}

/// Parses the items of a `marks` record. Returns `None` if the record has another kind or an invalid length.
#[must_use]
pub fn parse_marks(record: &RecordView<'_>) -> Option<Vec<ReleaseMark>> {
    let layouts = <[MarkLayout]>::ref_from_bytes(record.payload()).ok()?;
    let is_expected_kind = record.kind() == RecordKind::Marks;
    is_expected_kind.then(|| {
        let marks = layouts.iter().map(|layout| ReleaseMark {
            index: Index::new(layout.index.get()),
            part: layout.part.get(),
            released_by: Index::new(layout.released_by.get()),
        });
        marks.collect()
    })
}

/// The size of an encoded [`ChunkHeader`], in bytes.
pub const CHUNK_HEADER_BYTES: usize = 16;
const _: () = assert!(size_of::<ChunkLayout>() == CHUNK_HEADER_BYTES);

/// The start of the payload of a chunk record, which holds one piece of a checkpoint. The chunk's data follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkHeader {
    /// The stream epoch of the checkpoint that the chunk belongs to; see `CheckpointPointer::stream_epoch`.
    pub stream_epoch: u64,
    /// The number of the chunk in its checkpoint, starting at 0.
    pub number: u32,
}

/// The on-disk layout of a `ChunkHeader`.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct ChunkLayout {
    stream_epoch: U64,
    number: U32,
    zero: U32,
}

impl ChunkHeader {
    /// Encodes the header.
    #[must_use]
    pub fn encode(&self) -> [u8; CHUNK_HEADER_BYTES] {
        let layout = ChunkLayout {
            stream_epoch: U64::new(self.stream_epoch),
            number: U32::new(self.number),
            zero: U32::ZERO,
        };
        zerocopy::transmute!(layout)
    }

    /// Parses a chunk record, and returns its header and the chunk's data. Returns `None` if the record has another
    /// kind or is too short.
    #[must_use]
    pub fn parse<'a>(record: &RecordView<'a>) -> Option<(Self, &'a [u8])> {
        let (layout, bytes) = ChunkLayout::ref_from_prefix(record.payload()).ok()?;
        let is_expected_kind = record.kind() == RecordKind::CheckpointChunk;
        let header = Self {
            stream_epoch: layout.stream_epoch.get(),
            number: layout.number.get(),
        };
        is_expected_kind.then_some((header, bytes))
    }
}

/// What a replica does with its entries after a checkpoint's index, when it installs that checkpoint from another
/// member or a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailAction {
    /// The entries stay, because the replica's log matches the checkpoint.
    Keep,
    /// The entries are removed.
    Remove,
}

/// The record that completes a checkpoint. It is written after the checkpoint's chunks. The entries up to the
/// checkpoint's index may be freed once a later durable batch has confirmed that this record is durable.
///
/// The concatenated data of the chunks is called the checkpoint's *stream*.
///
/// The payload has this layout:
///
/// ```text
///  offset  size  field
///       0     8  stream epoch
///       8     8  install sequence
///      16     8  size of the stream
///      24     4  number of chunks
///      28     2  replica
///      30     1  tail action: 0 keeps the entries, 1 removes them
///      31     1  zero
///      32    16  stream hash
///      48    16  live hash
///      64    16  effect chain
///      80     8  index of the floor
///      88     4  term of the floor
///      92     4  zero
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointPointer {
    /// The term and index of the last entry that the checkpoint includes.
    pub at: Position,
    /// The term and index of the last entry that the log had discarded when the pointer was written. A leader needs
    /// this term to replicate to a member whose log ends at that entry. Equals `at` in an installed checkpoint.
    pub floor: Position,
    /// The number of checkpoints that the replica has installed from other members or a backup. A checkpoint that the
    /// replica takes itself leaves the number unchanged. To find the newest checkpoint, recovery compares this number
    /// first, and then the index.
    pub stream_epoch: u64,
    /// For a checkpoint that was installed from another member or a backup, the sequence that the log's next new batch
    /// had at the time of the installation. In earlier batches, the entries up to `at` are obsolete.
    ///
    /// 0 for a checkpoint that the replica took itself.
    pub install_sequence: u64,
    /// The total size of the chunks' data, in bytes.
    pub stream_bytes: u64,
    /// The number of chunks.
    pub chunk_count: u32,
    /// The replica that the checkpoint belongs to.
    pub replica: ReplicaNumber,
    /// What happens to the entries after an installed checkpoint. `Keep` for a checkpoint that the replica took itself.
    pub tail_action: TailAction,
    /// The 128-bit hash of the chunks' data.
    pub stream_hash: [u8; 16],
    /// Unused, and written as zeros. Reserved for a hash of the *live* entries: those that the state machine keeps as
    /// part of its state.
    pub live_hash: [u8; 16],
    /// A running hash of the state machine's *effects* up to the checkpoint: its outputs, events and timer changes.
    /// Replicas compare this hash to detect divergence.
    pub effect_chain: [u8; 16],
}

/// The on-disk layout of a pointer's payload, as listed at `CheckpointPointer`.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct PointerLayout {
    stream_epoch: U64,
    install_sequence: U64,
    stream_bytes: U64,
    chunk_count: U32,
    replica: U16,
    tail_action: u8,
    zero: u8,
    stream_hash: [u8; 16],
    live_hash: [u8; 16],
    effect_chain: [u8; 16],
    floor_index: U64,
    floor_term: U32,
    zero_2: U32,
}

/// The size of a checkpoint pointer's payload, in bytes.
pub const POINTER_BYTES: usize = 96;
const _: () = assert!(size_of::<PointerLayout>() == POINTER_BYTES);

impl CheckpointPointer {
    /// Encodes the payload. The caller stores the term and index of `at` in the record's header.
    #[must_use]
    pub fn encode(&self) -> [u8; POINTER_BYTES] {
        let layout = PointerLayout {
            stream_epoch: U64::new(self.stream_epoch),
            install_sequence: U64::new(self.install_sequence),
            stream_bytes: U64::new(self.stream_bytes),
            chunk_count: U32::new(self.chunk_count),
            replica: U16::new(self.replica.number()),
            tail_action: match self.tail_action {
                TailAction::Keep => 0,
                TailAction::Remove => 1,
            },
            zero: 0,
            stream_hash: self.stream_hash,
            live_hash: self.live_hash,
            effect_chain: self.effect_chain,
            floor_index: U64::new(self.floor.index.number()),
            floor_term: U32::new(self.floor.term.number()),
            zero_2: U32::ZERO,
        };
        zerocopy::transmute!(layout)
    }

    /// Parses a checkpoint pointer. Returns `None` if the record has another kind or invalid values.
    #[must_use]
    pub fn parse(record: &RecordView<'_>) -> Option<Self> {
        let layout = PointerLayout::ref_from_bytes(record.payload()).ok()?;
        if record.kind() != RecordKind::CheckpointPointer {
            return None;
        }
        let tail_action = match layout.tail_action {
            0 => TailAction::Keep,
            1 => TailAction::Remove,
            _ => return None,
        };
        Some(Self {
            at: record.position(),
            floor: Position {
                term: Term::new(layout.floor_term.get()),
                index: Index::new(layout.floor_index.get()),
            },
            stream_epoch: layout.stream_epoch.get(),
            install_sequence: layout.install_sequence.get(),
            stream_bytes: layout.stream_bytes.get(),
            chunk_count: layout.chunk_count.get(),
            replica: replica(layout.replica)?,
            tail_action,
            stream_hash: layout.stream_hash,
            live_hash: layout.live_hash,
            effect_chain: layout.effect_chain,
        })
    }
}

/// Marks the start of a run of the process, and records where the batches of earlier runs end. It is in the first batch
/// that the new run makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartRecord {
    /// The sequence of the last batch that recovery accepted as part of the log; 0 if there is none.
    pub last_kept: u64,
    /// The hash of the header of the batch `last_kept`; zero if there is no such batch, or its hash is lost.
    pub last_hash: HeaderHash,
    /// The random id of this process run.
    pub boot_id: BootId,
    /// The number that identifies this run of the process in its batches. It is greater than the epoch of the earlier
    /// batches.
    pub recovery_epoch: u64,
}

/// The on-disk layout of a restart record's payload.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct RestartLayout {
    last_hash: [u8; 16],
    boot_id: U64,
    recovery_epoch: U64,
}

impl RestartRecord {
    /// Encodes the payload. The caller stores `last_kept` in the `index` field of the record's header.
    #[must_use]
    pub fn encode(&self) -> [u8; 32] {
        let layout = RestartLayout {
            last_hash: self.last_hash.0,
            boot_id: U64::new(self.boot_id.number()),
            recovery_epoch: U64::new(self.recovery_epoch),
        };
        zerocopy::transmute!(layout)
    }

    /// Parses a restart record. Returns `None` if the record has another kind or an invalid length.
    #[must_use]
    pub fn parse(record: &RecordView<'_>) -> Option<Self> {
        let layout = RestartLayout::ref_from_bytes(record.payload()).ok()?;
        let is_expected_kind = record.kind() == RecordKind::Restart;
        is_expected_kind.then(|| Self {
            last_kept: record.index().number(),
            last_hash: HeaderHash(layout.last_hash),
            boot_id: BootId::new(layout.boot_id.get()),
            recovery_epoch: layout.recovery_epoch.get(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::record;
    use crate::storage::format::record::RecordFields;
    use margay_types::GroupId;

    fn record(kind: RecordKind, term: u32, index: u64, payload: &[u8]) -> Vec<u8> {
        let fields = RecordFields {
            kind,
            group: GroupId::new(1),
            term: Term::new(term),
            index: Index::new(index),
            time: 9,
        };
        record::encode(&fields, payload)
    }

    fn pointer() -> CheckpointPointer {
        CheckpointPointer {
            at: Position {
                term: Term::new(3),
                index: Index::new(4),
            },
            floor: Position {
                term: Term::new(1),
                index: Index::new(2),
            },
            stream_epoch: 5,
            install_sequence: 6,
            stream_bytes: 7,
            chunk_count: 8,
            replica: ReplicaNumber::new(9),
            tail_action: TailAction::Remove,
            stream_hash: [0xAA; 16],
            live_hash: [0xBB; 16],
            effect_chain: [0xCC; 16],
        }
    }

    fn head() -> HeadRecord {
        HeadRecord {
            incarnation: Incarnation::new([0xDD; 16]),
            replica: ReplicaNumber::new(2),
            recovery_number: 1,
            hard_state: HardState {
                term: Term::new(3),
                voted_for: Some(ReplicaNumber::new(4)),
                ..HardState::default()
            },
            last: Position {
                term: Term::new(2),
                index: Index::new(5),
            },
            checkpoint: Index::new(6),
            stream_epoch: 7,
            configuration: Index::new(8),
        }
    }

    #[test]
    fn the_pointer_and_head_encodings_are_stable() {
        let mut golden = vec![
            5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0,
        ];
        golden.extend([8, 0, 0, 0, 9, 0, 1, 0]);
        golden.extend([[0xAA; 16], [0xBB; 16], [0xCC; 16]].concat());
        golden.extend([2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(pointer().encode()[..], golden);
        let mut golden = vec![0xDD; 16];
        golden.extend([
            2, 0, 4, 0, 2, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0,
        ]);
        golden.extend([8, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(head().encode()[..], golden);
    }

    #[test]
    fn the_encodings_of_small_payloads_are_stable() {
        let hard_state = HardState {
            term: Term::new(1),
            voted_for: Some(ReplicaNumber::new(2)),
            ..HardState::default()
        };
        assert_eq!(encode_hard_state(&hard_state), [2, 0, 0, 0, 0, 0, 0, 0]);
        let fenced = HardState {
            standing: Standing::Fenced,
            ..hard_state
        };
        assert_eq!(encode_hard_state(&fenced), [2, 0, 1, 0, 0, 0, 0, 0]);
        let mark = ReleaseMark {
            index: Index::new(1),
            part: 2,
            released_by: Index::new(3),
        };
        let golden = [
            1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0,
        ];
        assert_eq!(encode_marks(&[mark]), golden);
        let chunk = ChunkHeader {
            stream_epoch: 1,
            number: 2,
        };
        assert_eq!(
            chunk.encode(),
            [1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]
        );
        let restart = RestartRecord {
            last_kept: 1,
            last_hash: HeaderHash([0xEE; 16]),
            boot_id: BootId::new(2),
            recovery_epoch: 3,
        };
        let mut golden = vec![0xEE; 16];
        golden.extend([2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(restart.encode()[..], golden);
        let bytes = record(RecordKind::Restart, 0, 1, &golden);
        assert_eq!(
            RestartRecord::parse(&RecordView::parse(&bytes).unwrap()),
            Some(restart)
        );
    }

    #[test]
    fn payloads_round_trip() {
        let bytes = record(RecordKind::CheckpointPointer, 3, 4, &pointer().encode());
        let view = RecordView::parse(&bytes).unwrap();
        assert_eq!(CheckpointPointer::parse(&view), Some(pointer()));
        assert_eq!(HeadRecord::parse(&view), None, "of another kind");
        let bytes = record(RecordKind::Head, 3, 5, &head().encode());
        assert_eq!(
            HeadRecord::parse(&RecordView::parse(&bytes).unwrap()),
            Some(head())
        );
        let marks = [ReleaseMark {
            index: Index::new(1),
            part: 2,
            released_by: Index::new(3),
        }; 2];
        let bytes = record(RecordKind::Marks, 0, 3, &encode_marks(&marks));
        assert_eq!(
            parse_marks(&RecordView::parse(&bytes).unwrap()),
            Some(marks.to_vec())
        );
    }

    #[test]
    fn a_created_record_round_trips_and_truncations_are_refused() {
        let created = CreatedRecord {
            incarnation: Incarnation::new([1; 16]),
            replica: ReplicaNumber::new(2),
            recovery_number: 0,
            machine: "bench".to_owned(),
            description: vec![3, 4],
        };
        let payload = created.encode();
        let bytes = record(RecordKind::Created, 0, 0, &payload);
        assert_eq!(
            CreatedRecord::parse(&RecordView::parse(&bytes).unwrap()),
            Some(created)
        );
        for length in 0..29 {
            let bytes = record(RecordKind::Created, 0, 0, &payload[..length]);
            assert_eq!(
                CreatedRecord::parse(&RecordView::parse(&bytes).unwrap()),
                None,
                "{length}"
            );
        }
    }

    #[test]
    fn replica_number_zero_parses_as_none() {
        let bytes = record(RecordKind::HardState, 7, 0, &[0; 8]);
        let hard_state = parse_hard_state(&RecordView::parse(&bytes).unwrap());
        assert_eq!(
            hard_state,
            Some(HardState {
                term: Term::new(7),
                ..HardState::default()
            })
        );
    }
}
