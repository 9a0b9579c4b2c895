//! Defines refusals. A *refusal* is an error response: a result code, with details such as the leader or a retry delay.
//!
//! A response consists of a fixed head and the request's output. A refusal puts its code into the head, and its
//! *detail* (0 or 8 bytes) in the place of the output. `NotLeader` and `LeadershipLost` carry a *leader hint*: a term,
//! and the leader if the node knows it. The hint's term is stored in the head, and its leader in the detail.
//!
//! The range of a code's number shows what is known about the outcome:
//!
//! | numbers | meaning |
//! | --- | --- |
//! | 1..=99 | the request was refused, and changed nothing (`NotReady` can be an exception) |
//! | 100..=199 | the session does not exist, or has ended |
//! | 200..=299 | the outcome is final, but no output is available |
//! | 300..=399 | the outcome is not known yet |
//! | 400..=499 | the handshake of the connection was refused, or access was denied |

use crate::code::Code;
use crate::error::WireError;
use crate::layout;
use margay_types::{NodeId, SequenceNumber, Term};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, KnownLayout, Unaligned};

/// The reason why a request has no output, with the details that the client needs in order to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This replica is not the leader. Retry at `leader`, or try the members in order if no leader is known.
    NotLeader {
        /// The leader, as far as the responding node knows.
        leader: Option<NodeId>,
        /// The term of this hint. Ignore the hint if an earlier hint had a greater term.
        term: Term,
    },
    /// The node cannot handle the request yet. Retry at the same node after the delay.
    NotReady {
        /// How long to wait before the next attempt, in milliseconds.
        retry_after_ms: u32,
    },
    /// The node is overloaded. Retry at the same node, but not before the delay has passed, because more requests would
    /// add to the load.
    Overloaded {
        /// How long to wait before the next attempt, in milliseconds.
        retry_after_ms: u32,
    },
    /// The session has too many unacknowledged commands or outputs. Acknowledge outputs, or wait for the commands in
    /// flight.
    WindowFull,
    /// Earlier commands of the session are missing. Resend the commands in order, starting at `sequence`.
    NextIs {
        /// The sequence number of the first missing command.
        sequence: SequenceNumber,
    },
    /// The command exceeds the size limit. Do not retry it.
    CommandTooLarge {
        /// The size of the largest payload that the server accepts.
        bytes_max: u32,
    },
    /// The state machine does not know the operation or cannot decode it, or a query has panicked. Do not retry it.
    BadOperation,
    /// The node has no replica of the group. Fetch a newer cluster map.
    UnknownGroup,
    /// The group lacks disk space or memory. Until it has space again, it refuses commands that may grow its state. It
    /// may refuse other commands too.
    NoSpace {
        /// How long to wait before the next attempt, in milliseconds.
        retry_after_ms: u32,
    },
    /// The request is malformed or invalid, or the server or its cluster version does not support it.
    BadRequest,
    /// The session is not attached to this connection. Attach it again.
    UnknownAttachment,
    /// A client numbers its attempts to open a session, and a later attempt has already opened one.
    ///
    /// A session can also stand for an idempotency key. In that case, the refusal means that the key is in use for a
    /// different command.
    AttemptTooLow,
    /// A limit on the number of sessions is reached.
    TooManySessions,
    /// The node does not belong to a cluster yet. This refusal also answers a request for a forced recovery that names
    /// a different cluster.
    NotFormed,
    /// The object that the request names does not exist.
    NotFound,
    /// The group does not know the session. For example, the session was never opened, or an operator has since forced
    /// the group to continue without its quorum.
    UnknownSession,
    /// The session has expired.
    SessionExpired,
    /// The same client has opened another session in place of this one.
    SessionReplaced,
    /// The client closed the session.
    SessionClosed,
    /// The command was applied, but its output is no longer stored.
    OutputGone,
    /// The command was not applied, because an operator skipped it or its client abandoned it.
    Skipped,
    /// The command was applied or the query was evaluated, but the output exceeds the size limit.
    OutputTooLarge,
    /// The command was appended, but the replica lost its leadership before it could respond. Resend the command to the
    /// next leader.
    LeadershipLost {
        /// The new leader, as far as the responding node knows.
        leader: Option<NodeId>,
        /// The term of this hint.
        term: Term,
    },
    /// The group's state machine has stopped.
    StoppedMachine,
    /// The two sides have no protocol version in common.
    VersionRefused,
    /// The node does not belong to the cluster that the sender has named.
    OtherCluster,
    /// The node at this address has a different data directory than the sender expects.
    OtherNode,
    /// The cluster does not know the sending node. This variant has a second use: sent to a client or an operator, it
    /// means that access is denied (see [`Refusal::DENIED`]).
    UnknownPeer,
    /// The node has no such shard.
    UnknownShard,
    /// The node has reached its limit of connections.
    TooManyConnections,
    /// The sender's limit on the frame size is lower than the protocol requires.
    FrameTooSmall,
}

/// The detail of a refusal that names a leader. `leader` is 0 if none is known.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct LeaderDetail {
    leader: U16,
    zero: [u8; 6],
}

/// The detail of a refusal that has a retry delay or a size limit.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct NumberDetail {
    number: U32,
    zero: U32,
}

impl Refusal {
    /// Access is denied. The principal (the identity in the sender's certificate) lacks the role for this request, or
    /// the session belongs to another principal.
    ///
    /// On the wire this is `UnknownPeer`, which clients get for no other reason.
    pub const DENIED: Self = Self::UnknownPeer;

    /// Returns the result code of this refusal.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NotLeader { .. } => Code::NotLeader,
            Self::NotReady { .. } => Code::NotReady,
            Self::Overloaded { .. } => Code::Overloaded,
            Self::WindowFull => Code::WindowFull,
            Self::NextIs { .. } => Code::NextIs,
            Self::CommandTooLarge { .. } => Code::CommandTooLarge,
            Self::BadOperation => Code::BadOperation,
            Self::UnknownGroup => Code::UnknownGroup,
            Self::NoSpace { .. } => Code::NoSpace,
            Self::BadRequest => Code::BadRequest,
            Self::UnknownAttachment => Code::UnknownAttachment,
            Self::AttemptTooLow => Code::AttemptTooLow,
            Self::TooManySessions => Code::TooManySessions,
            Self::NotFormed => Code::NotFormed,
            Self::NotFound => Code::NotFound,
            Self::UnknownSession => Code::UnknownSession,
            Self::SessionExpired => Code::SessionExpired,
            Self::SessionReplaced => Code::SessionReplaced,
            Self::SessionClosed => Code::SessionClosed,
            Self::OutputGone => Code::OutputGone,
            Self::Skipped => Code::Skipped,
            Self::OutputTooLarge => Code::OutputTooLarge,
            Self::LeadershipLost { .. } => Code::LeadershipLost,
            Self::StoppedMachine => Code::StoppedMachine,
            Self::VersionRefused => Code::VersionRefused,
            Self::OtherCluster => Code::OtherCluster,
            Self::OtherNode => Code::OtherNode,
            Self::UnknownPeer => Code::UnknownPeer,
            Self::UnknownShard => Code::UnknownShard,
            Self::TooManyConnections => Code::TooManyConnections,
            Self::FrameTooSmall => Code::FrameTooSmall,
        }
    }

    /// Returns whether it is certain that the refused request has changed nothing, and never will. The result covers
    /// only this transmission of a command. An earlier transmission may have been applied, and the client needs its
    /// session to find that out.
    ///
    /// Do not rely on the result for `NotReady`. It is `true`, but an operator's request also gets `NotReady` after it
    /// has started a change that is still in progress.
    #[must_use]
    pub const fn is_known_not_applied(&self) -> bool {
        match self.code().number() {
            1..=99 | 400..=499 => true,
            number => number == Code::Skipped.number(),
        }
    }

    /// Returns whether this refusal means that the request's session does not exist, or has ended.
    #[must_use]
    pub const fn ends_session(&self) -> bool {
        matches!(self.code().number(), 100..=199)
    }

    /// Returns whether this refusal counts as temporary, so that the same request is worth retrying.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        matches!(
            self.code(),
            Code::NotLeader
                | Code::NotReady
                | Code::Overloaded
                | Code::WindowFull
                | Code::NextIs
                | Code::NoSpace
                | Code::UnknownAttachment
                | Code::UnknownGroup
                | Code::LeadershipLost
                | Code::TooManyConnections
        )
    }

    /// Returns the leader hint of `NotLeader` and `LeadershipLost`: the leader, if it is known, and the term. Returns
    /// `None` for other refusals.
    #[must_use]
    pub const fn leader_hint(&self) -> Option<(Option<NodeId>, Term)> {
        if let Self::NotLeader { leader, term } | Self::LeadershipLost { leader, term } = self {
            Some((*leader, *term))
        } else {
            None
        }
    }

    /// Returns how many milliseconds to wait before a retry, if this refusal specifies that.
    #[must_use]
    pub const fn retry_after_ms(&self) -> Option<u32> {
        if let Self::NotReady { retry_after_ms }
        | Self::Overloaded { retry_after_ms }
        | Self::NoSpace { retry_after_ms } = self
        {
            Some(*retry_after_ms)
        } else {
            None
        }
    }

    /// Appends the refusal's detail, which takes the place of the output in a response.
    pub(crate) fn write_detail(&self, out: &mut Vec<u8>) {
        match self {
            Self::NotLeader { leader, .. } | Self::LeadershipLost { leader, .. } => {
                let leader = U16::new(leader.map_or(0, NodeId::number));
                out.extend_from_slice(
                    LeaderDetail {
                        leader,
                        zero: [0; 6],
                    }
                    .as_bytes(),
                );
            }
            Self::NotReady {
                retry_after_ms: number,
            }
            | Self::Overloaded {
                retry_after_ms: number,
            }
            | Self::NoSpace {
                retry_after_ms: number,
            }
            | Self::CommandTooLarge { bytes_max: number } => {
                let detail = NumberDetail {
                    number: U32::new(*number),
                    zero: U32::ZERO,
                };
                out.extend_from_slice(detail.as_bytes());
            }
            Self::NextIs { sequence } => {
                out.extend_from_slice(&sequence.number().to_le_bytes());
            }
            Self::WindowFull
            | Self::BadOperation
            | Self::UnknownGroup
            | Self::BadRequest
            | Self::UnknownAttachment
            | Self::AttemptTooLow
            | Self::TooManySessions
            | Self::NotFormed
            | Self::NotFound
            | Self::UnknownSession
            | Self::SessionExpired
            | Self::SessionReplaced
            | Self::SessionClosed
            | Self::OutputGone
            | Self::Skipped
            | Self::OutputTooLarge
            | Self::StoppedMachine
            | Self::VersionRefused
            | Self::OtherCluster
            | Self::OtherNode
            | Self::UnknownPeer
            | Self::UnknownShard
            | Self::TooManyConnections
            | Self::FrameTooSmall => {}
        }
    }

    /// Returns the refusal that stands in for an unknown code, such as one that a later version has added. The range of
    /// `number` decides (see the table at the top of this file). Returns `None` if the number is in no range.
    pub(crate) const fn fallback_for(number: u16, term: Term) -> Option<Self> {
        Some(match number {
            1..=99 => Self::BadRequest,
            100..=199 => Self::SessionExpired,
            200..=299 => Self::OutputGone,
            300..=399 => Self::LeadershipLost { leader: None, term },
            400..=499 => Self::VersionRefused,
            _ => return None,
        })
    }

    /// Returns the code with this number. If `Code` has no such number, returns the code of the refusal that
    /// `fallback_for` chooses. Fails if there is no fallback either.
    pub(crate) fn nearest_code(number: u16) -> Result<Code, WireError> {
        Code::from_number(number).or_else(|error| {
            let refusal = Self::fallback_for(number, Term::ZERO);
            refusal.map(|refusal| refusal.code()).ok_or(error)
        })
    }

    /// Decodes the refusal with this code and detail. `term` is the term in the head of the response. Returns `None`
    /// for [`Code::Done`].
    pub(crate) fn read(code: Code, term: Term, detail: &[u8]) -> Result<Option<Self>, WireError> {
        if let Some(refusal) = Self::without_detail(code) {
            layout::end("refusal without detail", detail)?;
            return Ok(Some(refusal));
        }
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "`without_detail` is the exhaustive list; only the codes of hellos are left"
        )]
        let refusal = match code {
            Code::NotLeader => Self::NotLeader {
                leader: leader(detail)?,
                term,
            },
            Code::LeadershipLost => Self::LeadershipLost {
                leader: leader(detail)?,
                term,
            },
            Code::NotReady => Self::NotReady {
                retry_after_ms: number(detail)?,
            },
            Code::Overloaded => Self::Overloaded {
                retry_after_ms: number(detail)?,
            },
            Code::NoSpace => Self::NoSpace {
                retry_after_ms: number(detail)?,
            },
            Code::CommandTooLarge => Self::CommandTooLarge {
                bytes_max: number(detail)?,
            },
            Code::NextIs => {
                let sequence: &U64 = layout::view_exact("next sequence", detail)?;
                Self::NextIs {
                    sequence: SequenceNumber::new(sequence.get()),
                }
            }
            Code::Done => return Ok(None),
            _ => return Ok(Self::fallback_for(code.number(), term)),
        };
        Ok(Some(refusal))
    }

    /// Returns the refusal for a code that has no detail. Returns `None` for `Done`, for codes that have a detail, and
    /// for codes that only a hello can have.
    #[must_use]
    pub const fn without_detail(code: Code) -> Option<Self> {
        Some(match code {
            Code::Done
            | Code::NotLeader
            | Code::LeadershipLost
            | Code::NotReady
            | Code::Overloaded
            | Code::NoSpace
            | Code::CommandTooLarge
            | Code::NextIs
            | Code::TlsRequired
            | Code::TlsOff
            | Code::NotANode
            | Code::WrongHost
            | Code::TwinConnected
            | Code::MovedAway => return None,
            Code::WindowFull => Self::WindowFull,
            Code::BadOperation => Self::BadOperation,
            Code::UnknownGroup => Self::UnknownGroup,
            Code::BadRequest => Self::BadRequest,
            Code::UnknownAttachment => Self::UnknownAttachment,
            Code::AttemptTooLow => Self::AttemptTooLow,
            Code::TooManySessions => Self::TooManySessions,
            Code::NotFormed => Self::NotFormed,
            Code::NotFound => Self::NotFound,
            Code::UnknownSession => Self::UnknownSession,
            Code::SessionExpired => Self::SessionExpired,
            Code::SessionReplaced => Self::SessionReplaced,
            Code::SessionClosed => Self::SessionClosed,
            Code::OutputGone => Self::OutputGone,
            Code::Skipped => Self::Skipped,
            Code::OutputTooLarge => Self::OutputTooLarge,
            Code::StoppedMachine => Self::StoppedMachine,
            Code::VersionRefused => Self::VersionRefused,
            Code::OtherCluster => Self::OtherCluster,
            Code::OtherNode => Self::OtherNode,
            Code::UnknownPeer => Self::UnknownPeer,
            Code::UnknownShard => Self::UnknownShard,
            Code::TooManyConnections => Self::TooManyConnections,
            Code::FrameTooSmall => Self::FrameTooSmall,
        })
    }
}

/// Decodes a `LeaderDetail`.
fn leader(detail: &[u8]) -> Result<Option<NodeId>, WireError> {
    let detail: &LeaderDetail = layout::view_exact("leader hint", detail)?;
    layout::check_zeros("leader hint", &detail.zero)?;
    let leader = detail.leader.get();
    Ok((leader != 0).then(|| NodeId::new(leader)))
}

/// Decodes a `NumberDetail`.
fn number(detail: &[u8]) -> Result<u32, WireError> {
    let detail: &NumberDetail = layout::view_exact("refusal detail", detail)?;
    layout::check_zeros("refusal detail", detail.zero.as_bytes())?;
    Ok(detail.number.get())
}

impl core::fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        formatter.write_str(match *self == Self::DENIED {
            true => "access denied: the principal lacks the role for this",
            false => self.code().text(),
        })?;
        if let Some((Some(leader), term)) = self.leader_hint() {
            write!(formatter, " (node {leader} leads in term {term})")?;
        }
        if let Some(ms) = self.retry_after_ms() {
            write!(formatter, " (retry after {ms} ms)")?;
        }
        if let Self::NextIs { sequence } = self {
            write!(formatter, " (next is {sequence})")?;
        }
        if let Self::CommandTooLarge { bytes_max } = self {
            write!(formatter, " (at most {bytes_max} bytes)")?;
        }
        Ok(())
    }
}

impl core::error::Error for Refusal {}

/// Returns an example of every refusal, for round-trip tests.
#[cfg(test)]
pub(crate) fn all() -> Vec<Refusal> {
    let (leader, term) = (Some(NodeId::new(3)), Term::new(5));
    let mut all: Vec<Refusal> = Code::ALL
        .iter()
        .filter_map(|code| Refusal::without_detail(*code))
        .collect();
    all.extend([
        Refusal::NotLeader { leader, term },
        Refusal::NotLeader { leader: None, term },
        Refusal::LeadershipLost { leader, term },
        Refusal::NotReady { retry_after_ms: 7 },
        Refusal::Overloaded { retry_after_ms: 8 },
        Refusal::NoSpace { retry_after_ms: 9 },
        Refusal::CommandTooLarge { bytes_max: 1 << 20 },
        Refusal::NextIs {
            sequence: SequenceNumber::new(17),
        },
    ]);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_read_as_it_was_written() {
        for refusal in all() {
            let mut detail = Vec::new();
            refusal.write_detail(&mut detail);
            assert!(
                detail.is_empty() || detail.len() == 8,
                "{refusal}: {detail:?}"
            );
            assert_eq!(
                Refusal::read(refusal.code(), Term::new(5), &detail),
                Ok(Some(refusal))
            );
        }
    }

    #[test]
    fn is_known_not_applied_excludes_possibly_applied_commands() {
        let known: Vec<_> = all()
            .into_iter()
            .filter(Refusal::is_known_not_applied)
            .map(|r| r.code())
            .collect();
        assert!(known.contains(&Code::Overloaded) && known.contains(&Code::Skipped));
        for maybe_applied in [
            Code::LeadershipLost,
            Code::StoppedMachine,
            Code::SessionExpired,
            Code::OutputGone,
            Code::OutputTooLarge,
        ] {
            assert!(!known.contains(&maybe_applied), "{maybe_applied:?}");
        }
    }
}
