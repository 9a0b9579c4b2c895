//! Splits the received bytes of a connection into frames.
//!
//! ```text
//!   received   │ frame │ frame │ fra ]   [ me │ frame │ ...
//!   lent         piece   piece           kept   piece
//! ```
//!
//! A [`Splitter`] takes received bytes in pieces of any size and returns whole frames. A frame borrows from the piece
//! if it is complete there, and otherwise from a small buffer.
//!
//! Invariants:
//! * Length, kind and checksum are checked before any byte of the body is stored.
//! * No frame is lent whose body differs from its checksum.
//! * The buffer grows with the received bytes, not with the length in a header, unless the sender is trusted.
//! * After a [`FrameError`] there are no more frames, because the start of the next one is unknown.

use crate::checksums::{HAS_CHECKSUM, covered_bytes};
use crate::frame::{AnyKind, FRAME_BYTES_MAX, Frame, FrameKind, HEADER_BYTES, Header};
use margay_types::checksum::crc32c;
use margay_types::mutant::{self, Mutant};
use thiserror::Error;
use zerocopy::FromBytes;

/// A buffer larger than this is given back once its frame was taken.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// What is wrong with a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameFault {
    /// The length does not even cover the header, or is above the limit.
    #[error("length {length} is not between {HEADER_BYTES} and {max}")]
    BadLength {
        /// What stands there.
        length: u32,
        /// The limit of this connection.
        max: usize,
    },
    /// The kind is of no version that we know.
    #[error("unknown kind {kind:#06x}")]
    UnknownKind {
        /// What stands there.
        kind: u16,
    },
    /// The frame was damaged, or is none.
    #[error("checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    BadChecksum {
        /// What stands there.
        stored: u32,
        /// What the bytes give.
        computed: u32,
    },
    /// Flags or padding that this version calls zero are not.
    #[error("reserved bits are set")]
    Reserved,
}

/// A stream of frames that broke; close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("frame at byte {at} of the connection: {fault}")]
pub struct FrameError {
    /// Bytes that the connection had carried before the frame.
    pub at: u64,
    /// What is wrong with it.
    pub fault: FrameFault,
}

/// A header that passed every check.
#[derive(Clone, Copy)]
struct ValidHeader<K> {
    length: usize,
    kind: K,
    request: u64,
    /// The checksum of the body, if there is one.
    body_crc: Option<u32>,
    /// The bytes of the body that it covers.
    covered_bytes: usize,
}

impl<K: TryFrom<u16>> ValidHeader<K> {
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
        let kind = K::try_from(number).map_err(|_| FrameFault::UnknownKind { kind: number })?;
        Ok(Self {
            length: size_bytes,
            kind,
            request: header.request.get(),
            body_crc,
            covered_bytes: covered_bytes(header, size_bytes - HEADER_BYTES),
        })
    }

    #[inline(always)]
    fn frame(self, body: &[u8]) -> Result<Frame<'_, K>, FrameFault> {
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

impl<K: core::fmt::Debug> core::fmt::Debug for ValidHeader<K> {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(formatter, "{:?} of {} bytes", self.kind, self.length)
    }
}

/// Cuts what a connection received into frames; keeps the one that is not complete yet.
#[derive(Debug)]
pub struct Splitter {
    /// The frame that a piece ended in; shorter than its length.
    partial: Vec<u8>,
    /// The frame that the last piece completed, lent to its taker.
    completed: Vec<u8>,
    frame_bytes_max: usize,
    /// Bytes of the connection before the next frame.
    at: u64,
    broken: bool,
    is_trusted: bool,
}

impl Default for Splitter {
    fn default() -> Self {
        Self::new(FRAME_BYTES_MAX)
    }
}

impl Splitter {
    /// Takes frames of at most `frame_bytes_max` bytes.
    #[must_use]
    pub const fn new(frame_bytes_max: usize) -> Self {
        Self {
            partial: Vec::new(),
            completed: Vec::new(),
            frame_bytes_max,
            at: 0,
            broken: false,
            is_trusted: false,
        }
    }

    /// Reserves memory for a whole frame when its header arrives, which saves copies. Use it only for nodes.
    pub const fn trust(&mut self) {
        self.is_trusted = true;
    }

    /// Lends the frames that `piece` contains or completes. Take them all: what is left in a dropped iterator is
    /// lost, so drop one early only together with the connection.
    pub fn split_any<'a>(&'a mut self, piece: &'a [u8]) -> Frames<'a, AnyKind> {
        self.split_as(piece)
    }

    /// The same for a reader that knows only the kinds of [`FrameKind`]. An added kind is unknown to it.
    pub fn split<'a>(&'a mut self, piece: &'a [u8]) -> Frames<'a> {
        self.split_as(piece)
    }

    fn split_as<'a, K: TryFrom<u16>>(&'a mut self, piece: &'a [u8]) -> Frames<'a, K> {
        self.completed.clear();
        if self.completed.capacity() > KEPT_BYTES_MAX {
            self.completed = Vec::new();
        }
        let mut rest = piece;
        let first = if self.partial.is_empty() {
            None
        } else {
            self.complete(&mut rest)
        };
        Frames {
            first: first.map(|done| done.map(|checked| (checked, self.completed.as_slice()))),
            rest,
            partial: &mut self.partial,
            frame_bytes_max: self.frame_bytes_max,
            at: &mut self.at,
            broken: &mut self.broken,
        }
    }

    /// Bytes kept of a frame that is not complete.
    #[must_use]
    pub fn partial_bytes(&self) -> usize {
        self.partial.len()
    }

    /// Gives back memory that is kept for the next frame: on a connection that is silent it would wait for long.
    pub fn shrink(&mut self) {
        self.completed = Vec::new();
        if self.partial.is_empty() {
            self.partial = Vec::new();
        }
    }

    /// Moves bytes from `rest` to the kept frame; when it is whole, it is in `completed`.
    fn complete<K: TryFrom<u16>>(
        &mut self,
        rest: &mut &[u8],
    ) -> Option<Result<ValidHeader<K>, FrameError>> {
        fill(&mut self.partial, HEADER_BYTES, rest);
        let (header, _) = Header::ref_from_prefix(&self.partial).ok()?;
        let checked = match ValidHeader::new(header, self.frame_bytes_max) {
            Ok(checked) => checked,
            Err(fault) => return Some(Err(FrameError { at: self.at, fault })),
        };
        if self.is_trusted {
            self.partial.reserve(checked.length - self.partial.len());
        }
        fill(&mut self.partial, checked.length, rest);
        if self.partial.len() < checked.length {
            return None;
        }
        core::mem::swap(&mut self.partial, &mut self.completed);
        Some(Ok(checked))
    }
}

/// Appends bytes of `rest` until `kept` has `want` of them, or `rest` is used up.
fn fill(kept: &mut Vec<u8>, want: usize, rest: &mut &[u8]) {
    let missing = want.saturating_sub(kept.len()).min(rest.len());
    let (taken, remainder) = rest.split_at(missing);
    kept.extend_from_slice(taken);
    *rest = remainder;
}

/// A frame that began in an earlier piece, with all its bytes.
type CompletedFrame<'a, K> = (ValidHeader<K>, &'a [u8]);

/// The frames of one piece, in order.
#[derive(Debug)]
pub struct Frames<'a, K = FrameKind> {
    first: Option<Result<CompletedFrame<'a, K>, FrameError>>,
    rest: &'a [u8],
    partial: &'a mut Vec<u8>,
    frame_bytes_max: usize,
    at: &'a mut u64,
    broken: &'a mut bool,
}

impl<'a, K: TryFrom<u16>> Frames<'a, K> {
    #[inline(always)]
    fn take_frame(
        &mut self,
        checked: ValidHeader<K>,
        bytes: &'a [u8],
    ) -> Result<Frame<'a, K>, FrameError> {
        let at = *self.at;
        *self.at += checked.length as u64;
        let frame = checked.frame(bytes.get(HEADER_BYTES..).unwrap_or_default());
        frame.map_err(|fault| self.fail(FrameError { at, fault }))
    }

    fn fail(&mut self, error: FrameError) -> FrameError {
        *self.broken = true;
        self.rest = &[];
        self.partial.clear();
        error
    }
}

impl<'a, K: TryFrom<u16>> Iterator for Frames<'a, K> {
    type Item = Result<Frame<'a, K>, FrameError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if *self.broken {
            return None;
        }
        match self.first.take() {
            Some(Ok((checked, bytes))) => return Some(self.take_frame(checked, bytes)),
            Some(Err(error)) => return Some(Err(self.fail(error))),
            None => {}
        }
        let Ok((header, _)) = Header::ref_from_prefix(self.rest) else {
            self.partial
                .extend_from_slice(core::mem::take(&mut self.rest));
            return None;
        };
        let checked = match ValidHeader::new(header, self.frame_bytes_max) {
            Ok(checked) => checked,
            Err(fault) => {
                return Some(Err(self.fail(FrameError {
                    at: *self.at,
                    fault,
                })));
            }
        };
        let Some((bytes, remainder)) = self.rest.split_at_checked(checked.length) else {
            self.partial
                .extend_from_slice(core::mem::take(&mut self.rest));
            return None;
        };
        self.rest = remainder;
        Some(self.take_frame(checked, bytes))
    }
}

#[cfg(test)]
#[path = "splitter_tests.rs"]
mod tests;
