//! Encodes and decodes the client requests that support reading from any replica, and the request `Renew`, which
//! confirms that a session is alive.
//!
//! An *attachment* is the number that identifies a session on one connection. An *event* is a notification from a state
//! machine to a session. `ReaderAttach` and `ReaderListen` are variants of `Attach` and `Listen` that followers accept
//! too.
//!
//! The bodies of the frames have these fields. `zero 3` stands for three zero bytes.
//!
//! ```text
//!   Renew         │ attachment u32 │ is urgent u8 │ zero 3 │
//!   ReaderAttach  │ as Attach │
//!   ReaderListen  │ as Listen │
//!   Receipt       │ attachment u32 │ binding u32 │ received u64 │ lost u64 │ node u16 │ zero 6 │
//!   RecentQuery   │ age ms u32 │ zero u32 │ as Query ...
//!   LaterQuery    │ after u64 │ as Query ...
//!   Identify      │ group u32 │ zero u32 │ index u64 │
//!   Identity      │ stamp u64 │ recovery number u32 │ zero u32 │ name of the machine ...  (response to Identify)
//! ```

use super::event::Listen;
use super::request::{Attachment, Query, query};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout::{check_zeros, read_flag, take, view_exact};
use margay_types::{GroupId, Index, NodeId, Stamp};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A keep-alive for one session, whose response proves that the session is alive.
///
/// After the request arrives, the leader logs an entry that *refreshes* the session (restarts its timeout). It responds
/// once that entry is applied. If several renewals of a session are waiting, earlier ones may get no response. The head
/// of the response contains the number of events that were published to the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renew {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// Whether the leader should log the refresh sooner. The leader normally leaves a quarter of the session's timeout
    /// between two refresh entries. For an urgent renewal, it leaves only a twentieth.
    pub is_urgent: bool,
}

/// Reports to the leader which events a session has received or lost, and from which node it gets them. The leader
/// responds only if it refuses the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The acknowledgement itself, with the same fields as a `Listen` request. Its `attachment` refers to the
    /// connection to the leader.
    pub listen: Listen,
    /// The last log index at which the session may have missed events.
    pub lost: Index,
    /// The node from which the session gets its events. If this is the leader's node, the leader sends the events. If
    /// it is a follower's node, the leader notifies that follower of each commit immediately.
    pub node: NodeId,
}

/// A query that limits how stale its answer may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentQuery<'a> {
    /// The query.
    pub query: Query<'a>,
    /// The greatest staleness, in milliseconds. The answer reflects all entries that were committed at least this long
    /// before the query arrived.
    pub age_ms_max: u32,
}

/// A query that is answered as soon as a log entry after the index `after` is applied (a long poll). If no such entry
/// is applied within a fraction of a second, it is answered like an ordinary query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LaterQuery<'a> {
    /// The query.
    pub query: Query<'a>,
    /// The query waits for an entry with a greater index than this.
    pub after: Index,
}

/// Asks a replica for its [`Identity`], and checks that its group has reached a log index.
///
/// The head of the response carries a log index too. A value below `index` means that the group has not reached
/// `index`, and that a quorum has confirmed this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identify {
    /// The Raft group.
    pub group: GroupId,
    /// The log index that the client expects the group to have reached.
    pub index: Index,
}

/// The response to `Identify`. It lets a client notice that a group was replaced by another with the same id, or has
/// had a forced recovery.
///
/// In a forced recovery, an operator lets a group continue without its quorum, which can lose committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity<'a> {
    /// The number that distinguishes groups with the same id.
    pub stamp: Stamp,
    /// The group's recovery number, which changes with each forced recovery.
    pub recovery: u32,
    /// The name that the group's state machine declares in its code, if any. The server may have registered the machine
    /// under a different name.
    pub machine: Option<&'a str>,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct RenewLayout {
    attachment: U32,
    is_urgent: u8,
    zero: [u8; 3],
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct ReceiptLayout {
    attachment: U32,
    binding: U32,
    received: U64,
    lost: U64,
    node: U16,
    zero: [u8; 6],
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct IdentifyLayout {
    group: U32,
    zero: U32,
    index: U64,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct IdentityLayout {
    stamp: U64,
    recovery: U32,
    zero: U32,
}

fn write(out: &mut Vec<u8>, kind: FrameKind, request: u64, body: &[u8]) {
    let mut frame = FrameWriter::begin(out, kind, request);
    frame.body().extend_from_slice(body);
    frame.finish();
}

impl Renew {
    /// Creates a renewal for the session with this attachment.
    #[must_use]
    pub const fn new(attachment: Attachment, is_urgent: bool) -> Self {
        Self {
            attachment,
            is_urgent,
        }
    }

    /// Appends this request to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = RenewLayout {
            attachment: U32::new(self.attachment.0),
            is_urgent: self.is_urgent.into(),
            zero: [0; 3],
        };
        write(out, FrameKind::Renew, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &RenewLayout = view_exact("renew", body)?;
        check_zeros("renew", &layout.zero)?;
        let is_urgent = read_flag("renew", layout.is_urgent)?;
        Ok(Self::new(Attachment(layout.attachment.get()), is_urgent))
    }
}

impl Receipt {
    /// Creates the receipt of a session that gets its events from `node`.
    #[must_use]
    pub const fn new(listen: Listen, lost: Index, node: NodeId) -> Self {
        Self { listen, lost, node }
    }

    /// Appends this request to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = ReceiptLayout {
            attachment: U32::new(self.listen.attachment.0),
            binding: U32::new(self.listen.binding),
            received: U64::new(self.listen.received),
            lost: U64::new(self.lost.number()),
            node: U16::new(self.node.number()),
            zero: [0; 6],
        };
        write(out, FrameKind::Receipt, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &ReceiptLayout = view_exact("receipt", body)?;
        check_zeros("receipt", &layout.zero)?;
        let listen = Listen {
            attachment: Attachment(layout.attachment.get()),
            binding: layout.binding.get(),
            received: layout.received.get(),
        };
        let (lost, node) = (layout.lost.get(), layout.node.get());
        Ok(Self::new(listen, Index::new(lost), NodeId::new(node)))
    }
}

impl<'a> RecentQuery<'a> {
    /// Creates a query whose answer is at most `age_ms_max` milliseconds stale.
    #[must_use]
    pub const fn new(query: Query<'a>, age_ms_max: u32) -> Self {
        Self { query, age_ms_max }
    }

    /// Appends this query to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::RecentQuery, request);
        let head = [U32::new(self.age_ms_max), U32::ZERO];
        frame.body().extend_from_slice(head.as_bytes());
        self.query.write_body(frame.body());
        frame.finish();
    }

    pub(super) fn read(body: &'a [u8]) -> Result<Self, WireError> {
        let ([age_ms_max, zero], rest) = take::<[U32; 2]>("query", body)?;
        check_zeros("query", zero.as_bytes())?;
        Ok(Self::new(query(rest)?, age_ms_max.get()))
    }
}

impl<'a> LaterQuery<'a> {
    /// Creates a query that waits for a log entry after the index `after`.
    #[must_use]
    pub const fn new(query: Query<'a>, after: Index) -> Self {
        Self { query, after }
    }

    /// Appends this query to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::LaterQuery, request);
        frame
            .body()
            .extend_from_slice(U64::new(self.after.number()).as_bytes());
        self.query.write_body(frame.body());
        frame.finish();
    }

    pub(super) fn read(body: &'a [u8]) -> Result<Self, WireError> {
        let (after, rest) = take::<U64>("query", body)?;
        Ok(Self::new(query(rest)?, Index::new(after.get())))
    }
}

impl Identify {
    /// Creates the request for a group that is expected to have reached `index`.
    #[must_use]
    pub const fn new(group: GroupId, index: Index) -> Self {
        Self { group, index }
    }

    /// Appends this request to `out` as a frame with the request number `request`.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = IdentifyLayout {
            group: U32::new(self.group.number()),
            zero: U32::ZERO,
            index: U64::new(self.index.number()),
        };
        write(out, FrameKind::Identify, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &IdentifyLayout = view_exact("identify", body)?;
        check_zeros("identify", layout.zero.as_bytes())?;
        let (group, index) = (layout.group.get(), layout.index.get());
        Ok(Self::new(GroupId::new(group), Index::new(index)))
    }
}

impl<'a> Identity<'a> {
    /// Creates an identity from its fields.
    #[must_use]
    pub const fn new(stamp: Stamp, recovery: u32, machine: Option<&'a str>) -> Self {
        Self {
            stamp,
            recovery,
            machine,
        }
    }

    /// Encodes this identity as the output of a response to `Identify`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let layout = IdentityLayout {
            stamp: U64::new(self.stamp.number()),
            recovery: U32::new(self.recovery),
            zero: U32::ZERO,
        };
        [layout.as_bytes(), self.machine.unwrap_or("").as_bytes()].concat()
    }

    /// Decodes the output of a response to `Identify`.
    ///
    /// # Errors
    /// Fails if the output is too short, or if its reserved bytes are not zero.
    pub fn decode(output: &'a [u8]) -> Result<Self, WireError> {
        let (layout, name) = take::<IdentityLayout>("identity", output)?;
        check_zeros("identity", layout.zero.as_bytes())?;
        let machine = str::from_utf8(name).ok().filter(|name| !name.is_empty());
        let stamp = Stamp::new(layout.stamp.get());
        Ok(Self::new(stamp, layout.recovery.get(), machine))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{ClientRequest, QueryLevel};
    use crate::splitter::Splitter;
    use margay_types::{OperationId, SequenceNumber};

    #[test]
    fn frames_round_trip_and_truncated_frames_are_rejected() {
        let attachment = Attachment(7);
        let listen = Listen {
            attachment,
            binding: 2,
            received: 3,
        };
        let query = Query {
            attachment,
            group: GroupId::new(4),
            operation: OperationId::new(1),
            level: QueryLevel::Sequential,
            seen: Index::new(5),
            issued: SequenceNumber::new(6),
            payload: &[],
        };
        let renew = Renew::new(attachment, true);
        let receipt = Receipt::new(listen, Index::new(8), NodeId::new(9));
        let recent = RecentQuery::new(query, 250);
        let later = LaterQuery::new(query, Index::new(10));
        let identify = Identify::new(query.group, query.seen);
        let mut out = Vec::new();
        renew.write(&mut out, 1);
        receipt.write(&mut out, 1);
        recent.write(&mut out, 1);
        later.write(&mut out, 1);
        identify.write(&mut out, 1);
        listen.write_as_reader(&mut out, 1);
        let wanted = [
            ClientRequest::Renew(renew),
            ClientRequest::Receipt(receipt),
            ClientRequest::RecentQuery(recent),
            ClientRequest::LaterQuery(later),
            ClientRequest::Identify(identify),
            ClientRequest::ReaderListen(listen),
        ];
        let mut wanted = wanted.into_iter();
        for frame in Splitter::default().split(&out) {
            let mut frame = frame.unwrap();
            assert_eq!(ClientRequest::decode(&frame).ok(), wanted.next());
            frame.body = &frame.body[..frame.body.len() - 1];
            assert!(ClientRequest::decode(&frame).is_err(), "{:?}", frame.kind);
        }
        assert_eq!(wanted.next(), None);
        let identity = Identity::new(Stamp::new(1), 2, Some("map"));
        assert_eq!(Identity::decode(&identity.encode()), Ok(identity));
    }
}
