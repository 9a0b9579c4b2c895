//! Defines log entries as the Raft core sees them, and the hard state that a replica keeps on disk.
//!
//! The core works with an entry's position, kind and size. Its caller stores the entry's bytes.

use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Term};

/// The kind of an entry. Raft and storage use the same numbers, which are stored in the header of each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// The first entry of a term. Committing it also commits the entries of earlier terms (thesis 3.6.2).
    NoOp = 1,
    /// The members of the group from this entry on. This is the only kind whose payload the Raft core reads.
    Configuration = 2,
    /// A command whose entry is no longer needed after it was applied.
    CommandPlain = 3,
    /// A command whose entry the state machine may retain, in whole or in part, as part of its state.
    CommandKeeping = 4,
    /// Opens a session.
    Open = 5,
    /// Closes a session.
    Close = 6,
    /// Ends sessions whose clients have been silent for too long. With a special payload, it instead revokes a session
    /// on behalf of an operator, or sets the owner of a client's session.
    Expire = 7,
    /// Records that the clients of idle sessions have sent keep-alives.
    Refresh = 8,
    /// Advances the group's replicated clock, so that timers fire even without other traffic.
    Tick = 9,
    /// Skips an earlier entry that the state machine cannot apply. It may instead skip just the call into the machine
    /// that failed while that entry was applied.
    Skip = 10,
    /// Makes the replicas save their state at this index as a checkpoint (a snapshot).
    Checkpoint = 11,
    /// Changes the settings of the group.
    Settings = 12,
}

impl EntryKind {
    /// Returns the kind with this number, or `None` if the number is unknown.
    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::NoOp,
            2 => Self::Configuration,
            3 => Self::CommandPlain,
            4 => Self::CommandKeeping,
            5 => Self::Open,
            6 => Self::Close,
            7 => Self::Expire,
            8 => Self::Refresh,
            9 => Self::Tick,
            10 => Self::Skip,
            11 => Self::Checkpoint,
            12 => Self::Settings,
            _ => return None,
        })
    }

    /// Returns whether the entry is a client's command. Each command consumes one sequence number of its session.
    #[must_use]
    pub const fn is_command(self) -> bool {
        matches!(self, Self::CommandPlain | Self::CommandKeeping)
    }

    /// Returns the number that represents this kind in a record header.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }
}

/// The index and term of a log entry.
///
/// Two logs that contain the same position also agree on all earlier entries (thesis 3.5). Positions are ordered by
/// term first and then by index, which is how elections compare logs (thesis 3.6.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The term of the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: Index,
}

impl Position {
    /// The position before the first entry.
    pub const ZERO: Self = Self {
        term: Term::ZERO,
        index: Index::ZERO,
    };
}

/// An entry of a received append request. The payload is borrowed from the network frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryView<'a> {
    /// Term and index of the entry.
    pub position: Position,
    /// Kind of the entry.
    pub kind: EntryKind,
    /// The size of the entry's record on disk and on the wire, including the header. Flow control counts these bytes.
    pub size_bytes: u32,
    /// The entry's payload. The Raft core reads it only for configuration entries.
    pub payload: &'a [u8],
}

/// The status of a replica, which decides whether the replica counts towards quorums.
///
/// A replica stops counting if it has lost data, for example in a disk rollback, or if its log has diverged from that
/// of another member. `agreement/fence.rs` describes the transitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u16)]
pub enum Standing {
    /// The replica counts towards quorums as usual.
    #[default]
    Intact = 0,
    /// The replica may have forgotten votes or acknowledged entries, or it was removed from its group without noticing.
    /// It still stores entries, but counts towards no quorum until a leader readmits it.
    Fenced = 1,
    /// The replica's log has diverged from another member's, for example because a leader has a different entry at a
    /// committed index. The replica counts towards no quorum, and an operator must decide which log to keep. A replica
    /// also becomes split when an operator lets the group continue with another replica's log.
    Split = 2,
}

impl Standing {
    /// Returns the number that represents this standing on disk.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the standing with this number, or `None` if the number is unknown.
    #[must_use]
    pub const fn from_number(number: u16) -> Option<Self> {
        Some(match number {
            0 => Self::Intact,
            1 => Self::Fenced,
            2 => Self::Split,
            _ => return None,
        })
    }

    /// Returns whether the replica counts towards quorums as usual.
    #[must_use]
    pub const fn is_intact(self) -> bool {
        matches!(self, Self::Intact)
    }

    /// Returns a short name for output that people or programs read. The name of `Intact` is `"whole"`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Intact => "whole",
            Self::Fenced => "fenced",
            Self::Split => "split",
        }
    }
}

/// The state that must be durable before a replica responds to a request (thesis 3.8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term this replica has seen.
    pub term: Term,
    /// The candidate for which this replica voted in `term`.
    pub voted_for: Option<ReplicaNumber>,
    /// Whether this replica counts towards quorums.
    pub standing: Standing,
    /// The member that received an unconfirmed snapshot from this replica. Unconfirmed means that a majority of the
    /// voters had not yet confirmed the snapshot's state. The Raft core only stores this value for its caller.
    pub copied_to: Option<ReplicaNumber>,
}

impl HardState {
    /// Injects a deliberate bug for mutation testing: if `Mutant::FenceForgotten` is active, the standing that was read
    /// from disk is reset to intact. Otherwise returns the hard state unchanged.
    pub(crate) fn with_mutant(self) -> Self {
        match mutant::is(Mutant::FenceForgotten) {
            true => Self {
                standing: Standing::Intact,
                ..self
            },
            false => self,
        }
    }
}
