//! Encodes and decodes `PeerKept` frames, which carry messages about kept entries and about rebuilding a state machine.
//!
//! *Kept entries* are log entries that a state machine retains as part of its state. A member that lacks such entries
//! requests them from another member. The request identifies each entry by its index and its checksum, which is
//! unambiguous even if logs have diverged. So any member may respond, in any term.
//!
//! ```text
//!   0       4      6    8      9      16
//!   │ group │ from │ to │ tag  │ zero │ content ...
//! ```
//!
//! `tag` is the type of the message, and determines the content:
//!
//! * `Wants`: a list of (index `u64`, checksum `u32`).
//! * `Sends`: log records.
//! * `Rebuilds` and `Repack`: a `u64`, except that `Repack::Later` has no content.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_types::Index;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The name of these messages in decoding errors.
const WHAT: &str = "a message about kept entries";

// The values of `Layout::tag`, the type of the message.
const WANTS: u8 = 1;
const SENDS: u8 = 2;
const REBUILDS: u8 = 3;
const REPACK_ASKED: u8 = 4;
const REPACK_ADMITTED: u8 = 5;
const REPACK_LATER: u8 = 6;

/// A message about kept entries (log entries that a state machine retains), or about rebuilding a state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeptBody<'a> {
    /// Requests the entries that the sender lacks. Each is identified by its index and its checksum.
    Wants(Vec<(Index, u32)>),
    /// Carries some of the requested entries, as they are stored in the log. It may carry none.
    Sends(&'a [u8]),
    /// Reports to the leader that the sender is rebuilding its state machine. The number is the progress:
    ///
    /// * 0 while the sender waits for its checkpoint to be decoded.
    /// * After that, the total bytes of the kept entries that have been loaded back into the state machine.
    /// * `u64::MAX` while the sender replays its log or rewrites a damaged log segment.
    Rebuilds(u64),
    /// Requests, grants or postpones a rebuild that defragments the state machine's memory. Older nodes ignore this
    /// message.
    Repack(Repack),
}

/// A member's request for permission to *repack*, or the leader's response. To repack, a member drops its state machine
/// and builds it again, which defragments its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Repack {
    /// The member asks for permission. The number is the time of the request, by the member's own clock.
    Asks(u64),
    /// The leader grants a request. The number is copied from the `Asks` message, and identifies the request.
    Admitted(u64),
    /// The leader does not grant the request for now, for example because another member repacks first.
    Later,
}

/// The fixed part at the start of the body.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    tag: u8,
    zero: [u8; 7],
}

/// One element of the list in a `Wants` message.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct EntryIdLayout {
    index: U64,
    checksum: U32,
}

/// Appends a `PeerKept` frame with the message `content` to `out`.
pub fn write_kept(out: &mut Vec<u8>, envelope: Envelope, content: &KeptBody<'_>) {
    let head = Layout {
        envelope: envelope.into(),
        tag: match content {
            KeptBody::Wants(_) => WANTS,
            KeptBody::Sends(_) => SENDS,
            KeptBody::Rebuilds(_) => REBUILDS,
            KeptBody::Repack(Repack::Asks(_)) => REPACK_ASKED,
            KeptBody::Repack(Repack::Admitted(_)) => REPACK_ADMITTED,
            KeptBody::Repack(Repack::Later) => REPACK_LATER,
        },
        zero: [0; 7],
    };
    let mut frame = FrameWriter::begin(out, FrameKind::PeerKept, 0);
    frame.body().extend_from_slice(head.as_bytes());
    match content {
        KeptBody::Wants(entries) => {
            for (index, checksum) in entries {
                let (index, checksum) = (U64::new(index.number()), U32::new(*checksum));
                let wanted = EntryIdLayout { index, checksum };
                frame.body().extend_from_slice(wanted.as_bytes());
            }
        }
        KeptBody::Sends(records) => frame.body().extend_from_slice(records),
        KeptBody::Rebuilds(number)
        | KeptBody::Repack(Repack::Asks(number) | Repack::Admitted(number)) => {
            frame.body().extend_from_slice(&number.to_le_bytes());
        }
        KeptBody::Repack(Repack::Later) => {}
    }
    frame.finish();
}

/// Decodes the body of a `PeerKept` frame.
///
/// # Errors
/// Fails if the body is malformed, or if this version does not know the type of the message.
pub fn kept(body: &[u8]) -> Result<(Envelope, KeptBody<'_>), WireError> {
    let (head, remainder) = layout::take::<Layout>(WHAT, body)?;
    let number = U64::read_from_bytes(remainder)
        .map(U64::get)
        .map_err(|_| WireError::BadBody { what: WHAT });
    let content = match (head.tag, <[EntryIdLayout]>::ref_from_bytes(remainder)) {
        (WANTS, Ok(wanted)) => {
            let id = |it: &EntryIdLayout| (Index::new(it.index.get()), it.checksum.get());
            KeptBody::Wants(wanted.iter().map(id).collect())
        }
        (SENDS, _) => KeptBody::Sends(remainder),
        (REBUILDS, _) => KeptBody::Rebuilds(number?),
        (REPACK_ASKED, _) => KeptBody::Repack(Repack::Asks(number?)),
        (REPACK_ADMITTED, _) => KeptBody::Repack(Repack::Admitted(number?)),
        (REPACK_LATER, _) => KeptBody::Repack(Repack::Later),
        _ => return Err(WireError::BadBody { what: WHAT }),
    };
    Ok((head.envelope.into(), content))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::HEADER_BYTES;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn messages_round_trip() {
        let envelope = Envelope {
            group: GroupId::new(7),
            from: ReplicaNumber::new(1),
            to: ReplicaNumber::new(2),
        };
        for content in [
            KeptBody::Sends(b"records"),
            KeptBody::Rebuilds(8),
            KeptBody::Repack(Repack::Asks(4)),
            KeptBody::Repack(Repack::Admitted(4)),
            KeptBody::Repack(Repack::Later),
            KeptBody::Wants(vec![(Index::new(9), 5)]),
        ] {
            let mut frame = Vec::new();
            write_kept(&mut frame, envelope, &content);
            let body = &frame[HEADER_BYTES..];
            assert_eq!(kept(body), Ok((envelope, content)));
            assert!(kept(&body[..15]).is_err(), "cut off");
        }
    }
}
