//! Lists the kinds of records in a log, with their numbers on disk and their display names.
//!
//! Several Raft groups share one log. It holds their entries, and also their metadata and checkpoints (snapshots).
//! `payload.rs` describes the layouts of most records that are not entries.

use margay_raft::EntryKind;

/// The kind of a log record: either a Raft entry, or one of the kinds that storage writes for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordKind {
    /// A Raft entry. The `raft` crate and storage use the same numbers for the kinds of entries.
    Entry(EntryKind),
    /// The creation of a replica, with its identity and the initial state of its group. It serves as the replica's
    /// checkpoint at index 0.
    Created,
    /// A replica's persistent Raft state, such as its term and vote.
    HardState,
    /// A summary of a replica's state, which is repeated in each log file; see [`super::payload::HeadRecord`].
    Head,
    /// Removes the end of the group's log. The `index` in the record's header is the first entry to remove.
    Truncation,
    /// Unused: the server does not write this kind. It would list parts of entries that the state machine no longer
    /// needs.
    Marks,
    /// One piece of a checkpoint's data.
    CheckpointChunk,
    /// Completes a checkpoint, after all its chunks.
    CheckpointPointer,
    /// Unused: the server does not write this kind. It would record that a group was moved here from another log.
    Adopt,
    /// Removes the group's replica from this log.
    GroupRemoved,
    /// Copies of *kept* entries: entries that a state machine retains as part of its state. They are copied so that the
    /// log file with the originals can be freed. Kept entries that arrive from another member or from a backup are
    /// stored in this form too.
    Relocated,
    /// Confirms that recent writes of the log became durable; see [`super::witness`].
    Witness,
    /// Marks the start of a new run of the process; see `RestartRecord`.
    Restart,
    /// The terms and acknowledged entries of the other members, as this replica remembers them. The `raft` crate
    /// defines the encoding.
    Recollections,
    /// Records that an operator has accepted the data loss of a damaged replica. Later recoveries no longer report
    /// earlier losses such as a lost vote or truncation. They still report missing entries.
    Accepted,
    /// Records that an operator has forced the group to continue without its quorum. The `term` field of the header
    /// holds the group's new *recovery number*. Clients notice the forced recovery by the change of this number.
    Recovered,
}

impl RecordKind {
    /// Returns the number that represents this kind in a record's header. Entries use 1..=12, and the other kinds start
    /// at 0x20.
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

    /// Returns a short name of the kind, for both human-readable and machine-readable output.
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

    /// Returns the kind that `number` represents, or `None` if this version of Margay does not know the number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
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
            other => Self::Entry(EntryKind::from_number(other)?),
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
