//! A shared value that any number of tasks and threads can read and wait on, without an async runtime. The client uses
//! it to publish its own state and the states of its sessions.

use core::future::{Future, poll_fn};
use core::task::{Poll, Waker};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A handle to a shared value. Clones refer to the same value.
#[derive(Debug)]
pub(crate) struct WatchCell<T>(Arc<Mutex<Shared<T>>>);

#[derive(Debug)]
struct Shared<T> {
    value: T,
    wakers: BTreeMap<u64, Waker>,
    last_waiter_id: u64,
}

/// The registration of one waiting future: its cell, and its key in `wakers`. Dropping it removes the future's waker,
/// so cancelled futures leak nothing.
struct Waiter<'a, T>(&'a WatchCell<T>, u64);

impl<T> Clone for WatchCell<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> WatchCell<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Mutex::new(Shared {
            value,
            wakers: BTreeMap::new(),
            last_waiter_id: 0,
        })))
    }

    /// Locks the value and ignores poisoning. The closures of `change` and `until` run under the lock, so they must
    /// neither panic nor use the cell.
    fn lock(&self) -> MutexGuard<'_, Shared<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the value, and wakes all waiting futures.
    pub(crate) fn change(&self, change: impl FnOnce(&mut T)) {
        let mut shared = self.lock();
        change(&mut shared.value);
        let wakers = core::mem::take(&mut shared.wakers);
        drop(shared);
        wakers.into_values().for_each(Waker::wake);
    }
}

impl<T: Copy> WatchCell<T> {
    pub(crate) fn value(&self) -> T {
        self.lock().value
    }

    /// Waits until `find` returns `Some` for the value, and returns that result.
    pub(crate) fn until<R>(&self, find: impl Fn(T) -> Option<R>) -> impl Future<Output = R> {
        let mut shared = self.lock();
        shared.last_waiter_id += 1;
        let waiter = Waiter(self, shared.last_waiter_id);
        drop(shared);
        poll_fn(move |context| {
            let Waiter(cell, waiter_id) = &waiter;
            let mut shared = cell.lock();
            if let Some(found) = find(shared.value) {
                return Poll::Ready(found);
            }
            shared.wakers.insert(*waiter_id, context.waker().clone());
            Poll::Pending
        })
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        let waker = self.0.lock().wakers.remove(&self.1);
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::answer::wait_within;
    use std::time::Duration;

    #[test]
    fn a_cancelled_wait_removes_its_waker_and_a_later_wait_is_woken() {
        let cell = WatchCell::new(1);
        let if_two = |value| (value == 2).then_some(());
        assert_eq!(wait_within(Duration::ZERO, cell.until(if_two)), None);
        assert!(cell.lock().wakers.is_empty());
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| wait_within(Duration::MAX, cell.until(if_two)));
            while cell.lock().wakers.is_empty() {
                std::thread::yield_now();
            }
            cell.change(|value| *value = 2);
            assert_eq!(waiting.join().unwrap(), Some(()));
        });
    }
}
