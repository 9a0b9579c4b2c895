//! What stands behind the head of each message between replicas: one struct of one size for each kind.
//!
//! A struct is made from its message, and read back by the function next to it.

use crate::error::WireError;
use crate::layout::{flag, take, zeros};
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
    /// Of both kinds of vote request.
    VoteAsked(16) { last_index: U64, last_term: U32, transfer: u8, zero: [u8; 3], }
    /// Of both kinds of vote.
    VoteGiven(8) { granted: u8, zero: [u8; 7], }
    /// An append that proved something.
    Accepted(24) { proven: U64, round: U64, honoured: U32, applies: u8, fenced: u8, zero: [u8; 2], }
    /// An append that did not fit.
    Refused(40) {
        previous: U64, hint_index: U64, round: U64, hint_term: U32, honoured: U32,
        applies: u8, fenced: u8, zero: [u8; 6],
    }
    /// The leader is alive.
    Beat(24) { commit_index: U64, stable_index: U64, round: U64, }
    /// The follower is, too.
    BeatAnswer(24) {
        round: U64, proven: U64, honoured: U32, applies: u8, wants_checkpoint: u8, fenced: u8,
        zero: u8,
    }
    /// A follower's question.
    ReadAsked(8) { request: U64, }
    /// The leader's answer.
    ReadAnswer(24) { request: U64, index: U64, known: u8, zero: [u8; 7], }
    /// What is remembered of the receiver.
    Remembrance(32) {
        committed_index: U64, matched_index: U64, committed_term: U32, matched_term: U32,
        answered: U32, zero: [u8; 4],
    }
    /// One entry.
    Place(16) { index: U64, term: U32, zero: [u8; 4], }
}

pub(super) fn place(at: Position) -> Place {
    Place {
        index: U64::new(at.index.number()),
        term: U32::new(at.term.number()),
        zero: [0; 4],
    }
}

pub(super) fn vote_asked(last: Position, transfer: bool) -> VoteAsked {
    VoteAsked {
        last_index: U64::new(last.index.number()),
        last_term: U32::new(last.term.number()),
        transfer: u8::from(transfer),
        zero: [0; 3],
    }
}

pub(super) fn vote_given(granted: bool) -> VoteGiven {
    VoteGiven {
        granted: u8::from(granted),
        zero: [0; 7],
    }
}

pub(super) fn accepted(response: &AppendResponse, proven: Index) -> Accepted {
    Accepted {
        proven: U64::new(proven.number()),
        round: U64::new(response.round.0),
        honoured: U32::new(response.sticky_ticks.number()),
        applies: u8::from(response.applies),
        fenced: u8::from(response.fenced),
        zero: [0; 2],
    }
}

pub(super) fn refused(response: &AppendResponse, previous: Index, hint: Position) -> Refused {
    Refused {
        previous: U64::new(previous.number()),
        hint_index: U64::new(hint.index.number()),
        round: U64::new(response.round.0),
        hint_term: U32::new(hint.term.number()),
        honoured: U32::new(response.sticky_ticks.number()),
        applies: u8::from(response.applies),
        fenced: u8::from(response.fenced),
        zero: [0; 6],
    }
}

impl From<&Heartbeat> for Beat {
    fn from(beat: &Heartbeat) -> Self {
        Self {
            commit_index: U64::new(beat.commit_index.number()),
            stable_index: U64::new(beat.stable_index.number()),
            round: U64::new(beat.round.0),
        }
    }
}

impl From<&HeartbeatResponse> for BeatAnswer {
    fn from(answer: &HeartbeatResponse) -> Self {
        Self {
            round: U64::new(answer.round.0),
            proven: U64::new(answer.proven.number()),
            honoured: U32::new(answer.sticky_ticks.number()),
            applies: u8::from(answer.applies),
            wants_checkpoint: u8::from(answer.wants_checkpoint),
            fenced: u8::from(answer.fenced),
            zero: 0,
        }
    }
}

impl From<&ReadIndexResponse> for ReadAnswer {
    fn from(answer: &ReadIndexResponse) -> Self {
        Self {
            request: U64::new(answer.request),
            index: U64::new(answer.index.unwrap_or(Index::ZERO).number()),
            known: u8::from(answer.index.is_some()),
            zero: [0; 7],
        }
    }
}

impl From<&MemberPromises> for Remembrance {
    fn from(it: &MemberPromises) -> Self {
        Self {
            committed_index: U64::new(it.committed.index.number()),
            matched_index: U64::new(it.matched.index.number()),
            committed_term: U32::new(it.committed.term.number()),
            matched_term: U32::new(it.matched.term.number()),
            answered: U32::new(it.answered.number()),
            zero: [0; 4],
        }
    }
}

pub(super) fn read_place(body: &[u8]) -> Result<(Position, &[u8]), WireError> {
    let (place, behind) = take::<Place>("entry", body)?;
    zeros("entry", &place.zero)?;
    Ok((position(place.term, place.index), behind))
}

pub(super) fn position(term: U32, index: U64) -> Position {
    Position {
        term: Term::new(term.get()),
        index: Index::new(index.get()),
    }
}

pub(super) fn read_recollection(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (it, behind) = take::<Remembrance>("recollection", body)?;
    zeros("recollection", &it.zero)?;
    let promises = MemberPromises {
        committed: position(it.committed_term, it.committed_index),
        matched: position(it.matched_term, it.matched_index),
        answered: Term::new(it.answered.get()),
    };
    let recollection = Recollection { term, promises };
    Ok((Message::Recollection(recollection), behind))
}

pub(super) fn read_vote_asked(body: &[u8]) -> Result<(Position, bool, &[u8]), WireError> {
    let (asked, behind) = take::<VoteAsked>("vote request", body)?;
    zeros("vote request", &asked.zero)?;
    let last = Position {
        term: Term::new(asked.last_term.get()),
        index: Index::new(asked.last_index.get()),
    };
    Ok((last, flag("vote request transfer", asked.transfer)?, behind))
}

pub(super) fn read_vote_given(body: &[u8]) -> Result<(bool, &[u8]), WireError> {
    let (given, behind) = take::<VoteGiven>("vote", body)?;
    zeros("vote", &given.zero)?;
    Ok((flag("vote granted", given.granted)?, behind))
}

pub(super) fn read_accepted(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (accepted, behind) = take::<Accepted>("append accepted", body)?;
    zeros("append accepted", &accepted.zero)?;
    let response = AppendResponse {
        term,
        outcome: AppendOutcome::Accepted {
            proven: Index::new(accepted.proven.get()),
        },
        round: Round(accepted.round.get()),
        sticky_ticks: Ticks::new(accepted.honoured.get()),
        applies: flag("append accepted applies", accepted.applies)?,
        fenced: flag("append accepted fenced", accepted.fenced)?,
    };
    Ok((Message::AppendResponse(response), behind))
}

pub(super) fn read_refused(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (refused, behind) = take::<Refused>("append refused", body)?;
    zeros("append refused", &refused.zero)?;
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
        sticky_ticks: Ticks::new(refused.honoured.get()),
        applies: flag("append refused applies", refused.applies)?,
        fenced: flag("append refused fenced", refused.fenced)?,
    };
    Ok((Message::AppendResponse(response), behind))
}

pub(super) fn read_heartbeat(term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    let (beat, behind) = take::<Beat>("heartbeat", body)?;
    let heartbeat = Heartbeat {
        term,
        commit_index: Index::new(beat.commit_index.get()),
        stable_index: Index::new(beat.stable_index.get()),
        round: Round(beat.round.get()),
    };
    Ok((Message::Heartbeat(heartbeat), behind))
}

pub(super) fn read_heartbeat_response(
    term: Term,
    body: &[u8],
) -> Result<(Message, &[u8]), WireError> {
    let (answer, behind) = take::<BeatAnswer>("heartbeat response", body)?;
    zeros("heartbeat response", &[answer.zero])?;
    let response = HeartbeatResponse {
        term,
        round: Round(answer.round.get()),
        proven: Index::new(answer.proven.get()),
        sticky_ticks: Ticks::new(answer.honoured.get()),
        applies: flag("heartbeat response applies", answer.applies)?,
        wants_checkpoint: flag(
            "heartbeat response wants checkpoint",
            answer.wants_checkpoint,
        )?,
        fenced: flag("heartbeat response fenced", answer.fenced)?,
    };
    Ok((Message::HeartbeatResponse(response), behind))
}

pub(super) fn read_read_index_response(
    term: Term,
    body: &[u8],
) -> Result<(Message, &[u8]), WireError> {
    let (answer, behind) = take::<ReadAnswer>("read index response", body)?;
    zeros("read index response", &answer.zero)?;
    let known = flag("read index response known", answer.known)?;
    let response = ReadIndexResponse {
        term,
        request: answer.request.get(),
        index: known.then(|| Index::new(answer.index.get())),
    };
    Ok((Message::ReadIndexResponse(response), behind))
}
