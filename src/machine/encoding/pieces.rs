//! Writes and reads large states in pieces, so that their encoding need not be in memory all at once.
//!
//! To write a value, `Encode::encode_to` passes pieces to a `Sink`. To read one, a `Source` supplies the pieces, and a
//! `Stream` presents them to the decoder as one sequence of bytes.
//!
//! Each piece is dropped after it has been read. So a decoder that reads incrementally needs little more memory than
//! the state itself.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::OnceCell;

/// The error for bytes that are not a valid encoding of the expected type. It does not say where decoding failed,
/// because that position says little about the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes do not decode")]
pub struct DecodeError;

/// A destination that receives encoded bytes piece by piece.
pub trait Sink {
    /// Appends the next bytes.
    fn put(&mut self, bytes: &[u8]);

    /// Notifies the sink that the state is written in the current format, although an older format was requested. The
    /// default `Residual::write_old` calls this, because it cannot convert a state.
    #[doc(hidden)]
    fn on_unconverted_state(&mut self) {}
}

impl Sink for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// A sink that only counts the bytes that it receives.
#[derive(Default)]
pub(crate) struct CountingSink(pub(crate) u64);

impl Sink for CountingSink {
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len() as u64;
    }
}

/// A supplier of encoded bytes, which delivers them piece by piece.
pub trait Source {
    /// Returns the next piece, or `None` at the end.
    fn next_piece(&mut self) -> Option<Vec<u8>>;
}

impl<I: Iterator<Item = Vec<u8>>> Source for I {
    fn next_piece(&mut self) -> Option<Vec<u8>> {
        self.next()
    }
}

/// A sequential reader over the pieces of a `Source`. The bytes come from a disk or another node, so lengths in them
/// are not trusted: the stream allocates memory only for bytes that have arrived.
pub struct Stream {
    source: Box<dyn Source>,
    piece: Vec<u8>,
    /// The offset of the first unread byte in `piece`.
    offset: usize,
    /// The buffer in which `take` assembles bytes that span several pieces.
    spanning: Vec<u8>,
}

impl Stream {
    /// Creates a stream that reads from `source`.
    pub fn new(source: impl Source + 'static) -> Self {
        Self {
            source: Box::new(source),
            piece: Vec::new(),
            offset: 0,
            spanning: Vec::new(),
        }
    }

    /// Creates a stream over bytes that are already in memory.
    #[must_use]
    pub fn of(bytes: Vec<u8>) -> Self {
        Self::new(core::iter::once(bytes))
    }

    /// Makes sure that `piece` has an unread byte, by loading further pieces if necessary. Returns `false` at the end
    /// of the stream.
    fn refill(&mut self) -> bool {
        while self.offset == self.piece.len() {
            let Some(piece) = self.source.next_piece() else {
                return false;
            };
            (self.piece, self.offset) = (piece, 0);
        }
        true
    }

    /// Reads the next byte.
    ///
    /// # Errors
    /// Fails at the end of the stream.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        if self.offset == self.piece.len() && !self.refill() {
            return Err(DecodeError);
        }
        let byte = self.piece[self.offset];
        self.offset += 1;
        Ok(byte)
    }

    /// Reads the next `length` bytes.
    ///
    /// # Errors
    /// Fails if fewer bytes are left.
    pub fn take(&mut self, length: usize) -> Result<&[u8], DecodeError> {
        let end = self.offset.checked_add(length).ok_or(DecodeError)?;
        if end <= self.piece.len() {
            let taken = &self.piece[self.offset..end];
            self.offset = end;
            return Ok(taken);
        }
        self.spanning.clear();
        while self.spanning.len() < length {
            if !self.refill() {
                return Err(DecodeError);
            }
            let missing = length - self.spanning.len();
            let end = self.piece.len().min(self.offset + missing);
            self.spanning
                .extend_from_slice(&self.piece[self.offset..end]);
            self.offset = end;
        }
        Ok(&self.spanning)
    }

    /// Reads all remaining bytes into one buffer.
    pub fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        while self.refill() {
            if rest.is_empty() && self.offset == 0 {
                rest = core::mem::take(&mut self.piece);
            } else {
                rest.extend_from_slice(&self.piece[self.offset..]);
                self.piece.clear();
            }
            self.offset = 0;
        }
        rest
    }

    /// Reads all unread bytes of the current piece. If there are none, reads the next piece that is not empty. Returns
    /// `None` at the end of the stream.
    pub fn take_some(&mut self) -> Option<&[u8]> {
        self.refill().then(|| {
            let from = core::mem::replace(&mut self.offset, self.piece.len());
            &self.piece[from..]
        })
    }

    /// Reads and discards all remaining bytes.
    pub fn skip_rest(&mut self) {
        while self.refill() {
            self.offset = self.piece.len();
        }
    }

    /// Returns whether all bytes have been read.
    pub fn is_at_end(&mut self) -> bool {
        !self.refill()
    }

    /// Reads the next `N` bytes as an array.
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.take(N)?.try_into().map_err(|_| DecodeError)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    /// Reads a `u64` length, and then that number of bytes.
    pub(crate) fn bytes(&mut self) -> Result<&[u8], DecodeError> {
        let length = usize::try_from(self.u64()?).map_err(|_| DecodeError)?;
        self.take(length)
    }
}

/// Owns the buffers from which a decoded value borrows. An arena is a linked list: it is either empty, or holds one
/// buffer and another arena for the buffers that follow.
#[derive(Default)]
pub struct Arena(OnceCell<Box<ArenaNode>>);

struct ArenaNode {
    bytes: Vec<u8>,
    next: Arena,
}

impl Arena {
    /// Stores `bytes` in this arena. Returns the stored bytes, and an empty arena for the next buffer.
    ///
    /// # Panics
    /// Panics if this arena already holds a buffer.
    pub fn keep(&self, bytes: Vec<u8>) -> (&[u8], &Self) {
        assert!(self.0.get().is_none(), "a place is taken twice");
        let next = Self::default();
        let stored = self.0.get_or_init(|| Box::new(ArenaNode { bytes, next }));
        (&stored.bytes, &stored.next)
    }
}

/// Drops the nodes in a loop, because dropping a long list recursively could overflow the stack.
impl Drop for Arena {
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some(mut stored) = next {
            next = stored.next.0.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn stream() -> Stream {
        let pieces = [vec![1, 2, 3], vec![], vec![4], vec![5, 6, 7, 8, 9]];
        Stream::new(pieces.into_iter())
    }

    #[test]
    fn bytes_are_taken_across_pieces() {
        let mut stream = stream();
        assert_eq!(stream.byte(), Ok(1));
        assert_eq!(stream.take(5), Ok(&[2, 3, 4, 5, 6][..]));
        assert_eq!(stream.take(2), Ok(&[7, 8][..]));
        assert!(!stream.is_at_end());
        assert_eq!(stream.take(2), Err(DecodeError));
    }

    #[test]
    fn rest_returns_all_unread_bytes() {
        let mut stream = stream();
        assert_eq!(stream.take(2), Ok(&[1, 2][..]));
        assert_eq!(stream.rest(), [3, 4, 5, 6, 7, 8, 9]);
        assert!(stream.is_at_end() && stream.rest().is_empty());
        assert_eq!(Stream::of(vec![7; 9]).rest(), [7; 9]);
    }

    /// A huge length in the input must cause an error, and not a huge allocation.
    #[test]
    fn an_announced_length_is_not_trusted() {
        let mut bytes = u64::MAX.to_le_bytes().to_vec();
        bytes.extend_from_slice(b"short");
        assert_eq!(Stream::of(bytes.clone()).bytes(), Err(DecodeError));
        bytes[7] = 0;
        assert_eq!(Stream::of(bytes).bytes(), Err(DecodeError));
    }

    /// The arena lives until a whole snapshot is decoded. If it kept owned values too, a restore would need twice the
    /// memory of the state.
    #[cfg(feature = "postcard")]
    #[test]
    fn only_borrowed_values_are_copied_into_the_arena() {
        use crate::{Decode, Encode};
        use alloc::string::String;

        let value = (String::from("owned"), 1.5_f64, 'é');
        let mut bytes = Vec::new();
        value.encode(&mut bytes);

        let (mut stream, arena) = (Stream::of(bytes.clone()), Arena::default());
        assert_eq!(Decode::decode_from(&mut stream, &arena), Ok(value));
        assert!(arena.0.get().is_none());

        let mut stream = Stream::of(bytes);
        let borrowed = Decode::decode_from(&mut stream, &arena);
        assert_eq!(borrowed, Ok(("owned", 1.5_f64, 'é')));
        assert_eq!(arena.0.get().unwrap().bytes, b"owned");
    }

    #[test]
    fn dropping_a_long_arena_does_not_overflow_the_stack() {
        let arena = Arena::default();
        let mut tail = &arena;
        for number in 0..1_000_000_u32 {
            let (stored, next) = tail.keep(number.to_le_bytes().to_vec());
            assert_eq!(stored, number.to_le_bytes());
            tail = next;
        }
    }
}
