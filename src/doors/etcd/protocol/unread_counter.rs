//! Small answers that clients have not read. They take nothing of a room, but one connection can have thousands.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A smaller answer takes no more than its stream.
const COUNTED_BYTES_MIN: usize = 1 << 10;
/// A connection may leave this much unread, whatever the others do.
const OWN_BYTES_MAX: usize = 64 << 10;

/// The unread bytes of one connection, and of all.
#[derive(Clone, Debug, Default)]
pub(in crate::etcd) struct UnreadCounter {
    own: Arc<AtomicUsize>,
    all: Arc<AtomicUsize>,
}

/// Bytes that count until the connection has let go of them.
struct CountedBytes(Bytes, UnreadCounter);

impl UnreadCounter {
    /// The count of another connection.
    pub(in crate::etcd) fn for_new_connection(&self) -> Self {
        Self {
            own: Arc::default(),
            all: Arc::clone(&self.all),
        }
    }

    pub(in crate::etcd) fn all_bytes(&self) -> usize {
        self.all.load(Relaxed)
    }

    /// May this connection begin a call, if all together should leave no more than this unread?
    pub(in crate::etcd) fn allows_call(&self, all_bytes_max: usize) -> bool {
        self.own.load(Relaxed) <= OWN_BYTES_MAX || self.all_bytes() <= all_bytes_max
    }

    pub(super) fn count(&self, bytes: Bytes) -> Bytes {
        if bytes.len() < COUNTED_BYTES_MIN {
            return bytes;
        }
        for count in [&self.own, &self.all] {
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
        for count in [&self.1.own, &self.1.all] {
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
            .map(|_| slow.count(vec![0; 30_000].into()))
            .collect();
        assert!(slow.allows_call(300_000) && !slow.allows_call(299_999));
        assert!(slow.for_new_connection().allows_call(0));
        drop(answers);
        assert_eq!(slow.all_bytes(), 0);
    }
}
