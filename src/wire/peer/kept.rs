//! A member asks for kept entries that it lacks, and gets those that the other one has.
//!
//! ```text
//!   0       4      6    8      9      16
//!   │ group │ from │ to │ says │ zero │ wanted: (index u64, checksum u32)*, or their records, or a u64
//! ```
//!
//! Index and checksum name an entry in every history, so any member may answer, in any term.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use crate::layout;
use margay_types::Index;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

const WHAT: &str = "a word about kept entries";

const WANTS: u8 = 1;
const SENDS: u8 = 2;
const REBUILDS: u8 = 3;
const REPACK_ASKED: u8 = 4;
const REPACK_ADMITTED: u8 = 5;
const REPACK_LATER: u8 = 6;

/// What a word about kept entries says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeptSays<'a> {
    /// The member lacks these entries, each with its checksum.
    Wants(Vec<(Index, u32)>),
    /// Some of them, as they stand in the log. There may be none.
    Sends(&'a [u8]),
    /// The member has all entries, and its machine has got back so many bytes of them.
    Rebuilds(u64),
    /// About a rebuild that the member is free to begin or not. Older nodes ignore it.
    Repack(Repack),
}

/// A member wants to drop its machine and build it again, and its leader answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Repack {
    /// The member asks at this time of its own clock.
    Asks(u64),
    /// The leader agrees to the question of that time.
    Admitted(u64),
    /// Another member goes first.
    Later,
}

/// The bytes before the list, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    says: u8,
    zero: [u8; 7],
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct EntryIdLayout {
    index: U64,
    checksum: U32,
}

/// Appends a frame with this word.
pub fn write_kept(out: &mut Vec<u8>, envelope: Envelope, says: &KeptSays<'_>) {
    let head = Layout {
        envelope: envelope.into(),
        says: match says {
            KeptSays::Wants(_) => WANTS,
            KeptSays::Sends(_) => SENDS,
            KeptSays::Rebuilds(_) => REBUILDS,
            KeptSays::Repack(Repack::Asks(_)) => REPACK_ASKED,
            KeptSays::Repack(Repack::Admitted(_)) => REPACK_ADMITTED,
            KeptSays::Repack(Repack::Later) => REPACK_LATER,
        },
        zero: [0; 7],
    };
    let mut frame = FrameWriter::begin(out, AnyKind::PeerKept, 0);
    frame.body().extend_from_slice(head.as_bytes());
    match says {
        KeptSays::Wants(entries) => {
            for (index, checksum) in entries {
                let (index, checksum) = (U64::new(index.number()), U32::new(*checksum));
                let wanted = EntryIdLayout { index, checksum };
                frame.body().extend_from_slice(wanted.as_bytes());
            }
        }
        KeptSays::Sends(records) => frame.body().extend_from_slice(records),
        KeptSays::Rebuilds(number)
        | KeptSays::Repack(Repack::Asks(number) | Repack::Admitted(number)) => {
            frame.body().extend_from_slice(&number.to_le_bytes());
        }
        KeptSays::Repack(Repack::Later) => {}
    }
    frame.finish();
}

/// Reads a frame's body.
///
/// # Errors
/// When it is cut off, or says what this version does not know.
pub fn kept(body: &[u8]) -> Result<(Envelope, KeptSays<'_>), WireError> {
    let (head, remainder) = layout::take::<Layout>(WHAT, body)?;
    let number = U64::read_from_bytes(remainder)
        .map(U64::get)
        .map_err(|_| WireError::BadBody { what: WHAT });
    let says = match (head.says, <[EntryIdLayout]>::ref_from_bytes(remainder)) {
        (WANTS, Ok(wanted)) => {
            let id = |it: &EntryIdLayout| (Index::new(it.index.get()), it.checksum.get());
            KeptSays::Wants(wanted.iter().map(id).collect())
        }
        (SENDS, _) => KeptSays::Sends(remainder),
        (REBUILDS, _) => KeptSays::Rebuilds(number?),
        (REPACK_ASKED, _) => KeptSays::Repack(Repack::Asks(number?)),
        (REPACK_ADMITTED, _) => KeptSays::Repack(Repack::Admitted(number?)),
        (REPACK_LATER, _) => KeptSays::Repack(Repack::Later),
        _ => return Err(WireError::BadBody { what: WHAT }),
    };
    Ok((head.envelope.into(), says))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::HEADER_BYTES;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn words_are_read_as_they_were_written() {
        let envelope = Envelope {
            group: GroupId::new(7),
            from: ReplicaNumber::new(1),
            to: ReplicaNumber::new(2),
        };
        for says in [
            KeptSays::Sends(b"records"),
            KeptSays::Rebuilds(8),
            KeptSays::Repack(Repack::Asks(4)),
            KeptSays::Repack(Repack::Admitted(4)),
            KeptSays::Repack(Repack::Later),
            KeptSays::Wants(vec![(Index::new(9), 5)]),
        ] {
            let mut frame = Vec::new();
            write_kept(&mut frame, envelope, &says);
            let body = &frame[HEADER_BYTES..];
            assert_eq!(kept(body), Ok((envelope, says)));
            assert!(kept(&body[..15]).is_err(), "cut off");
        }
    }
}
