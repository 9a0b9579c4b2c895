//! Encodes and decodes the messages with which replicas compare their *effect chains*.
//!
//! An effect chain is a running hash of the outputs, events and timer changes of a replica's state machine. Replicas
//! that applied the same entries must have the same chain, so a difference reveals a nondeterministic or faulty
//! machine.
//!
//! Messages have a fixed size, and one frame may contain many of them. `tag` is the type of a message:
//!
//! ```text
//!   0       4      6    8       16               32      33        40
//!   │ group │ from │ to │ index │ effect chain   │ tag   │ zero    │
//!   │ u32   │ u16  │ u16│ u64   │ 16             │ u8    │ 7       │
//! ```

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::Index;
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The type of a message about an effect chain, the running hash of a state machine's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ChainBody {
    /// Reports the sender's chain at the index.
    Mine = 1,
    /// Reports the majority's chain at the index. The receiver has a different chain, and must stop its state machine.
    NotYours = 2,
    /// Asks for the receiver's chain at the index. If the receiver does not have that chain, it may report its newest
    /// one instead. The request also contains the sender's chain.
    WhatIsYours = 3,
    /// Reports that the replicas differ at the index, and that no chain has a majority. The receiver must stop its
    /// state machine.
    Nobodys = 4,
}

/// A message about an effect chain (the running hash of a state machine's results), between two replicas of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainMessage {
    /// The group, the sender and the receiver.
    pub envelope: Envelope,
    /// The index of the log entry at which the chains are compared.
    pub index: Index,
    /// The effect chain after that entry was applied.
    pub chain: [u8; 16],
    /// The type of the message.
    pub content: ChainBody,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    index: U64,
    chain: [u8; 16],
    tag: u8,
    zero: [u8; 7],
}

const _: () = assert!(size_of::<Layout>() == 40, "as drawn above");

/// Appends a `PeerChains` frame with `messages` to `out`.
pub fn write_chains(out: &mut Vec<u8>, messages: &[ChainMessage]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerChains, 0);
    for message in messages {
        let layout = Layout {
            envelope: message.envelope.into(),
            index: message.index.number().into(),
            chain: message.chain,
            tag: message.content as u8,
            zero: [0; 7],
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Decodes the body of a `PeerChains` frame. Messages of an unknown type are skipped.
///
/// # Errors
/// Fails if the length of the body is not a multiple of the size of a message.
pub fn chains(body: &[u8]) -> Result<impl Iterator<Item = ChainMessage>, WireError> {
    let messages = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "messages about effect chains",
    })?;
    Ok(messages.iter().filter_map(|message| {
        let content = match message.tag {
            1 => ChainBody::Mine,
            2 => ChainBody::NotYours,
            3 => ChainBody::WhatIsYours,
            4 => ChainBody::Nobodys,
            _ => return None,
        };
        Some(ChainMessage {
            envelope: message.envelope.into(),
            index: Index::new(message.index.get()),
            chain: message.chain,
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
    fn chain_messages_round_trip() {
        let message = |number: u16, content| ChainMessage {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(number),
                to: ReplicaNumber::new(2),
            },
            index: Index::new(4_096),
            chain: [9; 16],
            content,
        };
        let messages = [
            message(1, ChainBody::Mine),
            message(3, ChainBody::NotYours),
            message(3, ChainBody::WhatIsYours),
            message(4, ChainBody::Nobodys),
        ];
        let mut bytes = Vec::new();
        write_chains(&mut bytes, &messages);
        let mut splitter = Splitter::default();
        let frame = splitter
            .split(&bytes)
            .next()
            .expect("a frame")
            .expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerChains);
        let read: Vec<ChainMessage> = chains(frame.body).expect("words").collect();
        assert_eq!(read, messages);
        assert!(chains(&frame.body[1..]).is_err());
    }
}
