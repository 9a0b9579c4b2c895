//! A part of the budget, which large requests and answers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::Notify;

/// A request or an answer up to this size takes nothing of a room, so large ones cannot shut it out. The number of
/// calls bounds these.
pub(crate) const SMALL_BYTES_MAX: usize = 32 << 10;
/// No request or answer is larger, whatever the budget is. Clients of gRPC take less than 2 GiB.
pub(crate) const SHARE_BYTES_MAX: usize = 2_047 << 20;

/// Why a share cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// It would not fit into the empty room.
    TooLarge,
    /// Others have the room.
    Taken,
}

#[derive(Clone, Debug)]
pub(crate) struct Room(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    refused: Notify,
}

impl Room {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Shared {
            bytes_max,
            used_bytes: AtomicUsize::new(0),
            refused: Notify::new(),
        }))
    }

    /// Waits until somebody lacks room.
    #[cfg(feature = "etcd")]
    pub(crate) async fn wanted(&self) {
        self.0.refused.notified().await;
    }

    pub(crate) fn share(&self) -> Share {
        self.share_of_copies(1)
    }

    /// A share for bytes that will be in memory this many times at once: as they came, decoded, and encoded again.
    pub(crate) fn share_of_copies(&self, copies: usize) -> Share {
        Share {
            room: self.clone(),
            bytes: 0,
            copies,
        }
    }

    pub(crate) fn is_overdrawn(&self) -> bool {
        self.used_bytes() > self.0.bytes_max
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Relaxed)
    }
}

/// What one request or answer uses, until this is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    room: Room,
    bytes: usize,
    copies: usize,
}

impl Share {
    #[cfg(feature = "etcd")]
    pub(crate) const fn room(&self) -> &Room {
        &self.room
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Lack> {
        let (room, had, needs) = (&self.room.0, self.cost(self.bytes), self.cost(bytes));
        if needs <= had {
            self.force(bytes);
            return Ok(());
        }
        if bytes > SHARE_BYTES_MAX || needs > room.bytes_max {
            return Err(Lack::TooLarge);
        }
        let next = |used: usize| Some(used - had + needs).filter(|it| *it <= room.bytes_max);
        if room
            .used_bytes
            .fetch_update(Relaxed, Relaxed, next)
            .is_err()
        {
            room.refused.notify_waiters();
            return Err(Lack::Taken);
        }
        self.bytes = bytes;
        Ok(())
    }

    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Lack> {
        self.resize(self.bytes.saturating_add(bytes))
    }

    /// Counts memory that is in use already, even beyond the limit.
    pub(crate) fn force(&mut self, bytes: usize) {
        let (had, needs) = (self.cost(self.bytes), self.cost(bytes));
        if had != needs {
            self.room
                .0
                .used_bytes
                .fetch_add(needs.wrapping_sub(had), Relaxed);
        }
        self.bytes = bytes;
    }

    const fn cost(&self, bytes: usize) -> usize {
        bytes
            .saturating_sub(SMALL_BYTES_MAX)
            .saturating_mul(self.copies)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.force(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_room_refuses_only_what_is_large() {
        let room = Room::new(4 * SHARE_BYTES_MAX);
        assert_eq!(room.share().grow(SHARE_BYTES_MAX + 1), Err(Lack::TooLarge));
        assert_eq!(
            room.share_of_copies(5).grow(SHARE_BYTES_MAX),
            Err(Lack::TooLarge)
        );
        let mut large = [(); 2].map(|()| room.share_of_copies(2));
        for share in &mut large {
            share.grow(SHARE_BYTES_MAX).unwrap();
        }
        assert_eq!(room.share().grow(1 << 20), Err(Lack::Taken));
        assert_eq!(room.share().grow(SMALL_BYTES_MAX), Ok(()));
        drop(large);
        assert_eq!(room.used_bytes(), 0);
    }
}
