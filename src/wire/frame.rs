//! Defines the header that precedes the body of every frame, and writes frames.
//!
//! ```text
//!   0        4      6       8         16    20         24
//!   │ length │ kind │ flags │ request │ crc │ body_crc │ body ...
//! ```
//!
//! `length` is the length of the whole frame. In a request, the client chooses the number `request`, and the response
//! repeats it.
//!
//! Both checksums are CRC-32C. `crc` covers the 16 bytes before it. `body_crc` is zero unless bit 0 of the flags is
//! set. It then covers the body, except for the log records of a Raft append. This module leaves `flags` and `body_crc`
//! zero, and the module `checksums` may fill them in later. The module `splitter` splits received bytes into frames.

use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub use crate::kind::{FrameKind, Sender};

/// The maximum size of a frame in this version. It is enough for a command of 1 MiB with its headers.
pub const FRAME_BYTES_MAX: usize = (1 << 20) + (4 << 10);

/// The size of a frame's header in bytes.
pub const HEADER_BYTES: usize = size_of::<Header>();

const _: () = assert!(HEADER_BYTES == 24, "bodies start at a multiple of 8");
const _: () = assert!(FRAME_BYTES_MAX <= u32::MAX as usize, "a length has 32 bits");

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
pub(crate) struct Header {
    pub(crate) length: U32,
    pub(crate) kind: U16,
    pub(crate) flags: U16,
    pub(crate) request: U64,
    /// The checksum of the fields above.
    pub(crate) crc: U32,
    pub(crate) body_crc: U32,
}

impl Header {
    /// Computes the expected value of `crc`.
    #[inline(always)]
    pub(crate) fn checksum(&self) -> u32 {
        let bytes: &[u8; HEADER_BYTES] = zerocopy::transmute_ref!(self);
        let [covered @ .., _, _, _, _, _, _, _, _] = bytes;
        margay_types::checksum::crc32c(covered)
    }
}

/// Encodes the 24-byte header for a body of `body_bytes` bytes. Use this instead of `FrameWriter` if the body is not
/// contiguous in memory.
///
/// # Panics
/// Panics if the frame would be larger than [`FRAME_BYTES_MAX`]. The caller must limit the size of the body.
#[must_use]
pub fn header(kind: FrameKind, request: u64, body_bytes: usize) -> [u8; HEADER_BYTES] {
    let length = HEADER_BYTES.saturating_add(body_bytes);
    assert!(
        length <= FRAME_BYTES_MAX,
        "a {kind:?} frame of {length} bytes is above {FRAME_BYTES_MAX}"
    );
    let length = u32::try_from(length).expect("the largest frame fits in 32 bits");
    let mut header = Header {
        length: U32::new(length),
        kind: U16::new(kind.number()),
        flags: U16::ZERO,
        request: U64::new(request),
        crc: U32::ZERO,
        body_crc: U32::ZERO,
    };
    header.crc = U32::new(header.checksum());
    zerocopy::transmute!(header)
}

/// Builds one frame at the end of a buffer, which may already contain other frames.
#[derive(Debug)]
pub struct FrameWriter<'a> {
    out: &'a mut Vec<u8>,
    /// The offset of the frame's header in `out`.
    start: usize,
    kind: FrameKind,
    request: u64,
}

impl<'a> FrameWriter<'a> {
    /// Starts a frame at the end of `out`.
    pub fn begin(out: &'a mut Vec<u8>, kind: FrameKind, request: u64) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        Self {
            out,
            start,
            kind,
            request,
        }
    }

    /// Returns the buffer into which the body is written. The caller must only append to it.
    pub fn body(&mut self) -> &mut Vec<u8> {
        self.out
    }

    /// Returns the number of body bytes that were written so far.
    #[must_use]
    pub fn body_bytes(&self) -> usize {
        self.out.len() - self.start - HEADER_BYTES
    }

    /// Completes the frame by filling in its header.
    ///
    /// # Panics
    /// Panics if the frame is larger than [`FRAME_BYTES_MAX`].
    pub fn finish(self) {
        fill_header(self.out, self.start, self.kind, self.request);
    }

    /// Removes the unfinished frame from the buffer.
    pub fn abandon(self) {
        self.out.truncate(self.start);
    }
}

/// Fills in the header of the frame that begins at `start` and extends to the end of `out`.
pub(crate) fn fill_header(out: &mut [u8], start: usize, kind: FrameKind, request: u64) {
    let frame = out
        .get_mut(start..)
        .expect("the frame begins inside its buffer");
    let body_bytes = frame
        .len()
        .checked_sub(HEADER_BYTES)
        .expect("the frame has its header");
    let header_bytes = frame.first_chunk_mut().expect("the frame has its header");
    *header_bytes = header(kind, request, body_bytes);
}

/// A complete received frame. It borrows its body from the receive buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The kind of the body.
    pub kind: FrameKind,
    /// Zero in the frames that `Splitter` returns. The only flag marks a body checksum, which `Splitter` handles
    /// itself.
    pub flags: u16,
    /// The request number, which the client chooses and the response repeats. In an `Event` frame, it is instead the
    /// number of events that were lost directly before this one.
    pub request: u64,
    /// Everything after the header.
    pub body: &'a [u8],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_is_the_one_drawn_above() {
        let header = header(FrameKind::Command, 0x0807_0605_0403_0201, 8);
        assert_eq!(
            &header[..16],
            &[32, 0, 0, 0, 3, 2, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]
        );
        assert_eq!(
            &header[16..20],
            &crc32c::crc32c(&header[..16]).to_le_bytes()
        );
        assert_eq!(&header[20..], &[0; 4]);
    }

    #[test]
    fn every_kind_round_trips_through_its_number() {
        for kind in FrameKind::ALL {
            assert_eq!(FrameKind::from_number(kind.number()), Some(*kind));
        }
    }
}
