//! Describes why a `Host` (the runner of a group's state machine) does not apply entries. For example, it has failed,
//! or it is a placeholder for a state that is not in memory yet.

use alloc::string::String;
use margay_types::{Index, OperationId};

/// The reason why a host has stopped applying entries. It stays stopped until it is replaced, for example by a host
/// that is restored from a checkpoint.
///
/// A query or `Host::freeze` can also fail with this type without stopping the host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("applying stopped at {index}, {reason}: {message}")]
pub struct Stopped {
    /// The index of the entry that could not be applied, or could not be given back to a restored machine. If no entry
    /// caused the stop, this is the applied index or the one after it.
    pub index: Index,
    /// The operation id of the entry, if a command caused the stop.
    pub operation: Option<OperationId>,
    /// The kind of failure.
    pub reason: StopReason,
    /// The message of the panic, or other details. It may be empty.
    pub message: String,
}

/// The message of a host that was created by [`Host::without_state`](crate::Host::without_state).
pub(super) const AWAITS_STATE: &str = "its state has not arrived yet";
/// The message of a host that was created by [`Host::without_memory`](crate::Host::without_memory).
pub(super) const LACKS_MEMORY: &str = "its state is not in memory";

impl Stopped {
    /// The message of a host that was created by [`Host::being_built`](crate::Host::being_built).
    pub const BEING_BUILT: &str = "its machine is being built from its checkpoint";

    /// Returns whether the node is still reading this replica's checkpoint, for example after a restart.
    #[must_use]
    pub fn is_being_built(&self) -> bool {
        self.reason == StopReason::Refused && self.message == Self::BEING_BUILT
    }

    /// Returns whether this is a new replica that is only waiting to receive the state from another member.
    #[must_use]
    pub fn awaits_state(&self) -> bool {
        self.reason == StopReason::Refused && self.message == AWAITS_STATE
    }

    /// Returns whether the state is only on disk, because the node lacks the memory for it.
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.reason == StopReason::Refused && self.message == LACKS_MEMORY
    }
}

/// The kinds of failures that stop a host.
///
/// For maintainers: other programs match on this enum exhaustively, so a new variant or `non_exhaustive` would break
/// them. Report a new cause with the existing variant that calls for the same remedy, and describe it in
/// [`Stopped::message`]. If code must distinguish the cause, give [`Host`](crate::Host) a method that returns a
/// `non_exhaustive` type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// The state machine panicked. If that happened in a command, a timer or `on_session`, an operator can skip the
    /// call.
    ///
    /// Some violations of the machine's contract are reported as panics too, for example a `reinstate` that keeps the
    /// wrong parts of its entry.
    #[error("the machine panicked")]
    Panicked,
    /// The entry is unusable for this binary, which does not know its command or cannot decode it. Usually the leader
    /// that appended the entry ran a different binary.
    #[error("the machine has no such command")]
    Unfit,
    /// An operator's request to skip an entry or a call into the machine came after this host had already applied it.
    /// The host must be restored from a checkpoint that precedes the skipped entry.
    #[error("the entry skips one that was applied already")]
    SkipCameLate,
    /// This binary cannot run the group, for example because the group was upgraded to a version that it lacks. Run a
    /// binary that can.
    ///
    /// This reason is also used when nothing has failed: for example, if the host was discarded, or its state is not in
    /// memory yet. The methods of `Stopped` identify the latter case.
    #[error("this binary cannot run the group")]
    Refused,
    /// The state cannot be saved in a checkpoint, for one of these reasons:
    ///
    /// * The state cannot be serialised, or cannot be read back.
    /// * The machine has misused a `Kept` handle, with which it retains a log entry as part of its state.
    /// * The machine was restored from a checkpoint, and some of its retained entries have not been passed to it again
    ///   yet. This case does not stop the host.
    #[error("the machine's state cannot be kept")]
    Unkept,
    /// The replicas computed different results from the same entries. Either this replica differs from the majority, or
    /// no result has a majority.
    #[error("the machine does not do what it does elsewhere")]
    Diverged,
    /// The next committed entry, or other stored data such as the checkpoint, cannot be read from the disk.
    #[error("a committed entry cannot be read")]
    Unreadable,
    /// The log time (the group's replicated clock) or the term decreases within the committed log. No leader writes
    /// such a log. It means that members have forgotten entries that they had acknowledged, for example because an old
    /// copy of a data directory was restored.
    #[error("the committed log goes back")]
    WentBack,
}
