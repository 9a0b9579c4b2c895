//! Defines log entries as the Raft core sees them, and the hard state that a replica keeps on disk.
//!
//! The core works with an entry's position, kind and size. Its caller stores the entry's bytes.

use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Term};

/// The kind of a log entry. The discriminant is stored in the header of the entry's record on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, num_enum::TryFromPrimitive)]
#[repr(u8)]
pub enum EntryKind {
    /// The first entry of a term. Committing it also commits the entries of earlier terms (thesis 3.6.2).
    NoOp = 1,
    /// Defines the members of the group from this entry on. This is the only kind whose payload the Raft core reads.
    Configuration = 2,
    /// A client's command. The state machine no longer needs the entry after applying it.
    CommandPlain = 3,
    /// A client's command. The state machine may keep referring to the entry's bytes after applying it.
    CommandKeeping = 4,
    /// Opens a client session.
    Open = 5,
    /// Closes a client session.
    Close = 6,
    /// Ends sessions whose clients have been silent for too long. Two special payloads reuse this kind: one revokes a
    /// session on an operator's request, and the other sets the owner of a session.
    Expire = 7,
    /// Records that the clients of idle sessions have sent keep-alives.
    Refresh = 8,
    /// Advances the group's replicated clock, so that timers fire even without other traffic.
    Tick = 9,
    /// Skips an earlier entry that the state machine cannot apply. Alternatively, skips only the failing call into the
    /// state machine, rather than the whole entry.
    Skip = 10,
    /// Makes the replicas save their state at this index as a checkpoint (a snapshot).
    Checkpoint = 11,
    /// Changes the settings of the group.
    Settings = 12,
}

impl EntryKind {
    /// Returns the kind with this number, or `None` if the number is unknown.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::try_from(number).ok()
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

/// Whether a replica counts towards quorums, and if not, why.
///
/// A replica stops counting if it has lost data, for example because its disk was rolled back to an older state. It
/// also stops counting if its log has diverged from another member's. `agreement/fence.rs` describes the transitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, num_enum::TryFromPrimitive)]
#[repr(u16)]
pub enum Standing {
    /// The replica counts towards quorums as usual.
    #[default]
    Intact = 0,
    /// The replica may have forgotten votes or acknowledged entries, or it was removed from its group without noticing.
    /// It still stores entries, but counts towards no quorum until a leader readmits it.
    Fenced = 1,
    /// The replica counts towards no quorum, because its log has diverged from another member's. For example, a leader
    /// has a different entry at a committed index. An operator must decide which log to keep.
    ///
    /// This standing is also set when an operator makes the group continue with another replica's log.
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
    pub fn from_number(number: u16) -> Option<Self> {
        Self::try_from(number).ok()
    }

    /// Returns whether the replica counts towards quorums as usual.
    #[must_use]
    pub const fn is_intact(self) -> bool {
        matches!(self, Self::Intact)
    }

    /// Returns the name under which this standing is shown to users and tools. `Intact` is shown as `"whole"`.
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
    /// The replica's current term.
    pub term: Term,
    /// The candidate for which this replica voted in `term`.
    pub voted_for: Option<ReplicaNumber>,
    /// Whether this replica counts towards quorums.
    pub standing: Standing,
    /// The member to which this replica sent a snapshot before a majority of the voters had confirmed the snapshot's
    /// contents. The Raft core does not use this value, and only stores it for the caller.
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
