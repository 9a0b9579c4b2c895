//! Defines the identifiers by which on-disk structures refer to batches and segments.
//!
//! A *batch* is one durable write of the log. A *segment* is one of the log's files, and can be reused after it is
//! freed.

use xxhash_rust::xxh3::xxh3_128;

/// The size of a batch's header, in bytes. The first record follows directly.
pub const BATCH_HEADER_BYTES: usize = 96;

/// The 128-bit hash of a batch's header, which identifies the batch. Each header contains the hash of the previous
/// header, so the batches of a log form a hash chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HeaderHash(pub [u8; 16]);

impl HeaderHash {
    /// The value that a batch stores as the hash of the previous header if there is no such header, or if its hash is
    /// lost.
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
    /// A number that increases each time the file is reused. The first segments of a new log have generation 0.
    pub generation: u32,
}

impl SegmentName {
    /// Returns whether the file is assumed to be only allocated, and not filled with zeros in advance. Durable writes
    /// to such a file are slower, because the file system must also record which parts have been written.
    ///
    /// The answer depends only on the generation. Generation 0 counts as unfilled, because a new log normally skips the
    /// filling of its first segments. Later generations count as filled, even if the filling stopped early.
    #[must_use]
    pub fn is_unfilled(self) -> bool {
        self.generation == 0
    }

    /// Returns the name for the next use of the same file.
    #[must_use]
    pub fn next_generation(self) -> Self {
        Self {
            generation: self.generation + 1,
            ..self
        }
    }
}
