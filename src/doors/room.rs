//! The memory that large requests and answers share.

use super::failure::{Result, TOO_LARGE, TOO_MANY};
use super::limits::{ANSWER_BYTES_MAX, SMALL_BYTES_MAX};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::Notify;

#[derive(Clone, Debug)]
pub(super) struct Room(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    refused: Notify,
}

impl Room {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Shared {
            bytes_max,
            used_bytes: AtomicUsize::new(0),
            refused: Notify::new(),
        }))
    }

    /// Waits until somebody lacks room.
    pub(super) async fn wanted(&self) {
        self.0.refused.notified().await;
    }

    pub(super) fn share(&self) -> Share {
        Share {
            room: self.clone(),
            bytes: 0,
        }
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Relaxed)
    }
}

/// What one request or answer uses, until this is dropped.
#[derive(Debug)]
pub(super) struct Share {
    room: Room,
    bytes: usize,
}

impl Share {
    pub(super) const fn room(&self) -> &Room {
        &self.room
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn resize(&mut self, bytes: usize) -> Result<()> {
        let [had, needs] = [self.bytes, bytes].map(|it| it.saturating_sub(SMALL_BYTES_MAX));
        if bytes > ANSWER_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        if had != needs {
            let room = &self.room.0;
            let next = |used: usize| Some(used - had + needs).filter(|it| *it <= room.bytes_max);
            if room
                .used_bytes
                .fetch_update(Relaxed, Relaxed, next)
                .is_err()
            {
                room.refused.notify_waiters();
                return Err(TOO_MANY);
            }
        }
        self.bytes = bytes;
        Ok(())
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.resize(self.bytes + bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let _ = self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_room_refuses_only_what_is_large() {
        let room = Room::new(4 * ANSWER_BYTES_MAX);
        assert_eq!(room.share().grow(ANSWER_BYTES_MAX + 1), Err(TOO_LARGE));
        let mut large = [(); 4].map(|()| room.share());
        for share in &mut large {
            share.grow(ANSWER_BYTES_MAX).unwrap();
        }
        assert_eq!(room.share().grow(1 << 20), Err(TOO_MANY));
        assert_eq!(room.share().grow(SMALL_BYTES_MAX), Ok(()));
        drop(large);
        assert_eq!(room.used_bytes(), 0);
    }
}
