//! Entries that a damaged replica lacks. Any member may have them, so this needs no leader.
//!
//! ```text
//!   damaged ── entries from `first` on, of a log with `last` ──> member ── the same words, and records ──> damaged
//!
//!   0       4      8       16      24        32      40
//!   │ group │ term │ first │ index │ created │ stamp │ records as they stand in the log ...
//!           └─ of `last` ──────────┘
//! ```
//!
//! The replica may not know its own number. So the entry of group 0 that created the group, and its stamp, say which
//! group is meant.

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_raft::Position;
use margay_types::{GroupId, Index, Stamp, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Which entries are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The group of the replica.
    pub group: GroupId,
    /// The entry of group 0 that created the group, and the group's stamp.
    pub origin: (Index, Stamp),
    /// Index of the first missing entry.
    pub first: Index,
    /// An entry at or behind the last missing one. A log that has it is the same up to there.
    pub last: Position,
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    group: U32,
    term: U32,
    first: U64,
    index: U64,
    created: U64,
    stamp: U64,
}

const _: () = assert!(size_of::<Layout>() == 40, "as drawn above");

/// Appends a frame that asks for entries, or brings them: then `records` is not empty.
pub fn write_missing(out: &mut Vec<u8>, missing: &Missing, records: &[u8]) {
    let (created, stamp) = missing.origin;
    let layout = Layout {
        group: missing.group.number().into(),
        term: missing.last.term.number().into(),
        first: missing.first.number().into(),
        index: missing.last.index.number().into(),
        created: created.number().into(),
        stamp: stamp.number().into(),
    };
    let mut frame = FrameWriter::begin(out, FrameKind::PeerMissing, 0);
    frame.body().extend_from_slice(layout.as_bytes());
    frame.body().extend_from_slice(records);
    frame.finish();
}

/// Reads a frame's body: which entries are meant, and their records, if it brings them.
///
/// # Errors
/// When it is cut off, or names no entries.
pub fn missing(body: &[u8]) -> Result<(Missing, &[u8]), WireError> {
    const WHAT: &str = "a word about missing entries";
    let (head, records) = layout::take::<Layout>(WHAT, body)?;
    let missing = Missing {
        group: GroupId::new(head.group.get()),
        origin: (Index::new(head.created.get()), Stamp::new(head.stamp.get())),
        first: Index::new(head.first.get()),
        last: Position {
            term: Term::new(head.term.get()),
            index: Index::new(head.index.get()),
        },
    };
    if missing.first == Index::ZERO || missing.first > missing.last.index {
        return Err(WireError::BadNumber {
            what: WHAT,
            number: missing.first.number(),
        });
    }
    Ok((missing, records))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    fn entries(first: u64, last: u64) -> Missing {
        Missing {
            group: GroupId::new(7),
            origin: (Index::new(3), Stamp::new(99)),
            first: Index::new(first),
            last: Position {
                term: Term::new(2),
                index: Index::new(last),
            },
        }
    }

    #[test]
    fn questions_and_answers_are_read_as_they_were_written() {
        for records in [&b""[..], b"records"] {
            let mut bytes = Vec::new();
            write_missing(&mut bytes, &entries(5, 9), records);
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let frame = frame.expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerMissing);
            assert_eq!(missing(frame.body), Ok((entries(5, 9), records)));
            assert!(missing(&frame.body[..39]).is_err(), "cut off");
        }
    }

    #[test]
    fn a_question_for_no_entries_is_refused() {
        for (first, last) in [(0, 4), (5, 4)] {
            let mut bytes = Vec::new();
            write_missing(&mut bytes, &entries(first, last), b"");
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            assert!(missing(frame.expect("whole").body).is_err());
        }
    }
}
