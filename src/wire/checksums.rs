//! Adds checksums to the bodies of outgoing frames.
//!
//! A body gets a checksum only if the receiver supports checksums and the connection does not use TLS. TLS has its own
//! integrity check. Most code that writes a frame does not know the connection. So frames are written without a body
//! checksum, and each connection's [`Checksums`] adds it just before the bytes are sent. The receiver's frame parser
//! (`Splitter`) verifies every checksum that is present.
//!
//! The body of a Raft append consists of a fixed-size *head*, followed by log records. The checksum covers only the
//! head. The records have their own checksums, so summing them again would be wasted work.

use crate::frame::{FrameKind, HEADER_BYTES, Header};
use crate::peer::APPEND_HEAD_BYTES;
use margay_types::checksum::crc32c;
use zerocopy::FromBytes;
use zerocopy::little_endian::{U16, U32};

/// The bit in a header's flags that is set if the header contains a checksum of the body.
pub(crate) const HAS_CHECKSUM: u16 = 1;

/// The change in a header's own checksum (`Header::crc`) when the flag `HAS_CHECKSUM` is turned on. A CRC is linear, so
/// the change is the same for every header. One XOR with this value therefore replaces recomputing the checksum.
const FLAG_CRC_DELTA: u32 = {
    /// The CRC-32C polynomial, in bit-reversed form.
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    // The header's checksum covers 16 bytes, and the flags begin at byte 6. So compute the CRC of the remaining 10
    // bytes, with only their first bit set.
    let (mut sum, mut bits_left) = (1, 10 * 8);
    while bits_left > 0 {
        sum = (sum >> 1) ^ (POLYNOMIAL * (sum & 1));
        bits_left -= 1;
    }
    sum
};

/// Returns how many bytes at the start of a body are covered by the body's checksum.
#[inline(always)]
pub(crate) fn covered_bytes(header: &Header, body_bytes: usize) -> usize {
    match header.kind.get() == FrameKind::PeerAppend.number() {
        true => APPEND_HEAD_BYTES.min(body_bytes),
        false => body_bytes,
    }
}

/// Adds body checksums to the frames that are sent on one connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checksums {
    /// The number of bytes to skip before the next frame header.
    skip_bytes: usize,
}

impl Checksums {
    /// Creates the state for a connection on which the first `bytes` bytes are to be sent unchanged, for example
    /// because they are the handshake. The first frame that gets a checksum begins after them.
    #[must_use]
    pub const fn behind(bytes: usize) -> Self {
        Self { skip_bytes: bytes }
    }

    /// Adds a checksum to each frame in `bytes`, which are the next bytes to be sent on the connection.
    ///
    /// The slice must begin and end at frame boundaries, with one exception: the log records of a Raft append may be
    /// split across calls.
    ///
    /// # Panics
    /// Panics if the slice ends inside a header, or inside the part of a body that the checksum covers.
    #[inline]
    pub fn add(&mut self, bytes: &mut [u8]) {
        let (mut at, end) = (self.skip_bytes, bytes.len());
        while at < end {
            let frame = bytes.get_mut(at..).unwrap_or_default();
            let (header, remainder) =
                Header::mut_from_prefix(frame).expect("a header is in one piece");
            debug_assert!(header.flags == U16::ZERO, "a frame leaves once");
            let length = header.length.get() as usize;
            let covered = remainder.get(..covered_bytes(header, length - HEADER_BYTES));
            header.body_crc = U32::new(crc32c(covered.expect("a body is in one piece")));
            header.flags = U16::new(HAS_CHECKSUM);
            header.crc ^= FLAG_CRC_DELTA;
            at += length;
        }
        self.skip_bytes = at - end;
    }

    /// Records that the next `bytes` bytes are sent without going through `add`. They must be log records of a Raft
    /// append.
    ///
    /// # Panics
    /// Panics if the last append that was given to `add` does not have that many bytes left.
    pub fn pass(&mut self, bytes: usize) {
        let skip_bytes = self.skip_bytes.checked_sub(bytes);
        self.skip_bytes = skip_bytes.expect("records follow the head of their append");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::header;
    use crate::splitter::Splitter;

    fn frame(kind: FrameKind, body: &[u8]) -> Vec<u8> {
        [&header(kind, 7, body.len()), body].concat()
    }

    /// Parses `bytes` in pieces of `piece_bytes`. Returns the bodies before the first error, and whether there was
    /// an error.
    fn split(bytes: &[u8], piece_bytes: usize) -> (Vec<Vec<u8>>, bool) {
        let (mut splitter, mut bodies, mut is_broken) = (Splitter::default(), Vec::new(), false);
        for piece in bytes.chunks(piece_bytes) {
            for frame in splitter.split(piece) {
                is_broken |= frame.is_err();
                bodies.extend(frame.map(|it| it.body.to_vec()));
            }
        }
        (bodies, is_broken)
    }

    #[test]
    fn a_flipped_bit_in_a_body_ends_the_frames() {
        let bodies = [vec![], vec![5; 77], vec![9; 3]];
        let mut good = bodies
            .each_ref()
            .map(|it| frame(FrameKind::Command, it))
            .concat();
        Checksums::default().add(&mut good);
        for piece_bytes in [1, 30, good.len()] {
            assert_eq!(split(&good, piece_bytes), (bodies.to_vec(), false));
            for bit in 0..good.len() * 8 {
                let mut bytes = good.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let (accepted, is_broken) = split(&bytes, piece_bytes);
                assert!(is_broken && bodies[..2].starts_with(&accepted), "bit {bit}");
            }
        }
    }

    /// A mutation test: the test above must fail if the receiver does not verify bodies.
    #[test]
    fn a_broken_rule_of_checksums_is_noticed() {
        use margay_types::mutant::{self, Guard, Mutant};
        let test = "checksums::tests::a_flipped_bit_in_a_body_ends_the_frames";
        mutant::demand_noticed([Guard::of(Mutant::BodyUnchecked, test)]);
    }

    #[test]
    fn the_handshake_and_log_records_are_sent_unchanged() {
        let (head, next) = (
            5 + HEADER_BYTES + APPEND_HEAD_BYTES,
            frame(FrameKind::PeerFreeSpace, b"room"),
        );
        let append = frame(FrameKind::PeerAppend, &[3; APPEND_HEAD_BYTES + 40]);
        let mut bytes = [&b"hello"[..], &append, &next].concat();
        let mut checksums = Checksums::behind(5);
        checksums.add(&mut bytes[..head]);
        checksums.pass(30);
        checksums.add(&mut bytes[head + 30..]);
        assert_eq!(
            (&bytes[..5], &bytes[head..head + 40]),
            (&b"hello"[..], &[3; 40][..])
        );
        assert_eq!(split(&bytes[5..], 9).0.len(), 2);
        for (at, is_covered) in [(head - 1, true), (head, false), (bytes.len() - 1, true)] {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(split(&flipped[5..], 9).1, is_covered, "byte {at}");
        }
    }
}
