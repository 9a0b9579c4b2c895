//! Counts the bytes of small unary responses that clients have not read yet, so that new calls can be refused if there
//! are too many. The messages of streaming calls are not counted.
//!
//! A large response reserves its memory in a pool, but a small one does not. Without this count, a client that reads
//! nothing could pile up thousands of small responses on each connection.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Responses below this size are not counted, because they take no more memory than the state of their HTTP/2 stream.
const COUNTED_BYTES_MIN: usize = 1 << 10;
/// A connection with at most this many unread bytes passes `allows_call`, however much the other connections have.
const ALWAYS_ALLOWED_BYTES: usize = 64 << 10;

/// The counters of unread bytes for one connection and for all connections together.
#[derive(Clone, Debug, Default)]
pub(in crate::etcd) struct UnreadCounter {
    /// The unread bytes of this connection.
    this_connection: Arc<AtomicUsize>,
    /// The unread bytes of all connections.
    total: Arc<AtomicUsize>,
}

/// A buffer that counts as unread until the connection drops it.
struct CountedBytes(Bytes, UnreadCounter);

impl UnreadCounter {
    /// Returns a counter for a new connection, which shares the total with this counter.
    pub(in crate::etcd) fn for_new_connection(&self) -> Self {
        Self {
            this_connection: Arc::default(),
            total: Arc::clone(&self.total),
        }
    }

    pub(in crate::etcd) fn total_bytes(&self) -> usize {
        self.total.load(Relaxed)
    }

    /// Returns whether this connection may start another unary call. It is refused only if it has more than
    /// `ALWAYS_ALLOWED_BYTES` unread bytes, and the total of all connections also exceeds `total_bytes_max`.
    pub(in crate::etcd) fn allows_call(&self, total_bytes_max: usize) -> bool {
        self.this_connection.load(Relaxed) <= ALWAYS_ALLOWED_BYTES
            || self.total_bytes() <= total_bytes_max
    }

    /// Wraps `bytes` so that they count as unread until the returned buffer is dropped. Returns a buffer below
    /// `COUNTED_BYTES_MIN` unchanged.
    pub(super) fn track(&self, bytes: Bytes) -> Bytes {
        if bytes.len() < COUNTED_BYTES_MIN {
            return bytes;
        }
        for count in [&self.this_connection, &self.total] {
            count.fetch_add(bytes.len(), Relaxed);
        }
        Bytes::from_owner(CountedBytes(bytes, self.clone()))
    }
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        for count in [&self.1.this_connection, &self.1.total] {
            count.fetch_sub(self.0.len(), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_connection_that_does_not_read_is_refused() {
        let slow = UnreadCounter::default();
        let answers: Vec<Bytes> = (0..10)
            .map(|_| slow.track(vec![0; 30_000].into()))
            .collect();
        assert!(slow.allows_call(300_000) && !slow.allows_call(299_999));
        assert!(slow.for_new_connection().allows_call(0));
        drop(answers);
        assert_eq!(slow.total_bytes(), 0);
    }
}
