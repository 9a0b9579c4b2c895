//! Why a call failed, and what the caller can conclude.

use core::fmt;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::client::MalformedToken;
use thiserror::Error;

/// Why a command was not accepted. It has no number and was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SubmitError {
    /// The session has the maximum in flight. Submit again after a completion.
    #[error("the session has too much in flight")]
    WindowFull,
    /// The driver's queue is full, see its limits. Submit again after a completion.
    #[error("too much is waiting to be sent")]
    QueueFull,
    /// The session is not open yet, is closing, or was lost.
    #[error("the session is not open")]
    NotOpen,
    /// The payload is larger than any group accepts.
    #[error("the command has {bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge {
        /// Size of the payload.
        bytes: usize,
        /// Largest size that is allowed.
        bytes_max: usize,
    },
}

/// Why a call has no result. The command line's exit codes follow [`ClientError::conclusion`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClientError {
    /// None of the addresses answered, and nothing was sent. Check the addresses, or wait.
    #[error("cannot reach {addresses}: {reason}")]
    NotReached {
        /// The addresses that were tried, with commas between them.
        addresses: String,
        /// The last failure.
        reason: String,
    },
    /// The deadline passed before the request could have an effect. Safe to repeat. `margay health` shows what the
    /// cluster is waiting for.
    #[error("timed out; nothing was changed")]
    TimedOut,
    /// The cluster refused the request, and nothing was changed. After `NoSpace`,
    /// [`full_nodes`](crate::operator::full_nodes) tells which nodes lack what.
    #[error(fmt = fmt_refused)]
    Refused(Refusal),
    /// There is no keyspace with this name. Or it runs another machine, or it is spread over several groups and the
    /// call needs all keys in one: then the text after the name says so.
    #[error(fmt = fmt_no_keyspace)]
    NoKeyspace(String),
    /// The map does not contain this group.
    #[error("no group {0}")]
    NoGroup(GroupId),
    /// The command was applied, but its output is not available.
    #[error("applied, but its output is not available: {0}")]
    NoOutput(Refusal),
    /// The request was sent, and not answered in time. A session finds out the outcome later; without a session it
    /// stays unknown.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The command was not accepted.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// The answer does not decode: client and server have incompatible versions.
    #[error("cannot decode the answer: {0}")]
    BadAnswer(String),
}

/// The error when no address answered, with the reason of the last failure.
pub(crate) fn not_reached(endpoints: &[String], reason: &str) -> ClientError {
    ClientError::NotReached {
        addresses: endpoints.join(","),
        reason: reason.to_owned(),
    }
}

/// Follows the name in the error for a keyspace that has several groups where the call needs a single one.
const SPREAD_SUFFIX: &str = " is spread over several groups: use keyspace(..).of(key)";

/// The error when a keyspace has several groups and the call needs a single one. It has no variant of its own, because
/// that would break programs that match all variants of [`ClientError`].
pub(crate) fn spread(keyspace: &str) -> ClientError {
    ClientError::NoKeyspace(format!("{keyspace}{SPREAD_SUFFIX}"))
}

/// Follows the name in the error for a keyspace of another machine.
const OTHER_MACHINE_SUFFIX: &str = " has another machine than this program asks for: ";

/// The error for such a keyspace.
pub(crate) fn other_machine(keyspace: &str, machine: &str) -> ClientError {
    ClientError::NoKeyspace(format!("{keyspace}{OTHER_MACHINE_SUFFIX}{machine}"))
}

/// The error when a program wants to read at a node that has no replica of the group.
pub(crate) fn no_replica(node: NodeId, group: GroupId) -> ClientError {
    ClientError::NotReached {
        addresses: format!("group {group} at node {node}"),
        reason: "that node has no replica of it".to_owned(),
    }
}

fn fmt_refused(refusal: &Refusal, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(formatter, "refused: {refusal}")?;
    match matches!(refusal, Refusal::NoSpace { .. }) {
        true => {
            formatter.write_str("; `margay health` names the nodes that lack disk space or memory")
        }
        false => Ok(()),
    }
}

fn fmt_no_keyspace(text: &str, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
    match text
        .find(SPREAD_SUFFIX)
        .or_else(|| text.find(OTHER_MACHINE_SUFFIX))
    {
        Some(at) => write!(formatter, "keyspace {:?}{}", &text[..at], &text[at..]),
        None => write!(formatter, "no keyspace {text:?}"),
    }
}

/// The conclusion from a refusal. A transient one means that the time ran out, not that the cluster objects to the
/// request.
pub(crate) const fn conclusion_of(refusal: &Refusal) -> Conclusion {
    if !refusal.is_transient() {
        Conclusion::Refused
    } else if refusal.is_known_not_applied() {
        Conclusion::NotApplied
    } else {
        Conclusion::Unknown
    }
}

/// What is known about a command when its call has no result. [`crate::Fate`] says more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// The node was not reached or the call timed out, and the command was not applied (exit code 4).
    NotApplied,
    /// The cluster refused it, for a reason that a retry does not change (exit code 5).
    Refused,
    /// It may have been applied, or it was applied and its output is lost (exit code 6).
    Unknown,
}

impl ClientError {
    /// Whether the command was applied, as far as this error tells.
    #[must_use]
    pub const fn conclusion(&self) -> Conclusion {
        match self {
            Self::NotReached { .. } | Self::TimedOut => Conclusion::NotApplied,
            Self::Refused(refusal) => conclusion_of(refusal),
            Self::NoKeyspace(_) | Self::NoGroup(_) | Self::Submit(_) => Conclusion::Refused,
            Self::OutcomeUnknown(_) | Self::NoOutput(_) | Self::BadAnswer(_) => Conclusion::Unknown,
        }
    }
}

/// The events of a session with these numbers will never arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("events {from} to {to} are lost, because they were not read in time")]
pub struct EventsLost {
    /// The number of the first one.
    pub from: u64,
    /// The number of the last one.
    pub to: u64,
}

/// What comes in the place of an event.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EventError {
    /// Some events are lost, and later ones follow. Ask the machine for what they would have told.
    #[error(transparent)]
    Lost(#[from] EventsLost),
    /// No event came in time. Later ones may follow.
    #[error("no event came in time")]
    TimedOut,
    /// The event with this number does not decode: client and server have different versions. Later ones follow.
    #[error("cannot decode event {0}")]
    Undecodable(u64),
    /// The session has ended for this reason, and nothing follows. Its last events may be missing.
    #[error("no more events: {0}")]
    SessionEnded(Refusal),
    /// The session is suspended: it may end without the events that are published from now on, and their commands
    /// need not wait for it. Only sessions of the program's own say so. `Resumed` or `SessionEnded` follows.
    #[error("the session is suspended, and may miss events")]
    Suspended,
    /// The session is open again, and the events go on where they were.
    #[error("the session is open again")]
    Resumed,
    /// The command of `call_until` has no output.
    #[error(transparent)]
    Call(#[from] ClientError),
}

/// Why a token was not taken. The client is as it was before.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TokenError {
    /// Its text is not whole.
    #[error(transparent)]
    Malformed(#[from] MalformedToken),
    /// It comes from another cluster.
    #[error("the token belongs to another cluster")]
    OtherCluster,
    /// This group was recovered since, so what the token stands for may be lost.
    #[error("the token belongs to another history of group {0}, which was recovered")]
    OtherHistory(GroupId),
    /// The keyspace of this group was deleted since, and no other group of the token is left.
    #[error("the token belongs to group {0}, which was deleted")]
    Deleted(GroupId),
    /// The cluster has no such group, and this client cannot tell whether it ever had.
    #[error("the token belongs to group {0}, which was deleted or never existed")]
    NoGroup(GroupId),
    /// This group has never got as far as the token says.
    #[error("the token is from the future: group {0} has not got that far")]
    Future(GroupId),
    /// A group could not be asked.
    #[error(transparent)]
    Call(#[from] ClientError),
}
