//! The kinds of records, with their numbers and names.

use margay_raft::EntryKind;

/// What a record contains: an entry of a group's log, or data of storage's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordKind {
    /// An entry. `raft` and storage use the same numbers for its kinds.
    Entry(EntryKind),
    /// A replica was created: its identity and the initial state of its group. This is its checkpoint 0.
    Created,
    /// Term and vote of a group.
    HardState,
    /// State of a group when a segment began; see [`super::payload::Head`].
    Head,
    /// The group's entries from this index on are removed.
    Truncation,
    /// Parts of entries that were released.
    Marks,
    /// One piece of a checkpoint's stream.
    CheckpointChunk,
    /// Completes a checkpoint.
    CheckpointPointer,
    /// A group was moved here from another log.
    Adopt,
    /// The replica is removed for good.
    GroupRemoved,
    /// Whole entries that a machine keeps, written again.
    Relocated,
    /// Which batches became durable recently; see [`super::witness`].
    Witness,
    /// The first record of a process life.
    Restart,
    /// What a replica remembers of the other members of its group, encoded by `raft`.
    Recollections,
    /// An operator keeps what is left of a damaged replica. Losses before this count no more.
    Accepted,
    /// An operator let the group continue without its quorum. The header's term is its new recovery number.
    Recovered,
}

impl RecordKind {
    /// The number in the record's header. Entries have 1..=12, storage's own records start at 0x20.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Entry(kind) => kind.number(),
            Self::Created => 0x20,
            Self::HardState => 0x21,
            Self::Head => 0x22,
            Self::Truncation => 0x23,
            Self::Marks => 0x24,
            Self::CheckpointChunk => 0x25,
            Self::CheckpointPointer => 0x26,
            Self::Adopt => 0x27,
            Self::GroupRemoved => 0x28,
            Self::Relocated => 0x29,
            Self::Witness => 0x2A,
            Self::Restart => 0x2B,
            Self::Recollections => 0x2C,
            Self::Accepted => 0x2D,
            Self::Recovered => 0x2E,
        }
    }

    /// A short name for people and for programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Entry(kind) => entry_name(kind),
            Self::Created => "created",
            Self::HardState => "hard_state",
            Self::Head => "head",
            Self::Truncation => "truncation",
            Self::Marks => "marks",
            Self::CheckpointChunk => "checkpoint_chunk",
            Self::CheckpointPointer => "checkpoint_pointer",
            Self::Adopt => "adopt",
            Self::GroupRemoved => "group_removed",
            Self::Relocated => "copy",
            Self::Witness => "witness",
            Self::Restart => "restart",
            Self::Recollections => "recollections",
            Self::Accepted => "accepted",
            Self::Recovered => "recovered",
        }
    }

    /// The kind with this number, if this version knows it.
    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            0x20 => Self::Created,
            0x21 => Self::HardState,
            0x22 => Self::Head,
            0x23 => Self::Truncation,
            0x24 => Self::Marks,
            0x25 => Self::CheckpointChunk,
            0x26 => Self::CheckpointPointer,
            0x27 => Self::Adopt,
            0x28 => Self::GroupRemoved,
            0x29 => Self::Relocated,
            0x2A => Self::Witness,
            0x2B => Self::Restart,
            0x2C => Self::Recollections,
            0x2D => Self::Accepted,
            0x2E => Self::Recovered,
            other => match EntryKind::from_number(other) {
                Some(kind) => Self::Entry(kind),
                None => return None,
            },
        })
    }
}

const fn entry_name(kind: EntryKind) -> &'static str {
    match kind {
        EntryKind::NoOp => "no_op",
        EntryKind::Configuration => "configuration",
        EntryKind::CommandPlain => "command",
        EntryKind::CommandKeeping => "command_keeping",
        EntryKind::Open => "open",
        EntryKind::Close => "close",
        EntryKind::Expire => "expire",
        EntryKind::Refresh => "refresh",
        EntryKind::Tick => "tick",
        EntryKind::Skip => "skip",
        EntryKind::Checkpoint => "checkpoint",
        EntryKind::Settings => "settings",
    }
}
