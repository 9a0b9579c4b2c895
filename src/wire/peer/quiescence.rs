//! Groups at rest: what their leaders say once, and the beats of two shards that stand for all their heartbeats.
//!
//! ```text
//!   0       4      6    8      12     13    16
//!   │ group │ from │ to │ term │ says │ zero │ last │      a beat has none of these
//!   │ u32   │ u16  │ u16│ u32  │ u8   │ 3    │ u64  │
//! ```

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// What a word about rest says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RestSays {
    /// Everybody has everything up to `last`: beats stand for my heartbeats from now on.
    Rest = 1,
    /// Something happened: do not rely on beats any more.
    Wake = 2,
}

/// One word of a replica to another of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestWord {
    /// From whom, to whom.
    pub envelope: Envelope,
    /// The sender's term.
    pub term: Term,
    /// The last entry of the sender.
    pub last: Index,
    /// What it says.
    pub says: RestSays,
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    term: U32,
    says: u8,
    zero: [u8; 3],
    last: U64,
}

const _: () = assert!(size_of::<Layout>() == 24, "as drawn above");

/// Appends a frame with these words; without any it is a beat.
pub fn write_rest(out: &mut Vec<u8>, messages: &[RestWord]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerRest, 0);
    for message in messages {
        let layout = Layout {
            envelope: message.envelope.into(),
            term: message.term.number().into(),
            says: message.says as u8,
            zero: [0; 3],
            last: message.last.number().into(),
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Reads the words of a frame's body.
///
/// # Errors
/// When it holds no whole number of them. A word that says what this version does not know is left out.
pub fn rest(body: &[u8]) -> Result<impl Iterator<Item = RestWord>, WireError> {
    let messages = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "words about rest",
    })?;
    Ok(messages.iter().filter_map(|message| {
        let says = match message.says {
            1 => RestSays::Rest,
            2 => RestSays::Wake,
            _ => return None,
        };
        Some(RestWord {
            envelope: message.envelope.into(),
            term: Term::new(message.term.get()),
            last: Index::new(message.last.get()),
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
        let message = |number, says| RestWord {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(number),
                to: ReplicaNumber::new(2),
            },
            term: Term::new(9),
            last: Index::new(4_096),
            says,
        };
        let messages = [message(1, RestSays::Rest), message(3, RestSays::Wake)];
        for messages in [&messages[..], &[]] {
            let mut bytes = Vec::new();
            write_rest(&mut bytes, messages);
            let mut splitter = Splitter::default();
            let frame = splitter
                .split(&bytes)
                .next()
                .expect("a frame")
                .expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerRest);
            let read: Vec<RestWord> = rest(frame.body).expect("words").collect();
            assert_eq!(read, messages);
        }
        assert!(rest(&[0; 25]).is_err());
    }
}
