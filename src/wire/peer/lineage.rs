//! Encodes and decodes the messages with which replicas compare their lineages. A *lineage* lists the terms of a log.
//!
//! If a disk is rolled back to an earlier state, two replicas may commit different entries at the same index. Comparing
//! their lineages reveals such a conflict.
//!
//! ```text
//!   0       4      6    8      12     13     16
//!   │ group │ from │ to │ term │ tag │ zero │ content ...
//! ```
//!
//! `tag` is the type of the message. It selects the variant of `LineageBody`, and determines the content:
//!
//! * `Request`: no content.
//! * `Leader`: the encoded lineage of the leader's whole log.
//! * `Committed`: the encoded lineage of a follower's committed entries.
//! * `StartupPosition`: the last index (`u64`) and the term (`u32`) that the sender found on its disk at startup.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_raft::{Lineage, LineageBody, LineageMessage, Position};
use margay_types::{Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The name of these messages in decoding errors.
const WHAT: &str = "a message about a lineage";

/// The fixed part at the start of the body.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    term: U32,
    tag: u8,
    zero: [u8; 3],
}

/// The content of a `StartupPosition` message.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct StartedLayout {
    index: U64,
    term: U32,
}

const _: () = assert!(size_of::<Layout>() == 16, "as drawn above");

// The values of `Layout::tag`, the type of the message.
const REQUEST: u8 = 1;
const LEADER: u8 = 2;
const COMMITTED: u8 = 3;
const STARTED: u8 = 4;

/// Appends a `PeerLineage` frame with `message` to `out`.
pub fn write_lineage(out: &mut Vec<u8>, envelope: Envelope, message: &LineageMessage) {
    let (tag, content) = match &message.body {
        LineageBody::Request => (REQUEST, Vec::new()),
        LineageBody::Leader(lineage) => (LEADER, lineage.encode()),
        LineageBody::Committed(lineage) => (COMMITTED, lineage.encode()),
        LineageBody::StartupPosition(found) => {
            let start = StartedLayout {
                index: found.index.number().into(),
                term: found.term.number().into(),
            };
            (STARTED, start.as_bytes().to_vec())
        }
    };
    let layout = Layout {
        envelope: envelope.into(),
        term: message.term.number().into(),
        tag,
        zero: [0; 3],
    };
    let mut frame = FrameWriter::begin(out, FrameKind::PeerLineage, 0);
    frame.body().extend_from_slice(layout.as_bytes());
    frame.body().extend_from_slice(&content);
    frame.finish();
}

/// Decodes the body of a `PeerLineage` frame.
///
/// # Errors
/// Fails if the body is malformed, or if this version does not know the type of the message.
pub fn lineage(body: &[u8]) -> Result<(Envelope, LineageMessage), WireError> {
    let (head, content) = layout::take::<Layout>(WHAT, body)?;
    layout::check_zeros(WHAT, &head.zero)?;
    let body = match head.tag {
        REQUEST => content.is_empty().then_some(LineageBody::Request),
        LEADER => Lineage::decode(content).map(LineageBody::Leader),
        COMMITTED => Lineage::decode(content).map(LineageBody::Committed),
        STARTED => StartedLayout::ref_from_bytes(content).ok().map(|start| {
            LineageBody::StartupPosition(Position {
                term: Term::new(start.term.get()),
                index: Index::new(start.index.get()),
            })
        }),
        _ => None,
    };
    let message = LineageMessage {
        term: Term::new(head.term.get()),
        body: body.ok_or(WireError::BadBody { what: WHAT })?,
    };
    Ok((head.envelope.into(), message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn messages_are_read_as_they_were_written() {
        let envelope = Envelope {
            group: GroupId::new(7),
            from: ReplicaNumber::new(1),
            to: ReplicaNumber::new(2),
        };
        let (term, index) = (Term::new(3), Index::new(9));
        let terms = Lineage::decode(&[1; 24]).expect("one term with one entry");
        for body in [
            LineageBody::Request,
            LineageBody::Leader(terms.clone()),
            LineageBody::Committed(terms),
            LineageBody::StartupPosition(Position { term, index }),
        ] {
            let (mut bytes, message) = (Vec::new(), LineageMessage { term, body });
            write_lineage(&mut bytes, envelope, &message);
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let body = frame.expect("whole").body;
            assert_eq!(lineage(body), Ok((envelope, message)));
            assert!(lineage(&body[..body.len() - 1]).is_err(), "cut off");
            assert!(lineage(&[body, &[0]].concat()).is_err(), "a byte too much");
        }
    }
}
