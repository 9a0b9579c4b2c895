//! Encodes and decodes the messages with which a damaged replica fetches the log entries that it lacks. Any member may
//! have the entries, so no leader is needed.
//!
//! The request describes the entries with a `Missing`. The response repeats that description, and adds the entries as
//! log records.
//!
//! ```text
//!   0       4           8       16           24        32      40
//!   │ group │ last term │ first │ last index │ created │ stamp │ in a response: log records ...
//! ```
//!
//! A damaged replica may not know its own replica number, so these messages name no sending or receiving replica. They
//! identify the group by three values:
//!
//! * `group` is its id, which may have been assigned more than once.
//! * `created` is the index of the entry that created the group, in the log of the cluster's metadata group.
//! * `stamp` is a hash of that entry's index and time, which distinguishes groups with the same id.

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_raft::Position;
use margay_types::{GroupId, Index, Stamp, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Describes the log entries that a damaged replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The group of the replica.
    pub group: GroupId,
    /// Two values that distinguish the group from others with the same id. The `Index` is that of the entry that
    /// created the group, in the log of the cluster's metadata group. The `Stamp` is a hash of that entry's index and
    /// time.
    pub origin: (Index, Stamp),
    /// The index of the first missing entry.
    pub first: Index,
    /// The term and the index of the last missing entry, or of a later entry. By Raft's Log Matching Property, any log
    /// that contains this entry has the right versions of the missing entries.
    pub last: Position,
}

/// The fixed part at the start of the body.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    group: U32,
    last_term: U32,
    first: U64,
    last_index: U64,
    created: U64,
    stamp: U64,
}

const _: () = assert!(size_of::<Layout>() == 40, "as drawn above");

/// Appends a `PeerMissing` frame to `out`. The frame is a request if `records` is empty, and a response otherwise.
pub fn write_missing(out: &mut Vec<u8>, missing: &Missing, records: &[u8]) {
    let (created, stamp) = missing.origin;
    let layout = Layout {
        group: missing.group.number().into(),
        last_term: missing.last.term.number().into(),
        first: missing.first.number().into(),
        last_index: missing.last.index.number().into(),
        created: created.number().into(),
        stamp: stamp.number().into(),
    };
    let mut frame = FrameWriter::begin(out, FrameKind::PeerMissing, 0);
    frame.body().extend_from_slice(layout.as_bytes());
    frame.body().extend_from_slice(records);
    frame.finish();
}

/// Decodes the body of a `PeerMissing` frame. Returns the description of the entries, and their records. The records
/// are empty in a request.
///
/// # Errors
/// Fails if the body is too short, or if `first` is 0 or greater than the index of `last`.
pub fn missing(body: &[u8]) -> Result<(Missing, &[u8]), WireError> {
    const WHAT: &str = "a message about missing entries";
    let (head, records) = layout::take::<Layout>(WHAT, body)?;
    let missing = Missing {
        group: GroupId::new(head.group.get()),
        origin: (Index::new(head.created.get()), Stamp::new(head.stamp.get())),
        first: Index::new(head.first.get()),
        last: Position {
            term: Term::new(head.last_term.get()),
            index: Index::new(head.last_index.get()),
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

    fn missing_range(first: u64, last: u64) -> Missing {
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
    fn requests_and_responses_round_trip() {
        for records in [&b""[..], b"records"] {
            let mut bytes = Vec::new();
            write_missing(&mut bytes, &missing_range(5, 9), records);
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let frame = frame.expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerMissing);
            assert_eq!(missing(frame.body), Ok((missing_range(5, 9), records)));
            assert!(missing(&frame.body[..39]).is_err(), "cut off");
        }
    }

    #[test]
    fn a_request_for_no_entries_is_refused() {
        for (first, last) in [(0, 4), (5, 4)] {
            let mut bytes = Vec::new();
            write_missing(&mut bytes, &missing_range(first, last), b"");
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            assert!(missing(frame.expect("whole").body).is_err());
        }
    }
}
