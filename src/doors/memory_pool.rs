//! Limits the total memory that large requests and responses use.
//!
//! A pool only counts bytes, and allocates nothing. Each request or response has a `Reservation`, which its owner
//! resizes to match its buffers. Unless it is forced, a reservation fails to grow if the pool would exceed its limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::Notify;

/// The size up to which a reservation is free. Only the bytes above it count against the pool. A small message
/// therefore succeeds even when large messages have exhausted the pool. Separate limits, on the numbers of connections
/// and calls, bound the memory of small messages.
pub(crate) const SMALL_BYTES_MAX: usize = 32 << 10;
/// The maximum size of a request or response, whatever the budget is. gRPC clients only accept messages below 2 GiB.
pub(crate) const RESERVATION_BYTES_MAX: usize = 2_047 << 20;

/// The reason why a reservation cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveError {
    /// The size exceeds `RESERVATION_BYTES_MAX`, or would not fit even if the pool were empty.
    TooLarge,
    /// Other reservations currently hold too much of the pool.
    Exhausted,
}

#[derive(Clone, Debug)]
pub(crate) struct MemoryPool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    /// Notified when a reservation cannot grow because the pool is exhausted.
    exhausted: Notify,
}

impl MemoryPool {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Shared {
            bytes_max,
            used_bytes: AtomicUsize::new(0),
            exhausted: Notify::new(),
        }))
    }

    /// Waits until a reservation fails to grow because the pool is exhausted.
    #[cfg(feature = "etcd")]
    pub(crate) async fn await_contention(&self) {
        self.0.exhausted.notified().await;
    }

    /// Returns an empty reservation whose bytes count once.
    pub(crate) fn reserve(&self) -> Reservation {
        self.reserve_with_copies(1)
    }

    /// Returns an empty reservation whose bytes count `copies` times. A message can be in memory in several forms at
    /// once: as received, decoded, and encoded again.
    pub(crate) fn reserve_with_copies(&self, copies: usize) -> Reservation {
        Reservation {
            pool: self.clone(),
            bytes: 0,
            copies,
        }
    }

    /// Returns whether the pool is over its limit, which `Reservation::force_resize` can cause.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.used_bytes() > self.0.bytes_max
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Relaxed)
    }
}

/// The memory that one request or response holds in a pool. Dropping the reservation releases the memory.
#[derive(Debug)]
pub(crate) struct Reservation {
    pool: MemoryPool,
    bytes: usize,
    /// How many times each byte counts against the pool.
    copies: usize,
}

impl Reservation {
    #[cfg(feature = "etcd")]
    pub(crate) const fn pool(&self) -> &MemoryPool {
        &self.pool
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the size of the reservation. Shrinking always succeeds. On failure, the size is unchanged.
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), ReserveError> {
        let (shared, old_cost, new_cost) = (&self.pool.0, self.cost(self.bytes), self.cost(bytes));
        if new_cost <= old_cost {
            self.force_resize(bytes);
            return Ok(());
        }
        if bytes > RESERVATION_BYTES_MAX || new_cost > shared.bytes_max {
            return Err(ReserveError::TooLarge);
        }
        let update =
            |used: usize| Some(used - old_cost + new_cost).filter(|it| *it <= shared.bytes_max);
        if shared
            .used_bytes
            .try_update(Relaxed, Relaxed, update)
            .is_err()
        {
            shared.exhausted.notify_waiters();
            return Err(ReserveError::Exhausted);
        }
        self.bytes = bytes;
        Ok(())
    }

    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), ReserveError> {
        self.resize(self.bytes.saturating_add(bytes))
    }

    /// Sets the size of the reservation, even if the pool then exceeds its limit. Use it if the memory is already
    /// allocated, or if the work can no longer be refused.
    pub(crate) fn force_resize(&mut self, bytes: usize) {
        let (old_cost, new_cost) = (self.cost(self.bytes), self.cost(bytes));
        if old_cost != new_cost {
            self.pool
                .0
                .used_bytes
                .fetch_add(new_cost.wrapping_sub(old_cost), Relaxed);
        }
        self.bytes = bytes;
    }

    /// Returns how many bytes of the pool this reservation would use if its size were `bytes`.
    const fn cost(&self, bytes: usize) -> usize {
        bytes
            .saturating_sub(SMALL_BYTES_MAX)
            .saturating_mul(self.copies)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.force_resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pool_refuses_only_large_reservations() {
        let pool = MemoryPool::new(4 * RESERVATION_BYTES_MAX);
        assert_eq!(
            pool.reserve().grow(RESERVATION_BYTES_MAX + 1),
            Err(ReserveError::TooLarge)
        );
        assert_eq!(
            pool.reserve_with_copies(5).grow(RESERVATION_BYTES_MAX),
            Err(ReserveError::TooLarge)
        );
        let mut large = [(); 2].map(|()| pool.reserve_with_copies(2));
        for reserve in &mut large {
            reserve.grow(RESERVATION_BYTES_MAX).unwrap();
        }
        assert_eq!(pool.reserve().grow(1 << 20), Err(ReserveError::Exhausted));
        assert_eq!(pool.reserve().grow(SMALL_BYTES_MAX), Ok(()));
        drop(large);
        assert_eq!(pool.used_bytes(), 0);
    }
}
