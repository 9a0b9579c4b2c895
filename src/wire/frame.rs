//! Frames: the header before every body, and how frames are written.
//!
//! ```text
//!   0        4      6       8           16             20           24
//!   │ length │ kind │ flags │  request  │ header's sum │ body's sum │ body ...
//! ```
//!
//! `length` is the length of the whole frame. The client chooses `request`, and the answer repeats it. Both sums are
//! CRC-32C. The first covers the 16 bytes before it. The second is zero, unless bit 0 of the flags is set: the module
//! `checksums` adds both to frames that are written. The module `splitter` splits received bytes into frames.

use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub use crate::kind::{AnyKind, FrameKind, Sender};

/// The largest frame of this version: a command of 1 MiB with its headers.
pub const FRAME_BYTES_MAX: usize = (1 << 20) + (4 << 10);

/// Bytes of a frame before its body.
pub const HEADER_BYTES: usize = size_of::<Header>();

const _: () = assert!(HEADER_BYTES == 24, "bodies start at a multiple of 8");
const _: () = assert!(FRAME_BYTES_MAX <= u32::MAX as usize, "a length has 32 bits");

/// The layout of a frame before its body.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
pub(crate) struct Header {
    pub(crate) length: U32,
    pub(crate) kind: U16,
    pub(crate) flags: U16,
    pub(crate) request: U64,
    pub(crate) crc: U32,
    pub(crate) body_crc: U32,
}

impl Header {
    /// The expected value of `crc`.
    #[inline(always)]
    pub(crate) fn checksum(&self) -> u32 {
        let bytes: &[u8; HEADER_BYTES] = zerocopy::transmute_ref!(self);
        let [covered @ .., _, _, _, _, _, _, _, _] = bytes;
        margay_types::checksum::crc32c(covered)
    }
}

/// Builds the 24 bytes before a body of `body_bytes`, for bodies that are not in one piece.
///
/// # Panics
/// If the frame would be larger than [`FRAME_BYTES_MAX`]. The caller must limit the body.
#[must_use]
pub fn header(kind: impl Into<AnyKind>, request: u64, body_bytes: usize) -> [u8; HEADER_BYTES] {
    let kind = kind.into();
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

/// A frame under construction at the end of a buffer that may hold frames before it.
#[derive(Debug)]
pub struct FrameWriter<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
    kind: AnyKind,
    request: u64,
}

impl<'a> FrameWriter<'a> {
    /// Starts a frame at the end of `out`.
    pub fn begin(out: &'a mut Vec<u8>, kind: impl Into<AnyKind>, request: u64) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        Self {
            out,
            start,
            kind: kind.into(),
            request,
        }
    }

    /// The buffer for the body. Only append to it.
    pub fn body(&mut self) -> &mut Vec<u8> {
        self.out
    }

    /// Bytes of body so far.
    #[must_use]
    pub fn body_bytes(&self) -> usize {
        self.out.len() - self.start - HEADER_BYTES
    }

    /// Fills in the header.
    ///
    /// # Panics
    /// If the frame is larger than [`FRAME_BYTES_MAX`].
    pub fn finish(self) {
        close(self.out, self.start, self.kind, self.request);
    }

    /// Takes the frame back, as if it had never begun.
    pub fn abandon(self) {
        self.out.truncate(self.start);
    }
}

/// Fills in the header of the frame that began at `start` and ends where `out` ends.
pub(crate) fn close(out: &mut [u8], start: usize, kind: AnyKind, request: u64) {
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

/// A whole frame, lent from what arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a, K = FrameKind> {
    /// The kind of the body.
    pub kind: K,
    /// Always zero: the splitter has acted on the flags.
    pub flags: u16,
    /// The asker's number for it.
    pub request: u64,
    /// Everything after the header.
    pub body: &'a [u8],
}

/// A frame of any kind that this version knows.
pub type AnyFrame<'a> = Frame<'a, AnyKind>;

impl<'a, K: Copy + Into<AnyKind>> Frame<'a, K> {
    /// The same frame, as the decoders take it.
    #[must_use]
    pub fn any(&self) -> AnyFrame<'a> {
        Frame {
            kind: self.kind.into(),
            flags: self.flags,
            request: self.request,
            body: self.body,
        }
    }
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
    fn every_kind_comes_back_from_its_number() {
        for kind in FrameKind::ALL {
            assert_eq!(FrameKind::from_number(kind.number()), Some(*kind));
        }
    }
}
