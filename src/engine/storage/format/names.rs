//! How other records refer to batches and segments.

use xxhash_rust::xxh3::xxh3_128;

/// Bytes of a batch's header. The first record follows directly.
pub const BATCH_HEADER_BYTES: usize = 96;

/// The 128-bit hash of a batch's header, which identifies the batch. The first batch of a log chains to zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HeaderHash(pub [u8; 16]);

impl HeaderHash {
    /// The first batch of a log chains to this.
    pub const ZERO: Self = Self([0; 16]);

    /// Computes the hash of an encoded header.
    #[must_use]
    pub fn of(header: &[u8; BATCH_HEADER_BYTES]) -> Self {
        Self(xxh3_128(header).to_le_bytes())
    }
}

/// Identifies one use of a segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentName {
    /// Number of the file.
    pub number: u32,
    /// Counts the uses of the file, from 1. It is 0 while the file's room is only reserved; see `filling.rs`.
    pub generation: u32,
}

impl SegmentName {
    /// Is some of the file reserved but never written? Durable writes to it take longer then.
    #[must_use]
    pub fn is_unfilled(self) -> bool {
        self.generation == 0
    }

    /// The same file in its next generation.
    #[must_use]
    pub fn next_generation(self) -> Self {
        Self {
            generation: self.generation + 1,
            ..self
        }
    }
}
