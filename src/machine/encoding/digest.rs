//! Hashes the state of a state machine. Equal hashes show that two replicas agree, or that a state was restored
//! correctly from a checkpoint.

use crate::encoding::codec::Encode;
use alloc::vec::Vec;
use xxhash_rust::xxh3::Xxh3;

/// A hasher for the state of a state machine. Add the parts of the state in an order that is the same on every replica.
pub struct Digest {
    hash: Xxh3,
    scratch: Vec<u8>,
}

impl Default for Digest {
    fn default() -> Self {
        Self::new()
    }
}

impl Digest {
    /// Creates a digest to which nothing has been added.
    #[must_use]
    pub fn new() -> Self {
        Self {
            hash: Xxh3::new(),
            scratch: Vec::new(),
        }
    }

    /// Adds bytes together with their length, so that `"ab", "c"` and `"a", "bc"` hash differently.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.hash.update(&(bytes.len() as u64).to_le_bytes());
        self.hash.update(bytes);
    }

    /// Adds a number.
    pub fn number(&mut self, number: u64) {
        self.hash.update(&number.to_le_bytes());
    }

    /// Adds the encoding of a value.
    pub fn value<T: Encode>(&mut self, value: &T) {
        let mut scratch = core::mem::take(&mut self.scratch);
        scratch.clear();
        value.encode(&mut scratch);
        self.bytes(&scratch);
        self.scratch = scratch;
    }

    /// Returns the hash of everything that was added.
    #[must_use]
    pub fn finish(&self) -> [u8; 16] {
        self.hash.digest128().to_le_bytes()
    }
}
