//! Encodes and decodes a Raft append request. Its body is a fixed head, followed by *records*: the log entries, exactly
//! as they are stored in the log.
//!
//! ```text
//!   0       4      6    8      12      16              20     24
//!   │ group │ from │ to │ term │ flags │ previous term │ zero │
//!   24               32     40       48       56      64
//!   │ previous index │ last │ commit │ stable │ round │ records ...
//! ```
//!
//! `from` and `to` are replica numbers. The other fields are documented in `AppendEntries`. `last` is the index of the
//! request's last entry. If bit 0 of the flags is set, the records may end before that entry.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{self, FrameKind, HEADER_BYTES};
use crate::layout;
use margay_raft::{AppendEntries, Position, Round};
use margay_types::{Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The size of an append's head, the part of the body before the log records.
pub const APPEND_HEAD_BYTES: usize = size_of::<AppendHead>();

const LAYOUT_NAME: &str = "append head";

/// The flag that allows the records to end before the index `last`.
const MAY_SHORTEN: u32 = 1;

const _: () = assert!(APPEND_HEAD_BYTES == 64, "records start at a multiple of 8");

/// The fixed part of an append's body, which precedes the log records.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
pub struct AppendHead {
    envelope: EnvelopeLayout,
    term: U32,
    flags: U32,
    previous_term: U32,
    zero: U32,
    previous_index: U64,
    last: U64,
    commit_index: U64,
    stable_index: U64,
    round: U64,
}

impl AppendHead {
    /// Creates the head for `append`.
    #[must_use]
    pub fn new(envelope: Envelope, append: &AppendEntries) -> Self {
        Self {
            envelope: envelope.into(),
            term: U32::new(append.term.number()),
            flags: U32::new(if append.may_shorten { MAY_SHORTEN } else { 0 }),
            previous_term: U32::new(append.previous.term.number()),
            zero: U32::ZERO,
            previous_index: U64::new(append.previous.index.number()),
            last: U64::new(append.last.number()),
            commit_index: U64::new(append.commit_index.number()),
            stable_index: U64::new(append.stable_index.number()),
            round: U64::new(append.round.0),
        }
    }

    /// Appends the frame header and this head to `out`, but not the log records. The caller must send the records
    /// directly afterwards, possibly from another buffer. `records_bytes` is their total size.
    ///
    /// # Panics
    /// Panics if the frame would be larger than [`frame::FRAME_BYTES_MAX`].
    pub fn write(&self, out: &mut Vec<u8>, records_bytes: usize) {
        let header = frame::header(FrameKind::PeerAppend, 0, APPEND_HEAD_BYTES + records_bytes);
        out.reserve(HEADER_BYTES + APPEND_HEAD_BYTES);
        out.extend_from_slice(&header);
        out.extend_from_slice(self.as_bytes());
    }

    /// Converts this head to an `AppendEntries`, which describes the request but contains no records.
    fn request(&self) -> AppendEntries {
        AppendEntries {
            term: Term::new(self.term.get()),
            previous: Position {
                term: Term::new(self.previous_term.get()),
                index: Index::new(self.previous_index.get()),
            },
            last: Index::new(self.last.get()),
            may_shorten: self.flags.get() == MAY_SHORTEN,
            commit_index: Index::new(self.commit_index.get()),
            stable_index: Index::new(self.stable_index.get()),
            round: Round(self.round.get()),
        }
    }
}

/// Decodes the body of a [`FrameKind::PeerAppend`] frame. Returns the envelope (the group, the sender and the
/// receiver), the request and the log records. The records are not validated here.
///
/// # Errors
/// Fails if the head is too short, if it has unknown flags or non-zero reserved bytes, or if `last` is below the
/// previous index.
pub fn append(body: &[u8]) -> Result<(Envelope, AppendEntries, &[u8]), WireError> {
    let (head, records) = layout::take::<AppendHead>(LAYOUT_NAME, body)?;
    layout::check_zeros(LAYOUT_NAME, head.zero.as_bytes())?;
    let flags = head.flags.get();
    if flags & !MAY_SHORTEN != 0 {
        return Err(WireError::BadNumber {
            what: "append flags",
            number: u64::from(flags),
        });
    }
    if head.last < head.previous_index {
        return Err(WireError::NotSorted {
            what: "append head: last before previous",
        });
    }
    Ok((head.envelope.into(), head.request(), records))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};
    use proptest::prelude::*;

    fn envelope() -> Envelope {
        Envelope {
            group: GroupId::new(7),
            from: ReplicaNumber::new(1),
            to: ReplicaNumber::new(2),
        }
    }

    fn request() -> AppendEntries {
        AppendEntries {
            term: Term::new(5),
            previous: Position {
                term: Term::new(4),
                index: Index::new(10),
            },
            last: Index::new(12),
            may_shorten: true,
            commit_index: Index::new(9),
            stable_index: Index::new(8),
            round: Round(3),
        }
    }

    #[test]
    fn the_layout_is_the_one_drawn_above() {
        let mut body = AppendHead::new(envelope(), &request()).as_bytes().to_vec();
        let mut expected = vec![
            7, 0, 0, 0, 1, 0, 2, 0, 5, 0, 0, 0, 1, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0,
        ];
        for number in [10_u64, 12, 9, 8, 3] {
            expected.extend_from_slice(&number.to_le_bytes());
        }
        assert_eq!(body, expected);
        body.extend_from_slice(b"records");
        assert_eq!(append(&body), Ok((envelope(), request(), &b"records"[..])));
    }

    #[test]
    fn a_head_and_separately_written_records_form_a_valid_frame() {
        let mut stream = Vec::new();
        AppendHead::new(envelope(), &request()).write(&mut stream, 16);
        stream.extend_from_slice(&[0xab; 16]);
        let mut splitter = Splitter::default();
        let frames: Vec<_> = splitter.split(&stream).collect();
        let [Ok(frame)] = frames.as_slice() else {
            panic!("one frame, not {frames:?}")
        };
        assert_eq!(
            append(frame.body).map(|(_, _, records)| records.len()),
            Ok(16)
        );
    }

    #[test]
    fn an_append_that_ends_before_it_starts_is_refused() {
        let backwards = AppendEntries {
            last: Index::new(9),
            ..request()
        };
        let body = AppendHead::new(envelope(), &backwards).as_bytes().to_vec();
        assert!(append(&body).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(body in proptest::collection::vec(any::<u8>(), 0..128)) {
            let _ = append(&body);
        }
    }
}
