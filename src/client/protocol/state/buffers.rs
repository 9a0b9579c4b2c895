//! Pools the buffers of payloads, so that submitting a command or a query usually needs no allocation.
//!
//! Large buffers are freed instead of pooled. Otherwise occasional large payloads would enlarge one buffer after
//! another, until every buffer in the pool was large.

/// The largest capacity of a pooled buffer. Pooling a larger one would gain little, because filling it costs more than
/// allocating it.
const POOLED_BYTES_MAX: usize = 16 << 10;

/// Empty buffers for reuse.
#[derive(Debug)]
pub(crate) struct Buffers(Vec<Vec<u8>>);

impl Buffers {
    pub(crate) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Takes an empty buffer from the pool, or creates a new buffer if the pool is empty.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.0.pop().unwrap_or_default()
    }

    /// Puts a buffer back into the pool, or frees it if it is large.
    pub(crate) fn put(&mut self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= POOLED_BYTES_MAX {
            buffer.clear();
            self.0.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_used_again_unless_it_is_large() {
        let mut buffers = Buffers::new();
        let mut small = buffers.take();
        small.extend_from_slice(b"payload");
        let address = small.as_ptr();
        buffers.put(small);
        buffers.put(vec![0; 1 << 20]);
        let reused = buffers.take();
        assert!(reused.is_empty() && reused.as_ptr() == address);
        assert_eq!(buffers.take().capacity(), 0);
    }
}
