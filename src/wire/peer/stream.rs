//! Encodes and decodes the messages of a *stream*, the transfer of a checkpoint (a snapshot) from a leader to a member.
//! This is Margay's form of Raft's InstallSnapshot.
//!
//! A member needs the checkpoint if, for example, the leader has discarded the entries that the member needs next, or
//! the member's state machine has stopped. The leader offers the checkpoint, and the member requests a few chunks at a
//! time:
//!
//! ```text
//!   leader ── Offer ──> member   describes the checkpoint
//!          <── Ask ───           requests a few chunks
//!          ── Chunk ──>          one message for each chunk
//! ```
//!
//! All three messages have the following layout. Fields that a message does not need are zero.
//!
//! ```text
//!   0       4      6    8      12     13     16         24        28      32      36    40
//!   │ group │ from │ to │ term │ tag  │ zero │ at_index │ at_term │ first │ count │ crc │
//!   40            48                   64             80
//!   │ total bytes │ hash of all chunks │ effect chain │ bytes of a chunk ...
//! ```
//!
//! * `tag` is the type of the message.
//! * `at_index` and `at_term` identify the last log entry that the checkpoint includes.
//! * In an `Offer`, `count` is the total number of chunks. The fields from offset 40 to 80 hold the rest of the
//!   `StreamOffer`.
//! * In an `Ask`, `first` and `count` give the range of the requested chunks.
//! * In a `Chunk`, `first` is the chunk's number, and `crc` is its checksum.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_raft::Position;
use margay_types::{Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The name of these messages in decoding errors.
const WHAT: &str = "a message of a checkpoint transfer";

/// One message in the transfer of a checkpoint between two replicas of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamMessage<'a> {
    /// The group, the sender and the receiver.
    pub envelope: Envelope,
    /// The sender's term.
    pub term: Term,
    /// The position of the last log entry that the checkpoint includes.
    pub at: Position,
    /// The type and the content of the message.
    pub content: StreamBody<'a>,
}

/// The content of a message in the transfer of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamBody<'a> {
    /// The leader offers a checkpoint to a member that needs it.
    Offer(StreamOffer),
    /// The member requests `count` chunks, starting at `first`.
    Ask {
        /// The number of the first chunk.
        first: u32,
        /// The number of chunks. A request for 0 chunks only keeps the transfer alive.
        count: u32,
    },
    /// The leader sends one chunk of the checkpoint.
    Chunk {
        /// The number of the chunk.
        number: u32,
        /// The content of the chunk.
        bytes: &'a [u8],
    },
}

/// The description of a checkpoint, which a member needs before it accepts the transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamOffer {
    /// The number of chunks.
    pub chunks: u32,
    /// The total size of all chunks, in bytes.
    pub bytes: u64,
    /// The 128-bit hash of all chunks.
    pub hash: [u8; 16],
    /// The running hash of the state machine's results, up to the checkpoint. Replicas compare this hash to detect that
    /// they have diverged.
    pub effect_chain: [u8; 16],
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    term: U32,
    tag: u8,
    zero: [u8; 3],
    at_index: U64,
    at_term: U32,
    first: U32,
    count: U32,
    crc: U32,
    bytes: U64,
    hash: [u8; 16],
    effect_chain: [u8; 16],
}

const _: () = assert!(size_of::<Layout>() == 80, "as drawn above");

// The values of `Layout::tag`, the type of the message.
const OFFER: u8 = 1;
const ASK: u8 = 2;
const CHUNK: u8 = 3;

/// Appends a `PeerStream` frame with `message` to `out`.
pub fn write_stream(out: &mut Vec<u8>, message: &StreamMessage<'_>) {
    let mut layout = Layout {
        envelope: message.envelope.into(),
        term: message.term.number().into(),
        tag: OFFER,
        zero: [0; 3],
        at_index: message.at.index.number().into(),
        at_term: message.at.term.number().into(),
        first: U32::ZERO,
        count: U32::ZERO,
        crc: U32::ZERO,
        bytes: U64::ZERO,
        hash: [0; 16],
        effect_chain: [0; 16],
    };
    let mut chunk: &[u8] = &[];
    match message.content {
        StreamBody::Offer(offer) => {
            layout.count = offer.chunks.into();
            layout.bytes = offer.bytes.into();
            layout.hash = offer.hash;
            layout.effect_chain = offer.effect_chain;
        }
        StreamBody::Ask { first, count } => {
            layout.tag = ASK;
            layout.first = first.into();
            layout.count = count.into();
        }
        StreamBody::Chunk { number, bytes } => {
            layout.tag = CHUNK;
            layout.first = number.into();
            layout.crc = crc32c::crc32c(bytes).into();
            chunk = bytes;
        }
    }
    let mut frame = FrameWriter::begin(out, FrameKind::PeerStream, 0);
    frame.body().extend_from_slice(layout.as_bytes());
    frame.body().extend_from_slice(chunk);
    frame.finish();
}

/// Decodes the body of a `PeerStream` frame.
///
/// # Errors
/// Fails if the body has the wrong length, if a chunk does not match its checksum, or if this version does not know the
/// type of the message.
pub fn stream(body: &[u8]) -> Result<StreamMessage<'_>, WireError> {
    let (head, remainder) = layout::take::<Layout>(WHAT, body)?;
    let content = match head.tag {
        OFFER => StreamBody::Offer(StreamOffer {
            chunks: head.count.get(),
            bytes: head.bytes.get(),
            hash: head.hash,
            effect_chain: head.effect_chain,
        }),
        ASK => StreamBody::Ask {
            first: head.first.get(),
            count: head.count.get(),
        },
        CHUNK => {
            let (stored, computed) = (head.crc.get(), crc32c::crc32c(remainder));
            if stored != computed {
                return Err(WireError::BadChecksum {
                    what: WHAT,
                    stored,
                    computed,
                });
            }
            StreamBody::Chunk {
                number: head.first.get(),
                bytes: remainder,
            }
        }
        number => {
            return Err(WireError::BadNumber {
                what: WHAT,
                number: u64::from(number),
            });
        }
    };
    if head.tag != CHUNK {
        layout::end(WHAT, remainder)?;
    }
    Ok(StreamMessage {
        envelope: head.envelope.into(),
        term: Term::new(head.term.get()),
        at: Position {
            term: Term::new(head.at_term.get()),
            index: Index::new(head.at_index.get()),
        },
        content,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};

    fn message(content: StreamBody<'_>) -> StreamMessage<'_> {
        StreamMessage {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(1),
                to: ReplicaNumber::new(2),
            },
            term: Term::new(9),
            at: Position {
                term: Term::new(8),
                index: Index::new(4_096),
            },
            content,
        }
    }

    #[test]
    fn messages_round_trip() {
        let offer = StreamOffer {
            chunks: 3,
            bytes: 700_000,
            hash: [5; 16],
            effect_chain: [6; 16],
        };
        let ask = StreamBody::Ask { first: 2, count: 1 };
        let chunk = StreamBody::Chunk {
            number: 2,
            bytes: b"state",
        };
        for content in [StreamBody::Offer(offer), ask, chunk] {
            let mut bytes = Vec::new();
            write_stream(&mut bytes, &message(content));
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let frame = frame.expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerStream);
            assert_eq!(stream(frame.body), Ok(message(content)));
            assert!(stream(&frame.body[..70]).is_err(), "cut off");
            let mut damaged = frame.body.to_vec();
            damaged.push(0);
            assert!(stream(&damaged).is_err(), "a byte too much");
            damaged[12] = 9;
            assert!(stream(&damaged).is_err(), "the tag is unknown");
        }
    }
}
