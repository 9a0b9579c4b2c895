//! Entries as the core sees them: a position, a kind and a size. The host keeps their bytes.

use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Term};

/// The kind of an entry. Raft and storage use the same numbers, which are stored in the header of each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// First entry of a term; commits what earlier terms left (thesis 3.6.2).
    NoOp = 1,
    /// The members of the group from here on; the only payload that the core reads.
    Configuration = 2,
    /// A command whose entry is not needed once it was applied.
    CommandPlain = 3,
    /// A command whose entry may live on, in parts.
    CommandKeeping = 4,
    /// Opens a session.
    Open = 5,
    /// Closes a session.
    Close = 6,
    /// Ends sessions whose clients were not heard from.
    Expire = 7,
    /// Tells the machine that idle sessions were heard from.
    Refresh = 8,
    /// Moves log time on, so that timers fire without traffic.
    Tick = 9,
    /// Puts an entry that no machine can apply out of the way.
    Skip = 10,
    /// The state at this index becomes a checkpoint.
    Checkpoint = 11,
    /// A setting of the group.
    Settings = 12,
}

impl EntryKind {
    /// The kind with this number; `None` if no kind of entry has it.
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

    /// Is this entry a client's command? Each one uses up a sequence number of its session.
    #[must_use]
    pub const fn is_command(self) -> bool {
        matches!(self, Self::CommandPlain | Self::CommandKeeping)
    }

    /// The number in a record header.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }
}

/// A place in a log together with the term that filled it. Two logs that agree on one position agree on
/// everything before it (thesis 3.5). Positions are ordered by term first, as logs are compared (3.6.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Term of the entry; compared first.
    pub term: Term,
    /// Index of the entry.
    pub index: Index,
}

impl Position {
    /// Before the first entry.
    pub const ZERO: Self = Self {
        term: Term::ZERO,
        index: Index::ZERO,
    };
}

/// One entry of a received append, lent from the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryView<'a> {
    /// Term and index of the entry.
    pub position: Position,
    /// Kind of the entry.
    pub kind: EntryKind,
    /// Bytes of its record on disk and wire, header included: what windows count.
    pub size_bytes: u32,
    /// Its payload; the core reads it for configurations only.
    pub payload: &'a [u8],
}

/// May others count on what this replica says? The header of `agreement/fence.rs` has the rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u16)]
pub enum Standing {
    /// Yes.
    #[default]
    Intact = 0,
    /// No: it forgot what it had promised. It stores entries until it is whole again.
    Fenced = 1,
    /// No: an entry that was committed here is another one at a leader. An operator must decide which of them counts.
    Split = 2,
}

impl Standing {
    /// The number on disk.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The standing with this number, if there is one.
    #[must_use]
    pub const fn from_number(number: u16) -> Option<Self> {
        Some(match number {
            0 => Self::Intact,
            1 => Self::Fenced,
            2 => Self::Split,
            _ => return None,
        })
    }

    /// May others count on the replica?
    #[must_use]
    pub const fn is_intact(self) -> bool {
        matches!(self, Self::Intact)
    }

    /// A short name for people and for programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Intact => "whole",
            Self::Fenced => "fenced",
            Self::Split => "split",
        }
    }
}

/// The state that must be durable before a replica answers (thesis 3.8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term this replica has seen.
    pub term: Term,
    /// The candidate that it voted for in that term.
    pub voted_for: Option<ReplicaNumber>,
    /// May others count on it?
    pub standing: Standing,
    /// The member that got this replica's state before most voters had confirmed it. The core only stores it.
    pub copied_to: Option<ReplicaNumber>,
}

impl HardState {
    /// What a replica finds on its disk when it ignores that it forgot something.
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
