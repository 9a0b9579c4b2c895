//! Encodes and decodes the responses to clients. A response has a fixed head, followed by the request's output or by
//! the detail of a refusal.
//!
//! ```text
//!   0      2      4      8       16       24
//!   │ code │ flag │ term │ index │ events │ output, or the detail of a refusal ...
//! ```
//!
//! * `term` is the term of the responding replica. A refusal may name a leader, which is called a *leader hint*. In
//!   that case, `term` is the term of that leader.
//! * `index` is the index of the command's log entry, or of the state that a query saw.
//! * `events` counts the *events* (notifications from the state machine) that were published to the session before the
//!   command was applied. The client delivers those events before the response.
//! * `flag` is normally zero. The response to a `Linearizable` command is held back until all sessions have received
//!   the events that the command published. The flag is set if they did not receive them in time.
//!
//! A client *attaches* a session to a connection with an `Open` or `Attach` request. The session then has a number on
//! that connection, its *attachment*. Both requests have the output `Attached`. The output of a keep-alive has one
//! `Detached` for each session that was not refreshed.

use super::request::Attachment;
use crate::code::Code;
use crate::error::WireError;
use crate::frame::{FRAME_BYTES_MAX, FrameKind, FrameWriter, HEADER_BYTES};
use crate::layout::{check_zeros, take, view_exact};
use crate::refusal::Refusal;
use margay_types::{Index, NodeId, SequenceNumber, SessionId, Term};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The fields that every response has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseHead {
    /// The responding replica's term. It is 0 if no replica has handled the request, and may be 0 in a refusal.
    pub term: Term,
    /// The index of the command's log entry, or of the state that a query saw.
    pub index: Index,
    /// The number of events that had been published to the session at that index, before the command was applied.
    pub events: u64,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<'a> {
    /// The request succeeded, with this output.
    Done(&'a [u8]),
    /// The request was refused.
    Refused(Refusal),
}

/// A decoded response. It borrows its output from the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The fields that every response has.
    pub head: ResponseHead,
    /// The output or the refusal.
    pub answer: Answer<'a>,
}

/// The output of a successful `Open` or `Attach` request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The session.
    pub session: SessionId,
    /// The sequence number that the leader expects for the session's next command.
    pub next: SequenceNumber,
    /// The number that identifies the session on this connection from now on.
    pub attachment: Attachment,
    /// The group's recovery number. Despite the field's name, it identifies no process or data directory. It changes
    /// when an operator lets the group continue without its quorum.
    pub incarnation: u32,
    /// The maximum number of commands whose outputs the client has not acknowledged. The leader admits this many
    /// sequence numbers, starting at the first such command. The window is 0 in the response to `ReaderAttach`, which
    /// attaches a session only for queries and events.
    pub window: u32,
}

/// A session that a keep-alive could not refresh at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Detached {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// The reason why the session was not refreshed.
    pub code: Code,
    /// The leader of the session's group. It is set if `code` says that this node is not the leader, and the node knows
    /// the leader.
    pub leader: Option<NodeId>,
    /// The term of the leader that `leader` names.
    pub term: Term,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeadLayout {
    code: U16,
    flag: U16,
    term: U32,
    index: U64,
    events: U64,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct AttachedLayout {
    session: U64,
    next: U64,
    attachment: U32,
    incarnation: U32,
    window: U32,
    zero: U32,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct DetachedLayout {
    attachment: U32,
    code: U16,
    leader: U16,
    term: U32,
    zero: U32,
}

const _: () = assert!(
    size_of::<HeadLayout>() == 24,
    "an output starts at a multiple of 8"
);
const _: () = assert!(size_of::<AttachedLayout>() == 32 && size_of::<DetachedLayout>() == 16);

/// The maximum size of a response's output. A larger output is replaced by the refusal `OutputTooLarge`.
///
/// Test: `an_answer_that_no_frame_can_carry_is_refused`.
pub const OUTPUT_BYTES_MAX: usize = FRAME_BYTES_MAX - HEADER_BYTES - size_of::<HeadLayout>();

/// The value of the head's `flag` if some session did not receive a command's events in time.
const EVENTS_UNRECEIVED: U16 = U16::new(0x8000);

impl HeadLayout {
    fn new(code: Code, head: ResponseHead) -> Self {
        Self {
            code: U16::new(code.number()),
            flag: U16::ZERO,
            term: U32::new(head.term.number()),
            index: U64::new(head.index.number()),
            events: U64::new(head.events),
        }
    }
}

/// Builds a successful response, so that its output can be encoded directly into the frame.
#[derive(Debug)]
pub struct ResponseWriter<'a>(FrameWriter<'a>);

impl<'a> ResponseWriter<'a> {
    /// Starts the response to the request with the number `request`, at the end of `out`.
    pub fn begin(out: &'a mut Vec<u8>, request: u64, head: ResponseHead) -> Self {
        let mut frame = FrameWriter::begin(out, FrameKind::Response, request);
        frame
            .body()
            .extend_from_slice(HeadLayout::new(Code::Done, head).as_bytes());
        Self(frame)
    }

    /// Returns the buffer into which the output is encoded. The caller must only append to it.
    pub fn output(&mut self) -> &mut Vec<u8> {
        self.0.body()
    }

    /// Returns the number of bytes of output that were written so far.
    #[must_use]
    pub fn output_bytes(&self) -> usize {
        self.0.body_bytes() - size_of::<HeadLayout>()
    }

    /// Completes the frame by filling in its header.
    pub fn finish(self) {
        self.0.finish();
    }

    /// Removes the unfinished response from the buffer.
    pub fn abandon(self) {
        self.0.abandon();
    }
}

/// Appends a successful response with `output` to `out`.
pub fn write_done(out: &mut Vec<u8>, request: u64, head: ResponseHead, output: &[u8]) {
    let mut response = ResponseWriter::begin(out, request, head);
    response.output().extend_from_slice(output);
    response.finish();
}

/// Appends a successful response with the flag set. Use it if a `Linearizable` command was applied, but some session
/// did not receive the command's events in time.
pub fn write_unreceived(out: &mut Vec<u8>, request: u64, head: ResponseHead, output: &[u8]) {
    let mut frame = FrameWriter::begin(out, FrameKind::Response, request);
    let head = HeadLayout {
        flag: EVENTS_UNRECEIVED,
        ..HeadLayout::new(Code::Done, head)
    };
    frame.body().extend_from_slice(head.as_bytes());
    frame.body().extend_from_slice(output);
    frame.finish();
}

/// Returns whether the flag is set in the response `body`. The flag means that some session did not receive the
/// command's events in time.
#[must_use]
pub fn is_unreceived(body: &[u8]) -> bool {
    take::<HeadLayout>("response", body).is_ok_and(|(head, _)| head.flag == EVENTS_UNRECEIVED)
}

/// Appends a response with `refusal` to `out`. If the refusal has a leader hint, the hint's term replaces the term in
/// `head`.
pub fn write_refusal(out: &mut Vec<u8>, request: u64, head: ResponseHead, refusal: &Refusal) {
    let term = refusal.leader_hint().map_or(head.term, |(_, term)| term);
    let mut frame = FrameWriter::begin(out, FrameKind::Response, request);
    let head = HeadLayout::new(refusal.code(), ResponseHead { term, ..head });
    frame.body().extend_from_slice(head.as_bytes());
    refusal.write_detail(frame.body());
    frame.finish();
}

/// Appends the response to a successful `Open` or `Attach` request to `out`.
pub fn write_attached(out: &mut Vec<u8>, request: u64, head: ResponseHead, attached: &Attached) {
    let layout = AttachedLayout {
        session: U64::new(attached.session.number()),
        next: U64::new(attached.next.number()),
        attachment: U32::new(attached.attachment.0),
        incarnation: U32::new(attached.incarnation),
        window: U32::new(attached.window),
        zero: U32::ZERO,
    };
    write_done(out, request, head, layout.as_bytes());
}

/// Appends the response to a keep-alive to `out`. The output lists the sessions that were not refreshed, and is usually
/// empty.
pub fn write_detached(out: &mut Vec<u8>, request: u64, detached: impl Iterator<Item = Detached>) {
    let mut response = ResponseWriter::begin(out, request, ResponseHead::default());
    for item in detached {
        let layout = DetachedLayout {
            attachment: U32::new(item.attachment.0),
            code: U16::new(item.code.number()),
            leader: U16::new(item.leader.map_or(0, NodeId::number)),
            term: U32::new(item.term.number()),
            zero: U32::ZERO,
        };
        response.output().extend_from_slice(layout.as_bytes());
    }
    response.finish();
}

/// Decodes the body of a [`FrameKind::Response`] frame. A code that [`Code`] lacks is decoded as the fallback refusal
/// for its range of numbers, which the module `code` lists.
///
/// # Errors
/// Fails if the body is too short, if its flag is unknown, if the code is in none of those ranges, or if the detail of
/// a refusal is malformed.
pub fn response(body: &[u8]) -> Result<Response<'_>, WireError> {
    let (layout, output) = take::<HeadLayout>("response", body)?;
    if layout.flag != EVENTS_UNRECEIVED {
        check_zeros("response", layout.flag.as_bytes())?;
    }
    let head = ResponseHead {
        term: Term::new(layout.term.get()),
        index: Index::new(layout.index.get()),
        events: layout.events.get(),
    };
    let number = layout.code.get();
    let refusal = match Code::from_number(number) {
        Ok(code) => Refusal::read(code, head.term, output)?,
        Err(error) => Some(Refusal::fallback_for(number, head.term).ok_or(error)?),
    };
    let answer = refusal.map_or(Answer::Done(output), Answer::Refused);
    Ok(Response { head, answer })
}

/// Decodes the output of a successful `Open` or `Attach` request.
///
/// # Errors
/// Fails if the output has the wrong length, if its reserved bytes are not zero, or if the session id is 0. A session
/// id is the index of a log entry, so it is at least 1.
pub fn attached(output: &[u8]) -> Result<Attached, WireError> {
    let layout: &AttachedLayout = view_exact("attached", output)?;
    check_zeros("attached", layout.zero.as_bytes())?;
    if layout.session == U64::ZERO {
        return Err(WireError::BadNumber {
            what: "session",
            number: 0,
        });
    }
    Ok(Attached {
        session: SessionId::new(layout.session.get()),
        next: SequenceNumber::new(layout.next.get()),
        attachment: Attachment(layout.attachment.get()),
        incarnation: layout.incarnation.get(),
        window: layout.window.get(),
    })
}

/// Decodes the output of a keep-alive, which lists the sessions that were not refreshed. The caller should stop at the
/// first error.
pub fn detached(output: &[u8]) -> impl Iterator<Item = Result<Detached, WireError>> + '_ {
    output.chunks(size_of::<DetachedLayout>()).map(|chunk| {
        let layout: &DetachedLayout = view_exact("detached", chunk)?;
        check_zeros("detached", layout.zero.as_bytes())?;
        let leader = layout.leader.get();
        Ok(Detached {
            attachment: Attachment(layout.attachment.get()),
            code: Refusal::nearest_code(layout.code.get())?,
            leader: (leader != 0).then(|| NodeId::new(leader)),
            term: Term::new(layout.term.get()),
        })
    })
}

#[cfg(test)]
#[path = "response_tests.rs"]
mod tests;
