//! Encodes and parses the *directory* of a batch, a compact list of the batch's records. A batch is one durable write
//! of the log, and is numbered by its *sequence*.
//!
//! The header of a damaged record cannot be trusted. With the directory, recovery can still identify the group, term
//! and index of such a record. In case the directory is damaged too, a later batch stores a copy of it in a *witness*
//! record.
//!
//! The directory follows the records in the batch. Its size is unknown while the batch fills, and the records cannot be
//! moved later, because they are already being sent to followers.
//!
//! A directory consists of a header and a list of *runs*. Each run describes adjacent records.
//!
//! ```text
//!  0        4        8                16
//!  ┌────────┬────────┬────────────────┬───────┬───────┬─────
//!  │checksum│ # runs │ batch sequence │ run 0 │ run 1 │ ...
//!  │ u32    │ u32    │ u64            │ 32 B  │ 32 B  │
//!  └────────┴────────┴────────────────┴───────┴───────┴─────
//!  run:
//!  0        4        8                16       20       24       28       32
//!  ┌────────┬────────┬────────────────┬────────┬────────┬────────┬────────┐
//!  │ group  │ term   │ first index    │ count  │ offset │ bytes  │ class  │
//!  │ u32    │ u32    │ u64            │ u32    │ u32    │ u32    │ u32    │
//!  └────────┴────────┴────────────────┴────────┴────────┴────────┴────────┘
//! ```
//!
//! * A run's `offset` locates its first record, relative to the start of the batch. Together, the runs cover all bytes
//!   between the batch's header and the directory.
//! * Raft entries can share a run if they have consecutive indexes and the same group, term and `RunClass`. Every other
//!   record has a run of its own, with the term and index from the record's header. The batch's own witness follows the
//!   directory, and is not listed.
//! * The checksum covers the rest of the directory.
//! * The batch's header repeats the checksum. Log files are reused, and this keeps a stale directory from being
//!   mistaken for the current one.

use crate::limits;
use crate::storage::format::record::{RECORD_ALIGNMENT, RecordFields, RecordKind};
use margay_raft::EntryKind;
use margay_types::{GroupId, Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The size in bytes of a directory's header, which precedes the runs.
pub const DIRECTORY_HEADER_BYTES: usize = 16;
/// The size of one encoded run, in bytes.
pub const RUN_BYTES: usize = 32;
/// The greatest number of runs in a directory.
pub const RUNS_MAX: usize = (limits::DIRECTORY_BYTES_MAX - DIRECTORY_HEADER_BYTES) / RUN_BYTES;

const _: () = assert!(size_of::<RunLayout>() == RUN_BYTES);
const _: () = assert!(size_of::<HeaderLayout>() == DIRECTORY_HEADER_BYTES);

/// Classifies the records of a run by the consequence of losing them. Recovery uses the class of a damaged record to
/// decide what the record's group may still do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, num_enum::TryFromPrimitive)]
#[repr(u32)]
pub enum RunClass {
    /// Entries that are neither `Configuration` nor `Keeping`. The state machine does not refer to them after it has
    /// applied them.
    Plain = 0,
    /// Entries that change the group's membership. If such an entry is lost, the quorum is unknown.
    Configuration = 1,
    /// Commands that the state machine may *keep*: after applying one, it may go on using the entry in the log as part
    /// of its state.
    Keeping = 2,
    /// A record that identifies a replica or holds its term and vote, such as a hard state. If it is lost, the replica
    /// may forget a vote or a term.
    HardState = 3,
    /// The truncation of a group's log, or the removal of a replica. If it is lost, removed entries may reappear.
    Truncation = 4,
    /// Any other record that is not an entry, such as a part of a checkpoint.
    Other = 5,
    /// A replica's record of its commit progress, and of what the other members have acknowledged. If it is lost,
    /// recovery falls back to an older such record, if there is one.
    Recollections = 6,
    /// Copies of kept entries (see `Keeping`), made so that an old log file can be freed. The replica's checkpoint
    /// lists the kept entries, so recovery can tell whether a lost copy is still needed.
    Relocated = 7,
}

impl RunClass {
    /// Returns the class of the records of `kind`.
    #[must_use]
    pub const fn of(kind: RecordKind) -> Self {
        match kind {
            RecordKind::Entry(EntryKind::Configuration) => Self::Configuration,
            RecordKind::Entry(EntryKind::CommandKeeping) => Self::Keeping,
            RecordKind::Entry(
                EntryKind::NoOp
                | EntryKind::CommandPlain
                | EntryKind::Open
                | EntryKind::Close
                | EntryKind::Expire
                | EntryKind::Refresh
                | EntryKind::Tick
                | EntryKind::Skip
                | EntryKind::Checkpoint
                | EntryKind::Settings,
            ) => Self::Plain,
            RecordKind::Created | RecordKind::HardState | RecordKind::Head | RecordKind::Adopt => {
                Self::HardState
            }
            RecordKind::Truncation | RecordKind::GroupRemoved => Self::Truncation,
            RecordKind::Marks
            | RecordKind::CheckpointChunk
            | RecordKind::CheckpointPointer
            | RecordKind::Witness
            | RecordKind::Restart
            | RecordKind::Accepted
            | RecordKind::Recovered => Self::Other,
            RecordKind::Recollections => Self::Recollections,
            RecordKind::Relocated => Self::Relocated,
        }
    }

    /// Returns whether the records of this class are Raft log entries.
    #[must_use]
    pub const fn is_entries(self) -> bool {
        match self {
            Self::Plain | Self::Configuration | Self::Keeping => true,
            Self::HardState
            | Self::Truncation
            | Self::Other
            | Self::Recollections
            | Self::Relocated => false,
        }
    }

    /// Returns a short name of the class, for both human-readable and machine-readable output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Configuration => "configuration",
            Self::Keeping => "keeping",
            Self::HardState => "hard_state",
            Self::Truncation => "truncation",
            Self::Other => "other",
            Self::Recollections => "recollections",
            Self::Relocated => "copies",
        }
    }

    /// Returns the number that represents the class on disk.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Returns the class that `number` represents on disk, or `None` if the number is unknown.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Self::try_from(number).ok()
    }
}

/// Describes adjacent records of one Raft group in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The group that the records belong to, or `GroupId::LOG` for a record about the log as a whole.
    pub group: GroupId,
    /// Term of all the records.
    pub term: Term,
    /// Index of the first record.
    pub first: Index,
    /// Number of records; at least 1.
    pub count: u32,
    /// Offset of the first record from the start of the batch.
    pub offset: u32,
    /// The total size of the records, in bytes.
    pub bytes: u32,
    /// The class of the records, which says what the consequence of losing them is.
    pub class: RunClass,
}

impl Run {
    /// Creates a run for a single record that starts at `offset` in its batch and has a size of `bytes`.
    #[must_use]
    pub fn of(fields: &RecordFields, offset: u32, bytes: u32) -> Self {
        Self {
            group: fields.group,
            term: fields.term,
            first: fields.index,
            count: 1,
            offset,
            bytes,
            class: RunClass::of(fields.kind),
        }
    }

    /// Returns the index of the last record.
    #[must_use]
    pub const fn last(&self) -> Index {
        self.first.plus(self.count as u64 - 1)
    }

    /// Returns the offset at which the last record ends, relative to the start of the batch.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.offset as u64 + self.bytes as u64
    }

    /// Merges `next` into this run if both consist of entries of the same class, group and term, and `next` directly
    /// follows this run by index and by offset. Returns whether the runs were merged.
    pub fn extend(&mut self, next: &Run) -> bool {
        let can_merge = self.class.is_entries()
            && self.class == next.class
            && self.group == next.group
            && self.term == next.term
            && self.last().next() == next.first
            && self.end() == u64::from(next.offset);
        if can_merge {
            self.count += next.count;
            self.bytes += next.bytes;
        }
        can_merge
    }
}

/// The on-disk layout of a run, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct RunLayout {
    group: U32,
    term: U32,
    first: U64,
    count: U32,
    offset: U32,
    bytes: U32,
    class: U32,
}

/// The on-disk layout of a directory's header, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeaderLayout {
    checksum: U32,
    runs: U32,
    sequence: U64,
}

/// Why a directory cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryError {
    /// The input is too short for the header, or for the number of runs that the header gives. Also returned if that
    /// number exceeds `RUNS_MAX`.
    #[error("a directory of {runs} runs does not fit in {given} bytes")]
    Length {
        /// The number of runs that the header gives; 0 if the header itself is incomplete.
        runs: u32,
        /// The length of the input, in bytes.
        given: usize,
    },
    /// The directory is damaged, or its checksum is not the one in the batch's header. The witness record of a later
    /// batch may have a copy.
    #[error("directory checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the directory.
        stored: u32,
        /// The expected checksum: computed from the bytes, or taken from the batch's header.
        computed: u32,
    },
    /// The directory is intact, but belongs to another batch.
    #[error("the directory belongs to batch {found}")]
    Sequence {
        /// The sequence of the batch that the directory belongs to.
        found: u64,
    },
    /// The checksum is correct, but the run at this position has invalid values. Either a newer version of Margay wrote
    /// the directory, or there is a bug.
    #[error("run {0} of the directory is invalid")]
    Run(usize),
}

/// Returns the size in bytes of a directory with `runs` runs.
#[must_use]
pub const fn directory_bytes(runs: usize) -> usize {
    DIRECTORY_HEADER_BYTES + runs * RUN_BYTES
}

/// Appends the encoded directory of batch `sequence` to `out`, and returns the directory's checksum.
///
/// # Panics
/// Panics if there are more than `RUNS_MAX` runs.
pub fn encode(sequence: u64, runs: &[Run], out: &mut Vec<u8>) -> u32 {
    assert!(
        runs.len() <= RUNS_MAX,
        "{} runs in one directory",
        runs.len()
    );
    let start = out.len();
    let count = u32::try_from(runs.len()).expect("at most RUNS_MAX");
    let header = HeaderLayout {
        checksum: U32::ZERO,
        runs: U32::new(count),
        sequence: U64::new(sequence),
    };
    out.extend_from_slice(header.as_bytes());
    for run in runs {
        let layout = RunLayout {
            group: U32::new(run.group.number()),
            term: U32::new(run.term.number()),
            first: U64::new(run.first.number()),
            count: U32::new(run.count),
            offset: U32::new(run.offset),
            bytes: U32::new(run.bytes),
            class: U32::new(run.class.number()),
        };
        out.extend_from_slice(layout.as_bytes());
    }
    let checksum = crc32c::crc32c(&out[start + 4..]);
    out[start..start + 4].copy_from_slice(&checksum.to_le_bytes());
    checksum
}

/// The parsed and validated list of the records in one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// The sequence of the batch that the directory belongs to.
    pub sequence: u64,
    /// Checksum of the directory. The batch's header repeats it.
    pub checksum: u32,
    /// The runs of the batch, in order of their offsets.
    pub runs: Vec<Run>,
}

impl Directory {
    /// Parses the directory of batch `sequence` at the start of `bytes`.
    ///
    /// # Errors
    /// Fails if the bytes are not an intact and valid directory, or the directory belongs to another batch.
    pub fn parse(bytes: &[u8], sequence: u64) -> Result<Self, DirectoryError> {
        let length_error = |runs| DirectoryError::Length {
            runs,
            given: bytes.len(),
        };
        let (header, _) = HeaderLayout::ref_from_prefix(bytes).map_err(|_| length_error(0))?;
        let count = header.runs.get();
        let runs = usize::try_from(count).ok().filter(|runs| *runs <= RUNS_MAX);
        let runs = runs.ok_or(length_error(count))?;
        let encoded = bytes
            .get(..directory_bytes(runs))
            .ok_or(length_error(count))?;
        let stored = header.checksum.get();
        let computed = crc32c::crc32c(&encoded[4..]);
        if stored != computed {
            return Err(DirectoryError::Checksum { stored, computed });
        }
        if header.sequence.get() != sequence {
            return Err(DirectoryError::Sequence {
                found: header.sequence.get(),
            });
        }
        let (runs, _) = encoded[DIRECTORY_HEADER_BYTES..].as_chunks();
        let runs = runs.iter().enumerate();
        let runs = runs.map(|(number, bytes)| parse_run(bytes).ok_or(DirectoryError::Run(number)));
        Ok(Self {
            sequence,
            checksum: stored,
            runs: runs.collect::<Result<_, _>>()?,
        })
    }

    /// Returns the offset at which the last record ends, relative to the start of the batch. Returns `None` if the
    /// batch has no records.
    #[must_use]
    pub fn records_end(&self) -> Option<u64> {
        self.runs.last().map(Run::end)
    }
}

fn parse_run(bytes: &[u8; RUN_BYTES]) -> Option<Run> {
    let layout = RunLayout::ref_from_bytes(bytes).ok()?;
    let class = RunClass::from_number(layout.class.get())?;
    let (first, count) = (layout.first.get(), layout.count.get());
    let is_aligned = (layout.offset.get() as usize).is_multiple_of(RECORD_ALIGNMENT);
    let is_valid = count > 0 && first.checked_add(u64::from(count)).is_some() && is_aligned;
    is_valid.then(|| Run {
        group: GroupId::new(layout.group.get()),
        term: Term::new(layout.term.get()),
        first: Index::new(first),
        count,
        offset: layout.offset.get(),
        bytes: layout.bytes.get(),
        class,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(first: u64, count: u32, offset: u32, bytes: u32) -> Run {
        Run {
            group: GroupId::new(5),
            term: Term::new(2),
            first: Index::new(first),
            count,
            offset,
            bytes,
            class: RunClass::Plain,
        }
    }

    #[test]
    fn the_directory_encoding_is_stable() {
        let mut bytes = Vec::new();
        let checksum = encode(0x0807_0605_0403_0201, &[run(9, 3, 96, 120)], &mut bytes);
        let golden = [
            1, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 5, 0, 0, 0, 2, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 3,
            0, 0, 0, 96, 0, 0, 0, 120, 0, 0, 0, 0, 0, 0, 0,
        ];
        assert_eq!(bytes[4..], golden);
        assert_eq!(bytes[..4], checksum.to_le_bytes());
        assert_eq!(checksum, crc32c::crc32c(&golden));
    }

    #[test]
    fn a_directory_round_trips() {
        let runs = [run(1, 3, 96, 120), run(9, 1, 216, 40)];
        let mut bytes = Vec::new();
        let checksum = encode(77, &runs, &mut bytes);
        let directory = Directory::parse(&bytes, 77).unwrap();
        assert_eq!(
            (directory.checksum, &directory.runs[..]),
            (checksum, &runs[..])
        );
        assert_eq!(directory.records_end(), Some(256));
    }

    #[test]
    fn the_directory_of_another_batch_is_refused() {
        let mut bytes = Vec::new();
        encode(77, &[], &mut bytes);
        assert_eq!(
            Directory::parse(&bytes, 78),
            Err(DirectoryError::Sequence { found: 77 })
        );
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let mut bytes = Vec::new();
        encode(77, &[run(1, 3, 96, 120)], &mut bytes);
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Directory::parse(&bad, 77).is_err(), "bit {bit} went unseen");
        }
        for length_error in 0..bytes.len() {
            assert!(
                Directory::parse(&bytes[..length_error], 77).is_err(),
                "cut at {length_error}"
            );
        }
    }

    #[test]
    fn runs_merge_only_if_index_term_class_and_offset_match() {
        let mut encoded = run(1, 3, 96, 120);
        assert!(encoded.extend(&run(4, 1, 216, 40)));
        assert_eq!(encoded, run(1, 4, 96, 160));
        assert!(!encoded.extend(&run(6, 1, 256, 40)), "an index is missing");
        assert!(
            !encoded.extend(&run(5, 1, 296, 40)),
            "another group's record is between"
        );
        let other_term = Run {
            term: Term::new(3),
            ..run(5, 1, 256, 40)
        };
        assert!(!encoded.extend(&other_term));
        let keeping = Run {
            class: RunClass::Keeping,
            ..run(5, 1, 256, 40)
        };
        assert!(!encoded.extend(&keeping));
    }

    #[test]
    fn hard_states_never_share_a_run() {
        let mut first = Run {
            class: RunClass::HardState,
            ..run(1, 1, 96, 40)
        };
        assert!(!first.extend(&Run {
            class: RunClass::HardState,
            ..run(2, 1, 136, 40)
        }));
    }
}
