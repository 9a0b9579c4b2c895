//! Splits the received bytes of a connection into frames.
//!
//! A socket delivers bytes in *pieces* of any size, so a frame may span several pieces. A [`Splitter`] takes these
//! pieces and returns complete frames. A frame that lies within one piece borrows from that piece, and is not copied.
//! Any other frame is reassembled in the splitter's buffer.
//!
//! Invariants:
//!
//! * The header's length, kind and checksum are checked before any byte of the body is buffered.
//! * A frame whose body does not match its checksum is never returned.
//! * The buffer grows as bytes arrive, so a header that claims a large length reserves no memory. `Splitter::trust`
//!   turns this protection off. Each byte is then copied at most once, and large buffers are reused.
//! * After a [`FrameError`], no more frames are returned, because the start of the next frame is unknown.

use crate::checksums::{HAS_CHECKSUM, covered_bytes};
use crate::frame::{FRAME_BYTES_MAX, Frame, FrameKind, HEADER_BYTES, Header};
use margay_types::checksum::crc32c;
use margay_types::mutant::{self, Mutant};
use thiserror::Error;
use zerocopy::FromBytes;

/// A reassembly buffer with more capacity than this is *large*. An untrusted splitter frees a large buffer when the
/// next piece arrives. A trusted splitter reuses it, until a whole piece has been split without any reassembly.
const REUSED_BUFFER_BYTES_MAX: usize = 64 << 10;

/// The reason why a frame is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameFault {
    /// The frame's length is less than the size of a header, or exceeds the limit.
    #[error("length {length} is not between {HEADER_BYTES} and {max}")]
    BadLength {
        /// The length in the header.
        length: u32,
        /// The maximum frame size of this connection.
        max: usize,
    },
    /// This version does not know the frame's kind.
    #[error("unknown kind {kind:#06x}")]
    UnknownKind {
        /// The kind in the header.
        kind: u16,
    },
    /// The header or the body does not match its checksum. The frame was damaged, or the bytes are not a frame.
    #[error("checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    BadChecksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum that was computed from the received bytes.
        computed: u32,
    },
    /// The header has an unknown flag, or its body checksum is nonzero although the flag `HAS_CHECKSUM` is not set.
    #[error("reserved bits are set")]
    Reserved,
}

/// An invalid frame, after which no more frames can be read. The caller should close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("frame at byte {at} of the connection: {fault}")]
pub struct FrameError {
    /// The offset of the frame in the bytes that the splitter has received.
    pub at: u64,
    /// The reason why the frame is invalid.
    pub fault: FrameFault,
}

/// A header that passed every check.
#[derive(Clone, Copy)]
struct ValidHeader {
    length: usize,
    kind: FrameKind,
    request: u64,
    /// The checksum of the body, if there is one.
    body_crc: Option<u32>,
    /// The number of bytes at the start of the body that `body_crc` covers. This is the whole body, except in a
    /// `PeerAppend` frame, where the log records are not covered.
    covered_bytes: usize,
}

impl ValidHeader {
    #[inline(always)]
    fn new(header: &Header, max: usize) -> Result<Self, FrameFault> {
        let computed = header.checksum();
        if header.crc.get() != computed {
            return Err(FrameFault::BadChecksum {
                stored: header.crc.get(),
                computed,
            });
        }
        let length = header.length.get();
        let bad_length = FrameFault::BadLength { length, max };
        let size_bytes = usize::try_from(length).map_err(|_| bad_length)?;
        if !(HEADER_BYTES..=max).contains(&size_bytes) {
            return Err(bad_length);
        }
        let body_crc = match (header.flags.get(), header.body_crc.get()) {
            (HAS_CHECKSUM, crc) => Some(crc),
            (0, 0) => None,
            _ => return Err(FrameFault::Reserved),
        };
        let number = header.kind.get();
        let kind =
            FrameKind::from_number(number).ok_or(FrameFault::UnknownKind { kind: number })?;
        Ok(Self {
            length: size_bytes,
            kind,
            request: header.request.get(),
            body_crc,
            covered_bytes: covered_bytes(header, size_bytes - HEADER_BYTES),
        })
    }

    /// Verifies the checksum of `body`, if the header has one, and builds the frame.
    #[inline(always)]
    fn frame(self, body: &[u8]) -> Result<Frame<'_>, FrameFault> {
        if let Some(stored) = self.body_crc {
            let computed = crc32c(body.get(..self.covered_bytes).unwrap_or(body));
            if stored != computed && !mutant::is(Mutant::BodyUnchecked) {
                return Err(FrameFault::BadChecksum { stored, computed });
            }
        }
        Ok(Frame {
            kind: self.kind,
            flags: 0,
            request: self.request,
            body,
        })
    }
}

impl core::fmt::Debug for ValidHeader {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(formatter, "{:?} of {} bytes", self.kind, self.length)
    }
}

/// Splits the bytes that a connection receives into frames. It buffers an incomplete frame until the rest arrives.
#[derive(Debug)]
pub struct Splitter {
    /// The received part of an incomplete frame.
    partial: Vec<u8>,
    /// The reassembled frame that the last piece completed. The iterator `Frames` borrows it.
    completed: Vec<u8>,
    frame_bytes_max: usize,
    /// The offset of the next frame in the received bytes.
    at: u64,
    /// Whether a `FrameError` has occurred, after which no more frames are returned.
    is_broken: bool,
    /// Whether reassembly reserves memory for the whole frame at once (see `trust`).
    is_trusted: bool,
}

impl Default for Splitter {
    fn default() -> Self {
        Self::new(FRAME_BYTES_MAX)
    }
}

impl Splitter {
    /// Creates a splitter that accepts frames of at most `frame_bytes_max` bytes.
    #[must_use]
    pub const fn new(frame_bytes_max: usize) -> Self {
        Self {
            partial: Vec::new(),
            completed: Vec::new(),
            frame_bytes_max,
            at: 0,
            is_broken: false,
            is_trusted: false,
        }
    }

    /// Makes the splitter reserve memory for the whole frame at once when it reassembles a frame, and reuse that memory
    /// for later frames. This saves the copies that a growing buffer makes.
    ///
    /// After this call, a sender can make the splitter allocate a frame of the maximum size by sending little more than
    /// a header. So call this only if the bytes come from a node, or while [`Self::buffer_bytes`] is within a budget.
    pub const fn trust(&mut self) {
        self.is_trusted = true;
    }

    /// Undoes [`Self::trust`].
    pub const fn distrust(&mut self) {
        self.is_trusted = false;
    }

    /// Returns the memory that the splitter has allocated, whether or not it is in use.
    #[must_use]
    pub const fn buffer_bytes(&self) -> usize {
        self.partial.capacity() + self.completed.capacity()
    }

    /// Returns an iterator over the frames that `piece`, the next received bytes, contains or completes.
    ///
    /// The caller must exhaust the iterator, unless it closes the connection. If the iterator is dropped early, the
    /// rest of the piece is lost.
    pub fn split<'a>(&'a mut self, piece: &'a [u8]) -> Frames<'a> {
        if self.buffer_bytes() > REUSED_BUFFER_BYTES_MAX {
            self.free_unneeded_buffers();
        }
        self.completed.clear();
        let mut rest = piece;
        let first = if self.partial.is_empty() {
            None
        } else {
            self.reassemble(&mut rest)
        };
        Frames {
            first: first
                .map(|done| done.map(|valid_header| (valid_header, self.completed.as_slice()))),
            rest,
            partial: &mut self.partial,
            frame_bytes_max: self.frame_bytes_max,
            is_trusted: self.is_trusted,
            at: &mut self.at,
            is_broken: &mut self.is_broken,
        }
    }

    /// Frees the large buffers that hold no incomplete frame, unless this splitter is trusted and the previous piece
    /// needed reassembly. Called before a piece is split, while `completed` still holds the previous piece's frame.
    fn free_unneeded_buffers(&mut self) {
        let was_reassembling = !self.partial.is_empty() || !self.completed.is_empty();
        if self.is_trusted && was_reassembling {
            return;
        }
        self.completed.clear();
        for buffer in [&mut self.partial, &mut self.completed] {
            if buffer.is_empty() && buffer.capacity() > REUSED_BUFFER_BYTES_MAX {
                *buffer = Vec::new();
            }
        }
    }

    /// Returns the number of buffered bytes of an incomplete frame.
    #[must_use]
    pub fn partial_bytes(&self) -> usize {
        self.partial.len()
    }

    /// Frees the buffers that are kept only for reuse. This saves memory on idle connections.
    pub fn shrink(&mut self) {
        self.completed = Vec::new();
        if self.partial.is_empty() {
            self.partial = Vec::new();
        }
    }

    /// Moves bytes from `rest` to the incomplete frame in `partial`. If that completes the frame, moves the frame to
    /// `completed` and returns its header. Returns `None` if more bytes are needed, and an error if the header is
    /// invalid.
    fn reassemble(&mut self, rest: &mut &[u8]) -> Option<Result<ValidHeader, FrameError>> {
        fill(&mut self.partial, HEADER_BYTES, rest);
        let (header, _) = Header::ref_from_prefix(&self.partial).ok()?;
        let valid_header = match ValidHeader::new(header, self.frame_bytes_max) {
            Ok(valid_header) => valid_header,
            Err(fault) => return Some(Err(FrameError { at: self.at, fault })),
        };
        if self.is_trusted {
            reserve_frame(&mut self.partial, valid_header.length);
        }
        fill(&mut self.partial, valid_header.length, rest);
        if self.partial.len() < valid_header.length {
            return None;
        }
        core::mem::swap(&mut self.partial, &mut self.completed);
        Some(Ok(valid_header))
    }
}

/// Makes `buffer` large enough for a frame of `length` bytes. A buffer that is too small is replaced instead of grown,
/// because reallocating it would copy its whole capacity, and not only the few bytes that it holds.
///
/// The capacity has an eighth to spare, so that frames of slightly different lengths can share the buffer.
fn reserve_frame(buffer: &mut Vec<u8>, length: usize) {
    if buffer.capacity() < length {
        let mut larger = Vec::with_capacity(length + length / 8);
        larger.extend_from_slice(buffer);
        *buffer = larger;
    }
}

/// Moves bytes from `rest` to `buffer`, until `buffer` has `target_len` bytes or `rest` is empty.
fn fill(buffer: &mut Vec<u8>, target_len: usize, rest: &mut &[u8]) {
    let count = target_len.saturating_sub(buffer.len()).min(rest.len());
    let (taken, remainder) = rest.split_at(count);
    buffer.extend_from_slice(taken);
    *rest = remainder;
}

/// A frame that began in an earlier piece, with all its bytes.
type CompletedFrame<'a> = (ValidHeader, &'a [u8]);

/// An iterator over the frames that one piece of received bytes contains or completes, in order.
#[derive(Debug)]
pub struct Frames<'a> {
    /// The frame that began in an earlier piece, or the error in its header. It is returned first.
    first: Option<Result<CompletedFrame<'a>, FrameError>>,
    /// The bytes of the piece that have not been split yet.
    rest: &'a [u8],
    /// The splitter's buffer, which receives an incomplete frame at the end of the piece.
    partial: &'a mut Vec<u8>,
    frame_bytes_max: usize,
    is_trusted: bool,
    /// The offset of the next frame in the received bytes.
    at: &'a mut u64,
    is_broken: &'a mut bool,
}

impl<'a> Frames<'a> {
    /// Advances the offset past the frame in `bytes`, which includes the header. Returns the frame, or an error if its
    /// body does not match its checksum.
    #[inline(always)]
    fn take_frame(
        &mut self,
        valid_header: ValidHeader,
        bytes: &'a [u8],
    ) -> Result<Frame<'a>, FrameError> {
        let at = *self.at;
        *self.at += valid_header.length as u64;
        let frame = valid_header.frame(bytes.get(HEADER_BYTES..).unwrap_or_default());
        frame.map_err(|fault| self.fail(FrameError { at, fault }))
    }

    /// Marks the splitter as broken and discards the remaining bytes. Returns `error` unchanged.
    fn fail(&mut self, error: FrameError) -> FrameError {
        *self.is_broken = true;
        self.rest = &[];
        self.partial.clear();
        error
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<Frame<'a>, FrameError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if *self.is_broken {
            return None;
        }
        match self.first.take() {
            Some(Ok((valid_header, bytes))) => return Some(self.take_frame(valid_header, bytes)),
            Some(Err(error)) => return Some(Err(self.fail(error))),
            None => {}
        }
        let Ok((header, _)) = Header::ref_from_prefix(self.rest) else {
            self.partial
                .extend_from_slice(core::mem::take(&mut self.rest));
            return None;
        };
        let valid_header = match ValidHeader::new(header, self.frame_bytes_max) {
            Ok(valid_header) => valid_header,
            Err(fault) => {
                return Some(Err(self.fail(FrameError {
                    at: *self.at,
                    fault,
                })));
            }
        };
        let Some((bytes, remainder)) = self.rest.split_at_checked(valid_header.length) else {
            if self.is_trusted {
                reserve_frame(self.partial, valid_header.length);
            }
            self.partial
                .extend_from_slice(core::mem::take(&mut self.rest));
            return None;
        };
        self.rest = remainder;
        Some(self.take_frame(valid_header, bytes))
    }
}

#[cfg(test)]
#[path = "splitter_tests.rs"]
mod tests;
