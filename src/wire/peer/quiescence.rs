//! Encodes and decodes the messages for *quiescence*, in which an idle group stops sending Raft heartbeats.
//!
//! A shard (one of a node's event loops) may host so many groups that their heartbeats alone would keep it busy. So the
//! leader of an idle group announces once that the group is quiescent. From then on, one *shard heartbeat* between two
//! shards replaces the heartbeats of all their quiescent groups.
//!
//! A shard heartbeat is a `PeerQuiescence` frame with an empty body. Other `PeerQuiescence` frames contain one or more
//! messages with this layout, where `tag` is the type of the message:
//!
//! ```text
//!   0       4      6    8      12     13     16
//!   │ group │ from │ to │ term │ tag  │ zero │ last │
//!   │ u32   │ u16  │ u16│ u32  │ u8   │ 3    │ u64  │
//! ```

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The type of a message about quiescence, the state in which an idle group sends no Raft heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum QuiescenceBody {
    /// The leader announces that the group is quiescent. All members have the log up to `QuiescenceMessage::last`,
    /// except for non-voting members that are absent. Shard heartbeats replace the leader's Raft heartbeats from now
    /// on.
    Quiesce = 1,
    /// The sender is not quiescent, so the receiver must stop relying on shard heartbeats for this group.
    Wake = 2,
}

/// A message between two replicas that begins or ends their group's quiescence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuiescenceMessage {
    /// The group, the sender and the receiver.
    pub envelope: Envelope,
    /// The sender's term.
    pub term: Term,
    /// The index of the sender's last log entry.
    pub last: Index,
    /// The type of the message.
    pub content: QuiescenceBody,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    term: U32,
    tag: u8,
    zero: [u8; 3],
    last: U64,
}

const _: () = assert!(size_of::<Layout>() == 24, "as drawn above");

/// Appends a `PeerQuiescence` frame with `messages` to `out`. Without messages, the frame is a shard heartbeat.
pub fn write_quiescence(out: &mut Vec<u8>, messages: &[QuiescenceMessage]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerQuiescence, 0);
    for message in messages {
        let layout = Layout {
            envelope: message.envelope.into(),
            term: message.term.number().into(),
            tag: message.content as u8,
            zero: [0; 3],
            last: message.last.number().into(),
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Decodes the quiescence messages in the body of a `PeerQuiescence` frame. Messages of an unknown type are skipped.
///
/// # Errors
/// Fails if the length of the body is not a multiple of the size of a message.
pub fn quiescence_messages(
    body: &[u8],
) -> Result<impl Iterator<Item = QuiescenceMessage>, WireError> {
    let messages = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "messages about idle groups",
    })?;
    Ok(messages.iter().filter_map(|message| {
        let content = match message.tag {
            1 => QuiescenceBody::Quiesce,
            2 => QuiescenceBody::Wake,
            _ => return None,
        };
        Some(QuiescenceMessage {
            envelope: message.envelope.into(),
            term: Term::new(message.term.get()),
            last: Index::new(message.last.get()),
            content,
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn messages_round_trip() {
        let message = |number, content| QuiescenceMessage {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(number),
                to: ReplicaNumber::new(2),
            },
            term: Term::new(9),
            last: Index::new(4_096),
            content,
        };
        let messages = [
            message(1, QuiescenceBody::Quiesce),
            message(3, QuiescenceBody::Wake),
        ];
        for messages in [&messages[..], &[]] {
            let mut bytes = Vec::new();
            write_quiescence(&mut bytes, messages);
            let mut splitter = Splitter::default();
            let frame = splitter
                .split(&bytes)
                .next()
                .expect("a frame")
                .expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerQuiescence);
            let read: Vec<QuiescenceMessage> =
                quiescence_messages(frame.body).expect("words").collect();
            assert_eq!(read, messages);
        }
        assert!(quiescence_messages(&[0; 25]).is_err());
    }
}
