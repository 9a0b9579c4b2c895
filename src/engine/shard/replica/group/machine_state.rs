//! Whether the machine of a replica applies, and why not.
//!
//! ```text
//!   AwaitingState ─┐
//!   BeingBuilt ────┴─> Running <─┬─> Unloaded       until its checkpoint, or the state of the leader, fits
//!                                ├─> EntriesLost    until a member sends them
//!                                └─> Failed         until a skip, or the state of the leader
//! ```
//!
//! A rebuild from kept entries is apart from this, because it goes on while entries are lost.

use crate::codes::Code;
use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::Notice;
use margay_machine::{StopReason, Stopped};
use margay_types::GroupId;
use margay_wire::refusal::Refusal;

/// Each state but the first has its index, and its words for operators.
#[derive(Debug)]
pub(crate) enum MachineState {
    Running,
    /// A new replica waits for the state of the others.
    AwaitingState(Box<Stopped>),
    /// Its checkpoint is being read, after a start.
    BeingBuilt(Box<Stopped>),
    /// Its state is only on disk.
    Unloaded(Box<Stopped>),
    /// No member has some of the entries that it keeps.
    EntriesLost(Box<Stopped>),
    Failed(Box<Stopped>),
}

impl MachineState {
    /// The only place that asks the released [`Stopped`] what kind it is.
    pub(crate) fn of(stopped: Stopped) -> Self {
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

    /// Does it neither run, nor begin to by itself?
    pub(crate) const fn needs_attention(&self) -> bool {
        matches!(
            self,
            Self::Unloaded(_) | Self::EntriesLost(_) | Self::Failed(_)
        )
    }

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

    /// What a client is told unless the machine runs.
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

    /// What operators are told.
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
