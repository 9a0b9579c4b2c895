//! Defines the bodies of the small Raft messages that the module `messages` packs into frames. Each kind of message has
//! a body of a fixed size.
//!
//! This file also converts between these bodies and the message types of `margay_raft`. Each `read_*` function decodes
//! one body, and also returns the bytes after it.
//!
//! `margay_raft` documents all fields. These are some that the Raft paper does not have:
//!
//! * `transfer`: whether the previous leader initiated the election.
//! * `proven`: the last index at which the follower knows that its log matches the leader's.
//! * `round`: a sequence number that the leader sends and the follower echoes, to confirm reads.
//! * `sticky_ticks`: for how long after hearing from the leader the follower refuses to vote for other candidates.
//! * `applies`: whether the follower's state machine is running.
//! * `fenced`: whether the follower is excluded from quorums.
//! * `stable_index`: the index up to which the log is durable on the members that the group waits for.

use crate::error::WireError;
use crate::layout::{check_zeros, read_flag, take};
use margay_raft::message::{
    AppendOutcome, AppendResponse, Heartbeat, HeartbeatResponse, ReadIndexResponse, Recollection,
};
use margay_raft::{MemberPromises, Message, Position, Round};
use margay_types::{Index, Term, Ticks};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

macro_rules! layouts {
    ($($(#[$documentation:meta])* $name:ident($bytes:literal) { $($field:ident: $type:ty,)* })*) => {
        $(
            $(#[$documentation])*
            #[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
            #[repr(C)]
            pub(super) struct $name { $(pub(super) $field: $type,)* }

            const _: () = assert!(size_of::<$name>() == $bytes, "bodies are multiples of 8");
        )*
    };
}

layouts! {
    /// The body of `PreVote` and of `RequestVote`.
    VoteRequestBody(16) { last_index: U64, last_term: U32, transfer: u8, zero: [u8; 3], }
    /// The body of `PreVoteResponse` and of `RequestVoteResponse`.
    VoteResponseBody(8) { granted: u8, zero: [u8; 7], }
    /// The body of an `AppendResponse` that accepts the append.
    AppendAcceptedBody(24) {
        proven: U64, round: U64, sticky_ticks: U32, applies: u8, fenced: u8, zero: [u8; 2],
    }
    /// The body of an `AppendResponse` that refuses the append. `previous` is the request's previous index. The hint is
    /// the last position at which the two logs may still match.
    AppendRefusedBody(40) {
        previous: U64, hint_index: U64, round: U64, hint_term: U32, sticky_ticks: U32,
        applies: u8, fenced: u8, zero: [u8; 6],
    }
    /// The body of a leader's `Heartbeat`.
    HeartbeatBody(24) { commit_index: U64, stable_index: U64, round: U64, }
    /// The body of a follower's `HeartbeatResponse`.
    HeartbeatResponseBody(24) {
        round: U64, proven: U64, sticky_ticks: U32, applies: u8, wants_checkpoint: u8, fenced: u8,
        zero: u8,
    }
    /// The body of `ReadIndex`, with which a follower asks for the index of a linearizable read.
    ReadIndexBody(8) { request: U64, }
    /// The body of the leader's `ReadIndexResponse`. `index` is valid only if `known` is 1.
    ReadIndexResponseBody(24) { request: U64, index: U64, known: u8, zero: [u8; 7], }
    /// The body of `Recollection`, with which the receiver can detect that it has lost data. The sender reports what it
    /// remembers about the receiver:
    ///
    /// * `committed_*` is the last committed entry that the receiver had on disk.
    /// * `matched_*` is the last index that the receiver acknowledged, with the term of the leader at that time.
    /// * `answered` is the greatest term recorded from the receiver's messages.
    RecollectionBody(32) {
        committed_index: U64, matched_index: U64, committed_term: U32, matched_term: U32,
        answered: U32, zero: [u8; 4],
    }
    /// The position (index and term) of one log entry. Three messages have this body: `LeaderProgress`, `Readmission`
    /// and `Contradiction`.
    PositionBody(16) { index: U64, term: U32, zero: [u8; 4], }
}

pub(super) fn position_body(at: Position) -> PositionBody {
    PositionBody {
        index: U64::new(at.index.number()),
        term: U32::new(at.term.number()),
        zero: [0; 4],
    }
}

pub(super) fn vote_request_body(last: Position, transfer: bool) -> VoteRequestBody {
    VoteRequestBody {
        last_index: U64::new(last.index.number()),
        last_term: U32::new(last.term.number()),
        transfer: u8::from(transfer),
        zero: [0; 3],
    }
}

pub(super) fn vote_response_body(granted: bool) -> VoteResponseBody {
    VoteResponseBody {
        granted: u8::from(granted),
        zero: [0; 7],
    }
}

pub(super) fn accepted_body(response: &AppendResponse, proven: Index) -> AppendAcceptedBody {
    AppendAcceptedBody {
        proven: U64::new(proven.number()),
        round: U64::new(response.round.0),
        sticky_ticks: U32::new(response.sticky_ticks.number()),
        applies: u8::from(response.is_applying),
        fenced: u8::from(response.fenced),
        zero: [0; 2],
    }
}

pub(super) fn refused_body(
    response: &AppendResponse,
    previous: Index,
    hint: Position,
) -> AppendRefusedBody {
    AppendRefusedBody {
        previous: U64::new(previous.number()),
        hint_index: U64::new(hint.index.number()),
        round: U64::new(response.round.0),
        hint_term: U32::new(hint.term.number()),
        sticky_ticks: U32::new(response.sticky_ticks.number()),
        applies: u8::from(response.is_applying),
        fenced: u8::from(response.fenced),
        zero: [0; 6],
    }
}

impl From<&Heartbeat> for HeartbeatBody {
    fn from(heartbeat: &Heartbeat) -> Self {
        Self {
            commit_index: U64::new(heartbeat.commit_index.number()),
            stable_index: U64::new(heartbeat.stable_index.number()),
            round: U64::new(heartbeat.round.0),
        }
    }
}

impl From<&HeartbeatResponse> for HeartbeatResponseBody {
    fn from(answer: &HeartbeatResponse) -> Self {
        Self {
            round: U64::new(answer.round.0),
            proven: U64::new(answer.proven.number()),
            sticky_ticks: U32::new(answer.sticky_ticks.number()),
            applies: u8::from(answer.is_applying),
            wants_checkpoint: u8::from(answer.wants_checkpoint),
            fenced: u8::from(answer.fenced),
            zero: 0,
        }
    }
}

impl From<&ReadIndexResponse> for ReadIndexResponseBody {
    fn from(answer: &ReadIndexResponse) -> Self {
        Self {
            request: U64::new(answer.request),
            index: U64::new(answer.index.unwrap_or(Index::ZERO).number()),
            known: u8::from(answer.index.is_some()),
            zero: [0; 7],
        }
    }
}

impl From<&MemberPromises> for RecollectionBody {
    fn from(source: &MemberPromises) -> Self {
        Self {
            committed_index: U64::new(source.committed.index.number()),
            matched_index: U64::new(source.matched.index.number()),
            committed_term: U32::new(source.committed.term.number()),
            matched_term: U32::new(source.matched.term.number()),
            answered: U32::new(source.highest_term.number()),
            zero: [0; 4],
        }
    }
}

pub(super) fn read_position(body: &[u8]) -> Result<(Position, &[u8]), WireError> {
    let (layout, remainder) = take::<PositionBody>("entry", body)?;
    check_zeros("entry", &layout.zero)?;
    Ok((position(layout.term, layout.index), remainder))
}

pub(super) fn position(term: U32, index: U64) -> Position {
    Position {
        term: Term::new(term.get()),
        index: Index::new(index.get()),
    }
}

pub(super) fn read_recollection(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (source, remainder) = take::<RecollectionBody>("recollection", body)?;
    check_zeros("recollection", &source.zero)?;
    let promises = MemberPromises {
        committed: position(source.committed_term, source.committed_index),
        matched: position(source.matched_term, source.matched_index),
        highest_term: Term::new(source.answered.get()),
    };
    let recollection = Recollection { term, promises };
    Ok((Message::Recollection(recollection), remainder))
}

/// Returns the candidate's last log position, the `transfer` flag, and the remaining bytes.
pub(super) fn read_vote_request(body: &[u8]) -> Result<(Position, bool, &[u8]), WireError> {
    let (request, remainder) = take::<VoteRequestBody>("vote request", body)?;
    check_zeros("vote request", &request.zero)?;
    let last = Position {
        term: Term::new(request.last_term.get()),
        index: Index::new(request.last_index.get()),
    };
    Ok((
        last,
        read_flag("vote request transfer", request.transfer)?,
        remainder,
    ))
}

/// Returns whether the vote was granted, and the remaining bytes.
pub(super) fn read_vote_response(body: &[u8]) -> Result<(bool, &[u8]), WireError> {
    let (response, remainder) = take::<VoteResponseBody>("vote", body)?;
    check_zeros("vote", &response.zero)?;
    Ok((read_flag("vote granted", response.granted)?, remainder))
}

pub(super) fn read_accepted(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (accepted, remainder) = take::<AppendAcceptedBody>("append accepted", body)?;
    check_zeros("append accepted", &accepted.zero)?;
    let response = AppendResponse {
        term,
        outcome: AppendOutcome::Accepted {
            proven: Index::new(accepted.proven.get()),
        },
        round: Round(accepted.round.get()),
        sticky_ticks: Ticks::new(accepted.sticky_ticks.get()),
        is_applying: read_flag("append accepted applies", accepted.applies)?,
        fenced: read_flag("append accepted fenced", accepted.fenced)?,
    };
    Ok((Message::AppendResponse(response), remainder))
}

pub(super) fn read_refused(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (refused, remainder) = take::<AppendRefusedBody>("append refused", body)?;
    check_zeros("append refused", &refused.zero)?;
    let hint = Position {
        term: Term::new(refused.hint_term.get()),
        index: Index::new(refused.hint_index.get()),
    };
    let response = AppendResponse {
        term,
        outcome: AppendOutcome::Refused {
            previous: Index::new(refused.previous.get()),
            hint,
        },
        round: Round(refused.round.get()),
        sticky_ticks: Ticks::new(refused.sticky_ticks.get()),
        is_applying: read_flag("append refused applies", refused.applies)?,
        fenced: read_flag("append refused fenced", refused.fenced)?,
    };
    Ok((Message::AppendResponse(response), remainder))
}

pub(super) fn read_heartbeat(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (layout, remainder) = take::<HeartbeatBody>("heartbeat", body)?;
    let heartbeat = Heartbeat {
        term,
        commit_index: Index::new(layout.commit_index.get()),
        stable_index: Index::new(layout.stable_index.get()),
        round: Round(layout.round.get()),
    };
    Ok((Message::Heartbeat(heartbeat), remainder))
}

pub(super) fn read_heartbeat_response(
    term: Term,
    body: &[u8],
) -> Result<(Message, &[u8]), WireError> {
    let (answer, remainder) = take::<HeartbeatResponseBody>("heartbeat response", body)?;
    check_zeros("heartbeat response", &[answer.zero])?;
    let response = HeartbeatResponse {
        term,
        round: Round(answer.round.get()),
        proven: Index::new(answer.proven.get()),
        sticky_ticks: Ticks::new(answer.sticky_ticks.get()),
        is_applying: read_flag("heartbeat response applies", answer.applies)?,
        wants_checkpoint: read_flag(
            "heartbeat response wants checkpoint",
            answer.wants_checkpoint,
        )?,
        fenced: read_flag("heartbeat response fenced", answer.fenced)?,
    };
    Ok((Message::HeartbeatResponse(response), remainder))
}

pub(super) fn read_read_index_response(
    term: Term,
    body: &[u8],
) -> Result<(Message, &[u8]), WireError> {
    let (answer, remainder) = take::<ReadIndexResponseBody>("read index response", body)?;
    check_zeros("read index response", &answer.zero)?;
    let known = read_flag("read index response known", answer.known)?;
    let response = ReadIndexResponse {
        term,
        request: answer.request.get(),
        index: known.then(|| Index::new(answer.index.get())),
    };
    Ok((Message::ReadIndexResponse(response), remainder))
}
