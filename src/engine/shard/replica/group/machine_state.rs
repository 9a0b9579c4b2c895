//! Describes whether a replica's state machine is running, and if not, why.
//!
//! The reason determines which refusal clients get, and what is reported to operators. A machine usually returns to
//! `Running` as follows:
//!
//! ```text
//!   state           lasts until
//!   AwaitingState   another member has sent the machine's state
//!   BeingBuilt      the checkpoint has been read
//!   Unloaded        the checkpoint or the leader's state fits into memory
//!   EntriesLost     a member sends the missing entries
//!   Failed          an operator skips the failed entry, or the leader sends its state
//! ```
//!
//! A machine may keep log entries as part of its state (*kept entries*). After a restore from a checkpoint, it must be
//! given these entries again. `EntriesLost` means that some of them cannot be found.

use crate::codes::Code;
use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::Notice;
use margay_machine::{StopReason, Stopped};
use margay_types::GroupId;
use margay_wire::refusal::Refusal;

/// The state of a replica's machine. Each variant except `Running` holds a `Stopped`, which has the log index at which
/// the machine stopped and a message for operators.
#[derive(Debug)]
pub(crate) enum MachineState {
    Running,
    /// The replica is new, and waits for another member to send it the machine's state.
    AwaitingState(Box<Stopped>),
    /// The node has just started, and is still reading the machine's checkpoint.
    BeingBuilt(Box<Stopped>),
    /// The machine's state is only on disk, because the node lacks the memory for it.
    Unloaded(Box<Stopped>),
    /// Some of the machine's kept entries are missing, and no member has supplied them.
    EntriesLost(Box<Stopped>),
    /// The machine has stopped for another reason, such as an entry that it could not apply.
    Failed(Box<Stopped>),
}

impl MachineState {
    /// Chooses the variant that fits `stopped`. [`Stopped`] belongs to the public API and has no field for these
    /// states, so they are inferred from its contents. The result is never `Running` or `EntriesLost`.
    pub(crate) fn from_stopped(stopped: Stopped) -> Self {
        match Box::new(stopped) {
            it if it.awaits_state() => Self::AwaitingState(it),
            it if it.is_being_built() => Self::BeingBuilt(it),
            it if it.lacks_memory() => Self::Unloaded(it),
            it => Self::Failed(it),
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        matches!(self, Self::Running)
    }

    pub(crate) const fn is_being_built(&self) -> bool {
        matches!(self, Self::BeingBuilt(_))
    }

    /// Returns whether the machine is stopped by a problem, as opposed to running or still starting up.
    pub(crate) const fn needs_attention(&self) -> bool {
        matches!(
            self,
            Self::Unloaded(_) | Self::EntriesLost(_) | Self::Failed(_)
        )
    }

    /// Returns whether the machine has failed because this binary cannot run the group.
    pub(crate) fn is_unsupported_by_binary(&self) -> bool {
        matches!(self, Self::Failed(it) if it.reason == StopReason::Refused)
    }

    pub(crate) fn stopped(&self) -> Option<&Stopped> {
        match self {
            Self::Running => None,
            Self::AwaitingState(it)
            | Self::BeingBuilt(it)
            | Self::Unloaded(it)
            | Self::EntriesLost(it)
            | Self::Failed(it) => Some(it),
        }
    }

    /// Returns `Ok` if the machine is running, and otherwise the refusal for clients.
    pub(crate) const fn require_running(&self) -> Result<(), Refusal> {
        match self {
            Self::Running => Ok(()),
            Self::BeingBuilt(_) => Err(Refusal::NotReady {
                retry_after_ms: NOT_READY_RETRY_MS,
            }),
            Self::AwaitingState(_) | Self::Unloaded(_) | Self::EntriesLost(_) | Self::Failed(_) => {
                Err(Refusal::StoppedMachine)
            }
        }
    }

    /// Returns the message that describes this state to operators, or `None` if the machine is running.
    pub(crate) fn notice(&self, group: GroupId) -> Option<Notice> {
        let (code, text) = match self {
            Self::Running => return None,
            Self::AwaitingState(it) | Self::BeingBuilt(it) => {
                (Code::MemberBehind, it.message.clone())
            }
            Self::Unloaded(_) => return Some(Notice::of_state_not_fitting(group)),
            Self::EntriesLost(it) => {
                let remedy = format!("the machine has stopped: see `margay recover plan {group}`");
                (Code::KeptEntriesLost, format!("{}; {remedy}", it.message))
            }
            Self::Failed(it) => return Some(Notice::of_stopped(group, it)),
        };
        let group = Some(group);
        Some(Notice { code, group, text })
    }
}
