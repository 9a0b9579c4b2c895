//! Packs the small Raft messages of many groups into one frame, and unpacks them. This avoids a frame header for each
//! vote, heartbeat or response.
//!
//! Each message has this layout:
//!
//! ```text
//!   0       4      6    8      9      12     16
//!   │ group │ from │ to │ kind │ zero │ term │ body ...
//! ```
//!
//! The module `bodies` defines the body for each kind. Its size is fixed, and is a multiple of 8 bytes, so the messages
//! need no length fields. The drawback is that a reader cannot skip a kind that it does not know, and loses the rest of
//! the frame. A sender must therefore use only the kinds of the protocol version that both sides have agreed on.

use super::bodies::{
    AppendRefusedBody, HeartbeatBody, HeartbeatResponseBody, ReadIndexBody, ReadIndexResponseBody,
    RecollectionBody, accepted_body, position_body, read_accepted, read_heartbeat,
    read_heartbeat_response, read_position, read_read_index_response, read_recollection,
    read_refused, read_vote_request, read_vote_response, refused_body, vote_request_body,
    vote_response_body,
};
use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{self, FRAME_BYTES_MAX, FrameKind, HEADER_BYTES};
use crate::layout::{check_zeros, take};
use margay_raft::message::{
    AppendOutcome, AppendResponse, Contradiction, LeaderProgress, PreVote, PreVoteResponse,
    ReadIndex, Readmission, Recall, RequestVote, RequestVoteResponse, TimeoutNow,
};
use margay_raft::{Message, Position};
use margay_types::Term;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The head that precedes the body of every message.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Head {
    envelope: EnvelopeLayout,
    kind: u8,
    zero: [u8; 3],
    term: U32,
}

const _: () = assert!(size_of::<Head>() == 16, "bodies begin at a multiple of 8");

/// The size of the largest message, including its head.
const MESSAGE_BYTES_MAX: usize = size_of::<Head>() + size_of::<AppendRefusedBody>();

/// The kind of a message, as it is encoded in its head.
///
/// The kinds from `Recall` on are additions to Raft. They detect and handle a replica that has lost votes or entries.
/// The variants of `Message` with the same names describe them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, num_enum::TryFromPrimitive)]
#[repr(u8)]
enum Kind {
    PreVote = 1,
    PreVoteResponse = 2,
    RequestVote = 3,
    RequestVoteResponse = 4,
    AppendAccepted = 5,
    AppendRefused = 6,
    Heartbeat = 7,
    HeartbeatResponse = 8,
    TimeoutNow = 9,
    ReadIndex = 10,
    ReadIndexResponse = 11,
    Recall = 12,
    Recollection = 13,
    LeaderProgress = 14,
    Readmission = 15,
    Contradiction = 16,
}

impl Kind {
    fn from_number(number: u8) -> Result<Self, WireError> {
        Self::try_from(number).map_err(|_| WireError::BadNumber {
            what: "message kind",
            number: number.into(),
        })
    }
}

/// Collects the Raft messages for one peer into `PeerMessages` frames at the end of a buffer.
///
/// Between the first `push` and `close`, nothing else may be appended to that buffer.
#[derive(Debug, Default)]
pub struct MessagesWriter {
    /// The offset of the unfinished frame in the buffer, if there is one.
    open: Option<usize>,
}

impl MessagesWriter {
    /// Creates a writer that has no unfinished frame.
    #[must_use]
    pub const fn new() -> Self {
        Self { open: None }
    }

    /// Returns whether there is an unfinished frame that `close` must complete.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Appends one message to `out`. Starts a new frame if there is no unfinished frame, or if that frame is full.
    pub fn push(&mut self, out: &mut Vec<u8>, envelope: Envelope, message: &Message) {
        if self
            .open
            .is_some_and(|start| out.len() - start + MESSAGE_BYTES_MAX > FRAME_BYTES_MAX)
        {
            self.close(out);
        }
        if self.open.is_none() {
            self.open = Some(out.len());
            out.extend_from_slice(&[0; HEADER_BYTES]);
        }
        write(out, envelope, message);
    }

    /// Completes the unfinished frame, if there is one.
    pub fn close(&mut self, out: &mut [u8]) {
        if let Some(start) = self.open.take() {
            frame::fill_header(out, start, FrameKind::PeerMessages, 0);
        }
    }
}

/// Appends the head and the body of `message` to `out`.
fn write(out: &mut Vec<u8>, envelope: Envelope, message: &Message) {
    let mut put = |kind, term, body: &[u8]| put(out, Head::new(envelope, kind, term), body);
    match message {
        Message::PreVote(it) => {
            put(
                Kind::PreVote,
                it.term,
                vote_request_body(it.last, false).as_bytes(),
            );
        }
        Message::PreVoteResponse(response) => {
            put(
                Kind::PreVoteResponse,
                response.term,
                vote_response_body(response.granted).as_bytes(),
            );
        }
        Message::RequestVote(it) => {
            put(
                Kind::RequestVote,
                it.term,
                vote_request_body(it.last, it.transfer).as_bytes(),
            );
        }
        Message::RequestVoteResponse(response) => {
            put(
                Kind::RequestVoteResponse,
                response.term,
                vote_response_body(response.granted).as_bytes(),
            );
        }
        Message::AppendResponse(response) => write_append_response(response, &mut put),
        Message::Heartbeat(heartbeat) => put(
            Kind::Heartbeat,
            heartbeat.term,
            HeartbeatBody::from(heartbeat).as_bytes(),
        ),
        Message::HeartbeatResponse(response) => {
            put(
                Kind::HeartbeatResponse,
                response.term,
                HeartbeatResponseBody::from(response).as_bytes(),
            );
        }
        Message::TimeoutNow(timeout_now) => put(Kind::TimeoutNow, timeout_now.term, &[]),
        Message::ReadIndex(it) => {
            let request = U64::new(it.request);
            put(
                Kind::ReadIndex,
                it.term,
                ReadIndexBody { request }.as_bytes(),
            );
        }
        Message::ReadIndexResponse(response) => {
            put(
                Kind::ReadIndexResponse,
                response.term,
                ReadIndexResponseBody::from(response).as_bytes(),
            );
        }
        Message::Recall(_)
        | Message::Recollection(_)
        | Message::LeaderProgress(_)
        | Message::Readmission(_)
        | Message::Contradiction(_) => write_data_loss_message(message, &mut put),
    }
}

fn write_append_response(response: &AppendResponse, put: &mut impl FnMut(Kind, Term, &[u8])) {
    match response.outcome {
        AppendOutcome::Accepted { proven } => {
            let body = accepted_body(response, proven);
            put(Kind::AppendAccepted, response.term, body.as_bytes());
        }
        AppendOutcome::Refused { previous, hint } => {
            let body = refused_body(response, previous, hint);
            put(Kind::AppendRefused, response.term, body.as_bytes());
        }
    }
}

/// Encodes one of the messages that detect and handle a replica that has lost votes or entries. Panics for any other
/// message.
fn write_data_loss_message(message: &Message, put: &mut impl FnMut(Kind, Term, &[u8])) {
    match message {
        Message::Recall(it) => put(Kind::Recall, it.term, &[]),
        Message::Recollection(it) => {
            let body = RecollectionBody::from(&it.promises);
            put(Kind::Recollection, it.term, body.as_bytes());
        }
        Message::LeaderProgress(it) => put(
            Kind::LeaderProgress,
            it.term,
            position_body(it.committed).as_bytes(),
        ),
        Message::Readmission(it) => {
            let at = Position {
                term: it.term,
                index: it.index,
            };
            put(Kind::Readmission, it.term, position_body(at).as_bytes());
        }
        Message::Contradiction(it) => {
            put(
                Kind::Contradiction,
                it.term,
                position_body(it.committed).as_bytes(),
            );
        }
        Message::PreVote(_)
        | Message::PreVoteResponse(_)
        | Message::RequestVote(_)
        | Message::RequestVoteResponse(_)
        | Message::AppendResponse(_)
        | Message::Heartbeat(_)
        | Message::HeartbeatResponse(_)
        | Message::TimeoutNow(_)
        | Message::ReadIndex(_)
        | Message::ReadIndexResponse(_) => unreachable!("{message:?} has its own layout"),
    }
}

fn put(out: &mut Vec<u8>, head: Head, body: &[u8]) {
    out.extend_from_slice(head.as_bytes());
    out.extend_from_slice(body);
}

impl Head {
    fn new(envelope: Envelope, kind: Kind, term: Term) -> Self {
        Self {
            envelope: envelope.into(),
            kind: kind as u8,
            zero: [0; 3],
            term: U32::new(term.number()),
        }
    }
}

/// Returns an iterator that decodes the messages in the body of a [`FrameKind::PeerMessages`] frame. The iterator ends
/// after the first error.
#[must_use]
pub const fn messages(body: &[u8]) -> Messages<'_> {
    Messages { rest: body }
}

/// An iterator over the messages of one frame, in the order in which they were written.
#[derive(Debug)]
pub struct Messages<'a> {
    rest: &'a [u8],
}

impl Iterator for Messages<'_> {
    type Item = Result<(Envelope, Message), WireError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let read = read(self.rest);
        self.rest = read.as_ref().map_or(&[], |(_, _, remainder)| *remainder);
        Some(read.map(|(envelope, message, _)| (envelope, message)))
    }
}

/// Decodes the message at the start of `bytes`. Also returns the bytes that follow the message.
fn read(bytes: &[u8]) -> Result<(Envelope, Message, &[u8]), WireError> {
    let (head, body) = take::<Head>("message head", bytes)?;
    check_zeros("message head", &head.zero)?;
    let envelope = head.envelope.into();
    let (message, remainder) = read_body(
        Kind::from_number(head.kind)?,
        Term::new(head.term.get()),
        body,
    )?;
    Ok((envelope, message, remainder))
}

/// Decodes the body at the start of `body`. Also returns the bytes that follow it, which belong to later messages.
fn read_body(kind: Kind, term: Term, body: &[u8]) -> Result<(Message, &[u8]), WireError> {
    match kind {
        Kind::PreVote => {
            let (last, transfer, remainder) = read_vote_request(body)?;
            if transfer {
                return Err(WireError::BadNumber {
                    what: "pre-vote transfer",
                    number: 1,
                });
            }
            Ok((Message::PreVote(PreVote { term, last }), remainder))
        }
        Kind::PreVoteResponse => {
            let (granted, remainder) = read_vote_response(body)?;
            Ok((
                Message::PreVoteResponse(PreVoteResponse { term, granted }),
                remainder,
            ))
        }
        Kind::RequestVote => {
            let (last, transfer, remainder) = read_vote_request(body)?;
            Ok((
                Message::RequestVote(RequestVote {
                    term,
                    last,
                    transfer,
                }),
                remainder,
            ))
        }
        Kind::RequestVoteResponse => {
            let (granted, remainder) = read_vote_response(body)?;
            Ok((
                Message::RequestVoteResponse(RequestVoteResponse { term, granted }),
                remainder,
            ))
        }
        Kind::AppendAccepted => read_accepted(term, body),
        Kind::AppendRefused => read_refused(term, body),
        Kind::Heartbeat => read_heartbeat(term, body),
        Kind::HeartbeatResponse => read_heartbeat_response(term, body),
        Kind::TimeoutNow => Ok((Message::TimeoutNow(TimeoutNow { term }), body)),
        Kind::ReadIndex => {
            let (it, remainder) = take::<ReadIndexBody>("read index", body)?;
            let request = it.request.get();
            Ok((Message::ReadIndex(ReadIndex { term, request }), remainder))
        }
        Kind::ReadIndexResponse => read_read_index_response(term, body),
        Kind::Recall => Ok((Message::Recall(Recall { term }), body)),
        Kind::Recollection => read_recollection(term, body),
        Kind::LeaderProgress => {
            let (committed, remainder) = read_position(body)?;
            Ok((
                Message::LeaderProgress(LeaderProgress { term, committed }),
                remainder,
            ))
        }
        Kind::Readmission => {
            let (at, remainder) = read_position(body)?;
            let index = at.index;
            Ok((Message::Readmission(Readmission { term, index }), remainder))
        }
        Kind::Contradiction => {
            let (committed, remainder) = read_position(body)?;
            let it = Contradiction { term, committed };
            Ok((Message::Contradiction(it), remainder))
        }
    }
}

#[cfg(test)]
#[path = "messages_tests.rs"]
mod tests;
