//! Why a host applies nothing.

use alloc::string::String;
use margay_types::{Index, OperationId};

/// Why a host has stopped. It stays stopped until it is restored from a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("applying stopped at {index}, {reason}: {message}")]
pub struct Stopped {
    /// The entry that could not be applied.
    pub index: Index,
    /// Its operation, if it is a command.
    pub operation: Option<OperationId>,
    /// The kind of failure.
    pub reason: StopReason,
    /// The panic's message; empty when there was none.
    pub message: String,
}

/// The message of a host that was made [`Host::without_state`](crate::Host::without_state).
pub(super) const AWAITS_STATE: &str = "its state has not arrived yet";
/// The message of a host that was made [`Host::without_memory`](crate::Host::without_memory).
pub(super) const LACKS_MEMORY: &str = "its state is not in memory";

impl Stopped {
    /// The message of a host that was made [`Host::being_built`](crate::Host::being_built).
    pub const BEING_BUILT: &str = "its machine is being built from its checkpoint";

    /// Is the node still reading the state, after its start?
    #[must_use]
    pub fn is_being_built(&self) -> bool {
        self.reason == StopReason::Refused && self.message == Self::BEING_BUILT
    }

    /// Does the replica get a machine by itself, if nothing goes wrong?
    #[must_use]
    pub fn is_passing(&self) -> bool {
        self.awaits_state() || self.is_being_built()
    }

    /// Is this a new replica that only waits for the state of the others?
    #[must_use]
    pub fn awaits_state(&self) -> bool {
        self.reason == StopReason::Refused && self.message == AWAITS_STATE
    }

    /// Is the state only on disk, because the node has no memory for it?
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.reason == StopReason::Refused && self.message == LACKS_MEMORY
    }
}

/// The kinds of failures that stop a host.
///
/// Programs match it without a `_` arm, so it gets neither a new variant nor `non_exhaustive`. A new cause takes the
/// variant with the same remedy, and names itself in [`Stopped::message`]. If code must tell it apart, give
/// [`Host`](crate::Host) a method that returns a `non_exhaustive` type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// The machine panicked. An operator may have the entry skipped.
    #[error("the machine panicked")]
    Panicked,
    /// The entry is a command that this machine does not have or cannot decode: the leader that
    /// appended it has another binary.
    #[error("the machine has no such command")]
    Unfit,
    /// The entry skips one that was applied here already. Rebuild from a checkpoint below that one.
    #[error("the entry skips one that was applied already")]
    SkipCameLate,
    /// This binary cannot run the group, from its start or from a raised version on. Run one that can.
    #[error("this binary cannot run the group")]
    Refused,
    /// The machine's state cannot be written down, or not be read again: there can be no checkpoint.
    #[error("the machine's state cannot be kept")]
    Unkept,
    /// Most replicas went another way with the same entries.
    #[error("the machine does not do what it does elsewhere")]
    Diverged,
    /// The next entry is committed, and the disk does not give it back.
    #[error("a committed entry cannot be read")]
    Unreadable,
    /// Log time or terms go back in what is committed. No leader writes that: members have forgotten what they had
    /// acknowledged, as when an old copy of a data directory was put back.
    #[error("the committed log goes back")]
    WentBack,
}
