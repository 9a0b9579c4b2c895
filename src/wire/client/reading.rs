//! What a client sends to read at any replica, and to learn how its session stands.
//!
//! ```text
//!   Renew         │ attachment u32 │ at once u8 │ zero 3 │
//!   ReaderAttach  │ as Attach │
//!   ReaderListen  │ as Listen │
//!   Receipt       │ attachment u32 │ binding u32 │ received u64 │ lost u64 │ node u16 │ zero 6 │
//!   RecentQuery   │ age ms u32 │ zero u32 │ as Query ...
//!   LaterQuery    │ after u64 │ as Query ...
//!   Identify      │ group u32 │ zero u32 │ index u64 │
//!   Identity      │ stamp u64 │ recovery number u32 │ zero u32 │ name of the machine ...    (answer to Identify)
//! ```

use super::event::Listen;
use super::request::{Attachment, Query, query};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use crate::layout::{exactly, flag, take, zeros};
use margay_types::{GroupId, Index, NodeId, Stamp};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A keep-alive of one session that the leader answers only when an applied entry has refreshed the session since the
/// request arrived. A later one may be answered in its place. The head of the answer has the session's event counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renew {
    /// The attachment of the session.
    pub attachment: Attachment,
    /// Whether the entry is written when a twentieth of the timeout has passed since the last, instead of a quarter.
    pub is_urgent: bool,
}

/// Tells a leader what a session has received and lost, wherever it listens. Only a refusal is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The attachment at the leader, the binding and the last event.
    pub listen: Listen,
    /// The last entry of which the session may have lost events.
    pub lost: Index,
    /// Where it listens. The leader tells that node of each commit at once, or sends the events if it is that node.
    pub node: NodeId,
}

/// A query whose answer must reflect all that was committed this long before it arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentQuery<'a> {
    /// The query.
    pub query: Query<'a>,
    /// The bound.
    pub age_ms_max: u32,
}

/// A query that is answered as soon as an entry after an index is applied. If none comes within a fraction of a second,
/// it is answered like any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LaterQuery<'a> {
    /// The query.
    pub query: Query<'a>,
    /// The index.
    pub after: Index,
}

/// Asks a replica for its [`Identity`]. The index in the head of the answer is below this one only if a quorum has
/// confirmed that the group has not got that far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identify {
    /// The group.
    pub group: GroupId,
    /// The index that it should have reached.
    pub index: Index,
}

/// What tells a group from others with the same number, and one of its histories from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity<'a> {
    /// The stamp of the group.
    pub stamp: Stamp,
    /// Its recovery number.
    pub recovery: u32,
    /// The name that the type of its machine gives itself, if any. A server may have registered it under another one.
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

fn write(out: &mut Vec<u8>, kind: AnyKind, request: u64, body: &[u8]) {
    let mut frame = FrameWriter::begin(out, kind, request);
    frame.body().extend_from_slice(body);
    frame.finish();
}

impl Renew {
    /// The request for the session with this attachment.
    #[must_use]
    pub const fn new(attachment: Attachment, is_urgent: bool) -> Self {
        Self {
            attachment,
            is_urgent,
        }
    }

    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = RenewLayout {
            attachment: U32::new(self.attachment.0),
            is_urgent: self.is_urgent.into(),
            zero: [0; 3],
        };
        write(out, AnyKind::Renew, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &RenewLayout = exactly("renew", body)?;
        zeros("renew", &layout.zero)?;
        let is_urgent = flag("renew", layout.is_urgent)?;
        Ok(Self::new(Attachment(layout.attachment.get()), is_urgent))
    }
}

impl Receipt {
    /// The receipt of a session that listens at `node`.
    #[must_use]
    pub const fn new(listen: Listen, lost: Index, node: NodeId) -> Self {
        Self { listen, lost, node }
    }

    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = ReceiptLayout {
            attachment: U32::new(self.listen.attachment.0),
            binding: U32::new(self.listen.binding),
            received: U64::new(self.listen.received),
            lost: U64::new(self.lost.number()),
            node: U16::new(self.node.number()),
            zero: [0; 6],
        };
        write(out, AnyKind::Receipt, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &ReceiptLayout = exactly("receipt", body)?;
        zeros("receipt", &layout.zero)?;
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
    /// A query with this bound.
    #[must_use]
    pub const fn new(query: Query<'a>, age_ms_max: u32) -> Self {
        Self { query, age_ms_max }
    }

    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, AnyKind::RecentQuery, request);
        let head = [U32::new(self.age_ms_max), U32::ZERO];
        frame.body().extend_from_slice(head.as_bytes());
        self.query.write_body(frame.body());
        frame.finish();
    }

    pub(super) fn read(body: &'a [u8]) -> Result<Self, WireError> {
        let ([age_ms_max, zero], rest) = take::<[U32; 2]>("query", body)?;
        zeros("query", zero.as_bytes())?;
        Ok(Self::new(query(rest)?, age_ms_max.get()))
    }
}

impl<'a> LaterQuery<'a> {
    /// A query that waits for an entry after this index.
    #[must_use]
    pub const fn new(query: Query<'a>, after: Index) -> Self {
        Self { query, after }
    }

    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, AnyKind::LaterQuery, request);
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
    /// The question for a group that should have reached `index`.
    #[must_use]
    pub const fn new(group: GroupId, index: Index) -> Self {
        Self { group, index }
    }

    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        let layout = IdentifyLayout {
            group: U32::new(self.group.number()),
            zero: U32::ZERO,
            index: U64::new(self.index.number()),
        };
        write(out, AnyKind::Identify, request, layout.as_bytes());
    }

    pub(super) fn read(body: &[u8]) -> Result<Self, WireError> {
        let layout: &IdentifyLayout = exactly("identify", body)?;
        zeros("identify", layout.zero.as_bytes())?;
        let (group, index) = (layout.group.get(), layout.index.get());
        Ok(Self::new(GroupId::new(group), Index::new(index)))
    }
}

impl<'a> Identity<'a> {
    /// The identity with these parts.
    #[must_use]
    pub const fn new(stamp: Stamp, recovery: u32, machine: Option<&'a str>) -> Self {
        Self {
            stamp,
            recovery,
            machine,
        }
    }

    /// The output of the answer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let layout = IdentityLayout {
            stamp: U64::new(self.stamp.number()),
            recovery: U32::new(self.recovery),
            zero: U32::ZERO,
        };
        [layout.as_bytes(), self.machine.unwrap_or("").as_bytes()].concat()
    }

    /// Reads that output.
    ///
    /// # Errors
    /// If it is cut off.
    pub fn decode(output: &'a [u8]) -> Result<Self, WireError> {
        let (layout, name) = take::<IdentityLayout>("identity", output)?;
        zeros("identity", layout.zero.as_bytes())?;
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
    fn each_frame_is_read_as_it_was_written_and_refused_if_it_is_cut_off() {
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
        for frame in Splitter::default().split_any(&out) {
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
