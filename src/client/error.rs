//! The errors of the client, and what each implies about whether a command was applied.

use core::fmt;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::client::MalformedToken;
use thiserror::Error;

/// The reason why the client did not accept a command. The command got no sequence number and was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The session already has the maximum number or size of commands in flight. Submit the command again after an
    /// earlier one has completed.
    #[error("the session has too much in flight")]
    WindowFull,
    /// The client has reached one of its limits: on the requests that wait to be sent, on unanswered queries, on
    /// sessions, or on calls that wait for the cluster map. Try again after an earlier call has completed, or a session
    /// has ended.
    #[error("too much is waiting to be sent")]
    QueueFull,
    /// The session is not open yet, is closing, or was lost.
    #[error("the session is not open")]
    NotOpen,
    /// The payload is larger than the client's limit, `Options::command_bytes_max`.
    #[error("the command has {bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge {
        /// The size of the payload.
        bytes: usize,
        /// The largest size that is allowed.
        bytes_max: usize,
    },
}

/// The reason why a call has no result. [`ClientError::conclusion`] says whether a command may have been applied
/// despite the error.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// None of the addresses answered, and the request was not sent. Check the addresses, or try again later.
    ///
    /// This error is also used when the client does not even try to send the request, and `reason` then says why. For
    /// example, an address is invalid, the addresses lead to different clusters, or the client was closed.
    #[error("cannot reach {addresses}: {reason}")]
    NotReached {
        /// The addresses that were tried, separated by commas.
        addresses: String,
        /// A description of the last failure.
        reason: String,
    },
    /// The deadline passed before the request could have an effect, so it is safe to repeat. `margay health` shows what
    /// the cluster is waiting for.
    #[error("timed out; nothing was changed")]
    TimedOut,
    /// The cluster refused the request. The client itself returns `BadOperation` for an operation that it cannot
    /// encode.
    ///
    /// [`ClientError::conclusion`] says whether a command may nevertheless have been applied. After `NoSpace`,
    /// [`full_nodes`](crate::operator::full_nodes) reports which nodes lack disk space or memory.
    #[error(fmt = fmt_refused)]
    Refused(Refusal),
    /// No keyspace has this name.
    #[error("no keyspace {0:?}")]
    NoKeyspace(String),
    /// The keyspace runs another state machine than the program expects.
    #[error("keyspace {keyspace:?} has another machine than this program asks for: {machine}")]
    OtherMachine {
        /// The name of the keyspace.
        keyspace: String,
        /// The name of the state machine that it runs.
        machine: String,
    },
    /// The keyspace with this name is spread over several groups, but the call needs a single group.
    #[error("keyspace {0:?} is spread over several groups: use keyspace(..).of(key)")]
    Spread(String),
    /// The node that the program has chosen for a read has no replica of the group. The request was not sent.
    #[error("node {node} has no replica of group {group}")]
    NoReplica {
        /// The chosen node.
        node: NodeId,
        /// The group that was to be read.
        group: GroupId,
    },
    /// The cluster map (the client's list of nodes and groups) does not contain this group.
    #[error("no group {0}")]
    NoGroup(GroupId),
    /// The command was applied, but its output is not available.
    #[error("applied, but its output is not available: {0}")]
    NoOutput(Refusal),
    /// The request may or may not be applied. For example, it was sent but not answered in time, or its session was
    /// lost before the answer arrived. While the request's session is open, the client can still learn the outcome.
    /// Without a session, the outcome stays unknown.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The client did not accept the command, and did not send it.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// The answer cannot be decoded or is unexpected, for example because the client and the server have incompatible
    /// versions.
    #[error("cannot decode the answer: {0}")]
    BadAnswer(String),
}

/// Builds the error for the case that no address answered. `reason` describes the last failure.
pub(crate) fn not_reached(endpoints: &[String], reason: &str) -> ClientError {
    ClientError::NotReached {
        addresses: endpoints.join(","),
        reason: reason.to_owned(),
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

/// Returns what a refusal implies about whether its command was applied.
///
/// A transient refusal is one that a retry could overcome. It does not count as `Conclusion::Refused`, because the
/// cluster has no objection to the request itself. It is treated as if the call had run out of time.
pub(crate) const fn conclusion_of(refusal: &Refusal) -> Conclusion {
    if !refusal.is_transient() {
        Conclusion::Refused
    } else if refusal.is_known_not_applied() {
        Conclusion::NotApplied
    } else {
        Conclusion::Unknown
    }
}

/// What is known about a command whose call has failed. Each variant corresponds to an exit code of the `margay`
/// command line tool. [`crate::Fate`] gives more detail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// The command was not applied, because no node was reached, the call ran out of time, or the cluster refused it
    /// for a transient reason (exit code 4).
    NotApplied,
    /// The command was refused, and was not applied (exit code 5). Either the client has refused it,
    /// or the cluster has, for a reason that is not transient.
    Refused,
    /// The command may have been applied, or it was applied and its output is lost (exit code 6).
    Unknown,
}

impl ClientError {
    /// Returns what this error implies about whether the command was applied.
    #[must_use]
    pub const fn conclusion(&self) -> Conclusion {
        match self {
            Self::NotReached { .. } | Self::NoReplica { .. } | Self::TimedOut => {
                Conclusion::NotApplied
            }
            Self::Refused(refusal) => conclusion_of(refusal),
            Self::NoKeyspace(_)
            | Self::OtherMachine { .. }
            | Self::Spread(_)
            | Self::NoGroup(_)
            | Self::Submit(_) => Conclusion::Refused,
            Self::OutcomeUnknown(_) | Self::NoOutput(_) | Self::BadAnswer(_) => Conclusion::Unknown,
        }
    }
}

/// A gap in the events of a session. The events numbered `from` to `to` will never arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("events {from} to {to} are lost, because they were not read in time")]
pub struct EventsLost {
    /// The number of the first lost event.
    pub from: u64,
    /// The number of the last lost event.
    pub to: u64,
}

/// An error or a notice that a reader of a session's events gets instead of an event.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EventError {
    /// Some events are lost, but later events follow. Query the state machine to find out what has changed.
    #[error(transparent)]
    Lost(#[from] EventsLost),
    /// No event arrived in time. Later events may follow.
    #[error("no event came in time")]
    TimedOut,
    /// The event with this number cannot be decoded, for example because the client and the server have different
    /// versions. Later events follow.
    #[error("cannot decode event {0}")]
    Undecodable(u64),
    /// The session has ended for this reason, and no more events follow. Its last events may be missing.
    #[error("no more events: {0}")]
    SessionEnded(Refusal),
    /// The session is suspended, which means that the group may expire it at any moment. The session may then miss the
    /// events that are published from now on. Linearizable commands may complete without waiting for this session to
    /// receive their events.
    ///
    /// Only the events of an `OwnSession` (a session whose state the program can observe) report this. Events that were
    /// still unread come next. The suspension ends with `Resumed` or `SessionEnded`.
    #[error("the session is suspended, and may miss events")]
    Suspended,
    /// The session is no longer suspended, and its events continue where they stopped.
    #[error("the session is open again")]
    Resumed,
    /// The method `call_until`, which sends a command and then waits for an event, failed to run the command.
    #[error(transparent)]
    Call(#[from] ClientError),
}

/// The reason why `Client::at_least` rejected a token. For each of its groups, a token records the highest log index
/// that a client has seen. A rejected token has no effect on the client.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text of the token is incomplete or damaged.
    #[error(transparent)]
    Malformed(#[from] MalformedToken),
    /// The token comes from another cluster.
    #[error("the token belongs to another cluster")]
    OtherCluster,
    /// The log of this group is not the log that the token refers to, so the writes that the token covers may be lost.
    /// Either an operator has recovered the group by force since the token was created, or this is a different group
    /// with the same id.
    #[error("the token belongs to another history of group {0}, which was recovered")]
    OtherHistory(GroupId),
    /// The keyspace of this group was deleted after the token was created, and none of the token's other groups still
    /// exists.
    #[error("the token belongs to group {0}, which was deleted")]
    Deleted(GroupId),
    /// The cluster has no such group, and none of the token's other groups still exists. This client cannot determine
    /// whether the group ever existed.
    #[error("the token belongs to group {0}, which was deleted or never existed")]
    NoGroup(GroupId),
    /// This group has not reached the log index that the token names.
    #[error("the token is from the future: group {0} has not got that far")]
    Future(GroupId),
    /// A request that was needed to check the token has failed.
    #[error(transparent)]
    Call(#[from] ClientError),
}
