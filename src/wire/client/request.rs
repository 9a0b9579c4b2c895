//! Encodes and decodes the basic requests of clients. Each kind of frame has a fixed layout.
//!
//! A client opens a *session* in a Raft group, so that each of its commands is applied exactly once. `Open` and
//! `Attach` bind a session to a connection. Later requests name the session by its *attachment*, the number that it has
//! on that connection.
//!
//! An *event* is a notification from the state machine to a session. The session's *overflow* policy says what happens
//! if the client cannot keep up with its events.
//!
//! The bodies of the frames have these fields. A plain number is a size in bytes.
//!
//! ```text
//!   Open          │ client id 16 │ attempt u64 │ group u32 │ timeout ms u32 │ overflow u32, unless the default │
//!   Attach        │ client id 16 │ session u64 │ events received u64 │ group u32 │ incarnation u32 │
//!   Command       │ attachment u32 │ zero u32 │ payload: command header 24, operation ... │
//!   LooseCommand  │ group u32 │ zero u32 │ payload: command header 24, operation ... │
//!   Query         │ attachment u32 │ group u32 │ operation u16 │ level u8 │ zero 5 │
//!                 │ seen u64 │ issued u64 │ payload ... │
//!   KeepAlive     │ attachment u32 │ zero u32 │ acknowledged below u64 │ events received u64 │ ... per session
//!   Close         │ attachment u32 │ zero u32 │
//!   Map           │ (see `admin::ClusterMap`)
//! ```

use crate::error::WireError;
use crate::frame::{FRAME_BYTES_MAX, FrameKind, FrameWriter, HEADER_BYTES};
use crate::layout::{check_zeros, end, take, view_exact};
use margay_types::Overflow;
use margay_types::{ClientId, GroupId, Index, OperationId, SequenceNumber, SessionId};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The number that identifies a session on one connection. The server chooses it when it binds the session to that
/// connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attachment(pub u32);

impl Attachment {
    /// The value for a query that belongs to no session.
    pub const NONE: Self = Self(u32::MAX);
}

/// Opens a session in a group, by appending a log entry. The request is safe to retry: the same `client` and `attempt`
/// yield the same session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Open {
    /// The id of the client.
    pub client: ClientId,
    /// A number that the client increases each time that it wants a new session in this group. A retry repeats the
    /// number.
    ///
    /// A command with an idempotency key gets a session of its own. For such a session, the field instead holds a hash
    /// of the command, with marker bits that distinguish it from a counter.
    pub attempt: u64,
    /// The Raft group.
    pub group: GroupId,
    /// The session expires if the group hears nothing from the client for this many milliseconds.
    pub timeout_ms: u32,
}

/// Binds an open session to this connection. The session's attachments on other connections remain valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attach {
    /// The client that opened the session.
    pub client: ClientId,
    /// The session.
    pub session: SessionId,
    /// The number of events that the client has received so far, without gaps. If the session must not lose events and
    /// the next event is no longer stored, the request is refused with `SessionExpired`.
    ///
    /// Attaching does not start the delivery of events. A `Listen` request does that.
    pub events_received: u64,
    /// The Raft group of the session.
    pub group: GroupId,
    /// The group's recovery number at the time when the session was opened. That number changes when an operator forces
    /// the group to continue without its quorum. The request is refused if the group's current number differs.
    pub incarnation: u32,
}

/// A command of a session that is bound to this connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command<'a> {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// The command header and the encoded operation. These bytes become the payload of the log record.
    pub payload: &'a [u8],
}

/// A command without a session. It is not ordered with other commands, and may be applied twice. Clients use it for
/// commands whose consistency level is `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LooseCommand<'a> {
    /// The Raft group.
    pub group: GroupId,
    /// The command header and the encoded operation. These bytes become the payload of the log record.
    pub payload: &'a [u8],
}

/// The consistency level of a query.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, num_enum::TryFromPrimitive,
)]
#[repr(u8)]
pub enum QueryLevel {
    /// The query sees a state that is at least as new as every result that the session has seen.
    Causal = 0,
    /// The query sees all commands that the session issued before it, and never an older state than the session has
    /// already seen.
    Sequential = 1,
    /// The query is linearizable provided that clock drift is bounded: no node's clock may stop, or run more than a
    /// sixth slower than another node's.
    ///
    /// A leader that holds a lease answers without a round trip to its followers. A replica without a lease handles the
    /// query as `Linearizable`. Followers have no lease. Neither do leaders if the cluster's setting `leases` turns
    /// leases off, which is the default on virtual machines.
    BoundedLinearizable = 2,
    /// The query is linearizable, without any assumption about clocks.
    #[default]
    Linearizable = 3,
}

impl QueryLevel {
    fn from_number(number: u8) -> Result<Self, WireError> {
        Self::try_from(number).map_err(|_| WireError::BadNumber {
            what: "query level",
            number: number.into(),
        })
    }
}

/// A read-only request to a group's state machine. It does not go through the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Query<'a> {
    /// The session's number on this connection, or [`Attachment::NONE`].
    pub attachment: Attachment,
    /// The Raft group.
    pub group: GroupId,
    /// The id of the state machine's query operation.
    pub operation: OperationId,
    /// The consistency level.
    pub level: QueryLevel,
    /// The highest log index that the client has seen.
    pub seen: Index,
    /// The sequence number of the last command that the session issued before this query, or 0 if there is none. A
    /// `Sequential` query must see that command.
    pub issued: SequenceNumber,
    /// The encoded query.
    pub payload: &'a [u8],
}

/// One session's item in the keep-alive of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepAliveItem {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// The client will not ask again for the outputs of commands with sequence numbers below this one.
    pub acknowledged_below: SequenceNumber,
    /// The number of events that the client has received so far, without gaps.
    pub events_received: u64,
}

/// Closes a session, by appending a log entry. The session of a command with an idempotency key (see `Open::attempt`)
/// is only unbound from this connection, and stays open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Close {
    /// The session's number on this connection.
    pub attachment: Attachment,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct OpenLayout {
    client: [u8; 16],
    attempt: U64,
    group: U32,
    timeout_ms: U32,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct AttachLayout {
    client: [u8; 16],
    session: U64,
    events_received: U64,
    group: U32,
    incarnation: U32,
}

/// The whole body of a `Close`, and the start of the body of a `Command`.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct AttachmentLayout {
    attachment: U32,
    zero: U32,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct QueryLayout {
    attachment: U32,
    group: U32,
    operation: U16,
    level: u8,
    zero: [u8; 5],
    seen: U64,
    issued: U64,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct KeepAliveLayout {
    attachment: U32,
    zero: U32,
    acknowledged_below: U64,
    events_received: U64,
}

const _: () = assert!(size_of::<OpenLayout>() == 32 && size_of::<AttachLayout>() == 40);
const _: () = assert!(
    size_of::<QueryLayout>() == 32,
    "a query starts at a multiple of 8"
);
const _: () = assert!(
    size_of::<AttachmentLayout>() == 8,
    "a payload starts at a multiple of 8"
);

impl Open {
    /// Appends this request to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        self.write_with_overflow(out, request, Overflow::default());
    }

    /// Appends this request to `out` as a frame, with the policy that applies if the client cannot keep up with the
    /// session's events. Servers that do not support events accept only the default policy.
    pub fn write_with_overflow(&self, out: &mut Vec<u8>, request: u64, overflow: Overflow) {
        let number = U32::new(overflow as u32);
        let overflow_bytes = match overflow == Overflow::default() {
            true => &[],
            false => number.as_bytes(),
        };
        let layout = OpenLayout {
            client: self.client.bytes(),
            attempt: U64::new(self.attempt),
            group: U32::new(self.group.number()),
            timeout_ms: U32::new(self.timeout_ms),
        };
        write(
            out,
            FrameKind::Open,
            request,
            [layout.as_bytes(), overflow_bytes],
        );
    }
}

impl Attach {
    /// Appends this request to `out` as an `Attach` frame, which only the leader accepts.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(FrameKind::Attach, out, request);
    }

    /// Appends this request to `out` as a `ReaderAttach` frame, which binds the session for queries and events.
    /// Followers accept it too.
    pub fn write_as_reader(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(FrameKind::ReaderAttach, out, request);
    }

    fn write_as(&self, kind: FrameKind, out: &mut Vec<u8>, request: u64) {
        let layout = AttachLayout {
            client: self.client.bytes(),
            session: U64::new(self.session.number()),
            events_received: U64::new(self.events_received),
            group: U32::new(self.group.number()),
            incarnation: U32::new(self.incarnation),
        };
        write(out, kind, request, [layout.as_bytes(), &[]]);
    }
}

impl Command<'_> {
    /// Appends this command to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = AttachmentLayout {
            attachment: U32::new(self.attachment.0),
            zero: U32::ZERO,
        };
        write(
            out,
            FrameKind::Command,
            request,
            [layout.as_bytes(), self.payload],
        );
    }
}

impl LooseCommand<'_> {
    /// Appends this command to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let head = [U32::new(self.group.number()), U32::ZERO];
        write(
            out,
            FrameKind::LooseCommand,
            request,
            [head.as_bytes(), self.payload],
        );
    }
}

impl Query<'_> {
    /// Appends this query to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::Query, request);
        self.write_body(frame.body());
        frame.finish();
    }

    pub(super) fn write_body(&self, body: &mut Vec<u8>) {
        let layout = QueryLayout {
            attachment: U32::new(self.attachment.0),
            group: U32::new(self.group.number()),
            operation: U16::new(self.operation.number()),
            level: self.level as u8,
            zero: [0; 5],
            seen: U64::new(self.seen.number()),
            issued: U64::new(self.issued.number()),
        };
        body.extend_from_slice(layout.as_bytes());
        body.extend_from_slice(self.payload);
    }
}

impl Close {
    /// Appends this request to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = AttachmentLayout {
            attachment: U32::new(self.attachment.0),
            zero: U32::ZERO,
        };
        write(out, FrameKind::Close, request, [layout.as_bytes(), &[]]);
    }
}

fn write(out: &mut Vec<u8>, kind: FrameKind, request: u64, parts: [&[u8]; 2]) {
    let mut frame = FrameWriter::begin(out, kind, request);
    for part in parts {
        frame.body().extend_from_slice(part);
    }
    frame.finish();
}

/// The request that keeps the sessions of a connection alive. It has one `KeepAliveItem` for each session.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive;

impl KeepAlive {
    /// The maximum number of items in one frame. A connection with more sessions needs several frames.
    pub const ITEMS_MAX: usize = (FRAME_BYTES_MAX - HEADER_BYTES) / size_of::<KeepAliveLayout>();

    /// Appends a keep-alive frame with `items` to `out`.
    ///
    /// # Panics
    /// Panics if there are more than [`Self::ITEMS_MAX`] items.
    pub fn write(out: &mut Vec<u8>, request: u64, items: impl Iterator<Item = KeepAliveItem>) {
        let mut frame = FrameWriter::begin(out, FrameKind::KeepAlive, request);
        for item in items {
            let layout = KeepAliveLayout {
                attachment: U32::new(item.attachment.0),
                zero: U32::ZERO,
                acknowledged_below: U64::new(item.acknowledged_below.number()),
                events_received: U64::new(item.events_received),
            };
            frame.body().extend_from_slice(layout.as_bytes());
        }
        frame.finish();
    }
}

/// Decodes the body of a [`FrameKind::Open`] frame that has no overflow policy.
///
/// # Errors
/// Fails if the body has the wrong length.
pub fn open(body: &[u8]) -> Result<Open, WireError> {
    let layout: &OpenLayout = view_exact("open", body)?;
    Ok(Open {
        client: ClientId::new(layout.client),
        attempt: layout.attempt.get(),
        group: GroupId::new(layout.group.get()),
        timeout_ms: layout.timeout_ms.get(),
    })
}

/// Decodes the body of an `Open` frame, including its optional overflow policy for events. Returns the default policy
/// if the body has none.
///
/// # Errors
/// Fails if the body has the wrong length, or if the policy is unknown.
pub fn open_with_overflow(body: &[u8]) -> Result<(Open, Overflow), WireError> {
    let (layout, overflow_bytes) = take::<OpenLayout>("open", body)?;
    let number = match overflow_bytes {
        [] => 0,
        _ => view_exact::<U32>("open", overflow_bytes)?.get(),
    };
    let unknown = WireError::BadNumber {
        what: "overflow",
        number: u64::from(number),
    };
    Ok((
        open(layout.as_bytes())?,
        Overflow::from_number(number).ok_or(unknown)?,
    ))
}

/// Decodes the body of a [`FrameKind::LooseCommand`] frame.
///
/// # Errors
/// Fails if the body is too short, or if its reserved bytes are not zero.
pub fn loose_command(body: &[u8]) -> Result<LooseCommand<'_>, WireError> {
    let ([group, zero], payload) = take::<[U32; 2]>("command", body)?;
    check_zeros("command", zero.as_bytes())?;
    let group = GroupId::new(group.get());
    Ok(LooseCommand { group, payload })
}

/// Decodes the body of a [`FrameKind::Attach`] frame.
///
/// # Errors
/// Fails if the body has the wrong length.
pub fn attach(body: &[u8]) -> Result<Attach, WireError> {
    let layout: &AttachLayout = view_exact("attach", body)?;
    Ok(Attach {
        client: ClientId::new(layout.client),
        session: SessionId::new(layout.session.get()),
        events_received: layout.events_received.get(),
        group: GroupId::new(layout.group.get()),
        incarnation: layout.incarnation.get(),
    })
}

/// Decodes the body of a [`FrameKind::Command`] frame. The payload is not validated here.
///
/// # Errors
/// Fails if the body is too short, or if its reserved bytes are not zero.
pub fn command(body: &[u8]) -> Result<Command<'_>, WireError> {
    let (layout, payload) = take::<AttachmentLayout>("command", body)?;
    check_zeros("command", layout.zero.as_bytes())?;
    Ok(Command {
        attachment: Attachment(layout.attachment.get()),
        payload,
    })
}

/// Decodes the body of a [`FrameKind::Query`] frame.
///
/// # Errors
/// Fails if the body is too short, if its reserved bytes are not zero, or if the level is unknown.
pub fn query(body: &[u8]) -> Result<Query<'_>, WireError> {
    let (layout, payload) = take::<QueryLayout>("query", body)?;
    check_zeros("query", &layout.zero)?;
    Ok(Query {
        attachment: Attachment(layout.attachment.get()),
        group: GroupId::new(layout.group.get()),
        operation: OperationId::new(layout.operation.get()),
        level: QueryLevel::from_number(layout.level)?,
        seen: Index::new(layout.seen.get()),
        issued: SequenceNumber::new(layout.issued.get()),
        payload,
    })
}

/// Decodes the items in the body of a [`FrameKind::KeepAlive`] frame. The caller should stop at the first error.
pub fn keep_alive(body: &[u8]) -> impl Iterator<Item = Result<KeepAliveItem, WireError>> + '_ {
    body.chunks(size_of::<KeepAliveLayout>()).map(|chunk| {
        let layout: &KeepAliveLayout = view_exact("keep-alive", chunk)?;
        check_zeros("keep-alive", layout.zero.as_bytes())?;
        Ok(KeepAliveItem {
            attachment: Attachment(layout.attachment.get()),
            acknowledged_below: SequenceNumber::new(layout.acknowledged_below.get()),
            events_received: layout.events_received.get(),
        })
    })
}

/// Decodes the body of a [`FrameKind::Close`] frame.
///
/// # Errors
/// Fails if the body has the wrong length, or if its reserved bytes are not zero.
pub fn close(body: &[u8]) -> Result<Close, WireError> {
    let (layout, remainder) = take::<AttachmentLayout>("close", body)?;
    check_zeros("close", layout.zero.as_bytes())?;
    end("close", remainder)?;
    Ok(Close {
        attachment: Attachment(layout.attachment.get()),
    })
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
