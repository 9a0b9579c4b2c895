//! Replicas compare what they made of the same entries: small words of fixed size, many in one frame.
//!
//! ```text
//!   0       4      6    8       16               32      33        40
//!   │ group │ from │ to │ index │ effect chain   │ says  │ zero    │
//!   │ u32   │ u16  │ u16│ u64   │ 16             │ u8    │ 7       │
//! ```

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::Index;
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// What a word about an effect chain says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ChainSays {
    /// This is mine at that index.
    Mine = 1,
    /// Most replicas have this one at that index, and you have another: stop.
    NotYours = 2,
    /// What have you at that index, or later? The chain is the sender's.
    WhatIsYours = 3,
    /// Replicas differ at that index, and no chain is that of most: stop.
    Nobodys = 4,
}

/// One word of a replica to another of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainWord {
    /// From whom, to whom.
    pub envelope: Envelope,
    /// The entry.
    pub index: Index,
    /// The chain once it was applied.
    pub chain: [u8; 16],
    /// What it says.
    pub says: ChainSays,
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    index: U64,
    chain: [u8; 16],
    says: u8,
    zero: [u8; 7],
}

const _: () = assert!(size_of::<Layout>() == 40, "as drawn above");

/// Appends a frame with these words.
pub fn write_chains(out: &mut Vec<u8>, messages: &[ChainWord]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerChains, 0);
    for message in messages {
        let layout = Layout {
            envelope: message.envelope.into(),
            index: message.index.number().into(),
            chain: message.chain,
            says: message.says as u8,
            zero: [0; 7],
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Reads the words of a frame's body.
///
/// # Errors
/// When it holds no whole number of them. A word that says what this version does not know is left out.
pub fn chains(body: &[u8]) -> Result<impl Iterator<Item = ChainWord>, WireError> {
    let messages = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "words about effect chains",
    })?;
    Ok(messages.iter().filter_map(|message| {
        let says = match message.says {
            1 => ChainSays::Mine,
            2 => ChainSays::NotYours,
            3 => ChainSays::WhatIsYours,
            4 => ChainSays::Nobodys,
            _ => return None,
        };
        Some(ChainWord {
            envelope: message.envelope.into(),
            index: Index::new(message.index.get()),
            chain: message.chain,
            says,
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn words_are_read_as_they_were_written() {
        let message = |number: u16, says| ChainWord {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(number),
                to: ReplicaNumber::new(2),
            },
            index: Index::new(4_096),
            chain: [9; 16],
            says,
        };
        let messages = [
            message(1, ChainSays::Mine),
            message(3, ChainSays::NotYours),
            message(3, ChainSays::WhatIsYours),
            message(4, ChainSays::Nobodys),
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
        let read: Vec<ChainWord> = chains(frame.body).expect("words").collect();
        assert_eq!(read, messages);
        assert!(chains(&frame.body[1..]).is_err());
    }
}
