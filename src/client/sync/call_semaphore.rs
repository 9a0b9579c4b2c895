//! A fair semaphore that limits the concurrent calls of the blocking client.
//!
//! The client's I/O thread refuses a command when too many commands or bytes of its session are waiting to be sent.
//! Most calls therefore first acquire permits according to their size. If too few are free, calls wait in order of
//! arrival instead of failing.

use crate::calls::answer::{AnswerSender, answer_channel};
use crate::calls::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use crate::calls::send_deadline_ns;
use crate::clock::now_ns;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The number of bytes that one permit covers. A call takes enough permits to cover its size, and at least one. So one
/// semaphore limits both the bytes and the number of waiting commands.
const PERMIT_BYTES: usize = WAITING_BYTES_MAX / WAITING_COMMANDS_MAX;

/// A fixed number of permits, and the queue of calls that wait for them.
#[derive(Debug)]
pub(super) struct CallSemaphore {
    /// The total number of permits.
    total: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// The waiting calls, in order of arrival.
    waiting: VecDeque<Waiter>,
}

/// A call that waits for permits. The thread that frees permits assigns them directly to the next waiters, so a thread
/// is woken only when it can proceed.
#[derive(Debug)]
struct Waiter {
    permits: usize,
    grant_sender: AnswerSender<()>,
}

/// The permits of one call. Dropping this frees them.
#[derive(Debug)]
pub(super) struct CallPermit<'a> {
    semaphore: &'a CallSemaphore,
    permits: usize,
}

impl Default for CallSemaphore {
    /// Creates a semaphore with one permit for each command that may wait in a session.
    fn default() -> Self {
        Self::with_permits(WAITING_COMMANDS_MAX)
    }
}

impl CallSemaphore {
    /// Creates a semaphore with `total` free permits.
    pub(super) const fn with_permits(total: usize) -> Self {
        Self {
            total,
            state: Mutex::new(State {
                free: total,
                waiting: VecDeque::new(),
            }),
        }
    }

    /// Blocks until the permits for a call of `bytes` bytes are free, and takes them. `deadline_ns` is the deadline of
    /// the call. Returns `None` if the wait has used up nine tenths of the time to that deadline. The last tenth is
    /// reserved for the server's answer.
    pub(super) fn acquire(&self, bytes: usize, deadline_ns: u64) -> Option<CallPermit<'_>> {
        let permits = bytes.div_ceil(PERMIT_BYTES).clamp(1, self.total);
        let now_ns = now_ns();
        let left_ns = send_deadline_ns(now_ns, deadline_ns).saturating_sub(now_ns);
        let (grant_sender, mut receiver) = answer_channel();
        let mut state = self.lock();
        state.waiting.push_back(Waiter {
            permits,
            grant_sender,
        });
        state.grant_permits();
        drop(state);
        if receiver
            .wait_for(Duration::from_nanos(left_ns))
            .is_pending()
        {
            let mut state = self.lock();
            // Permits are granted only under this lock, so none can be granted between this check and the removal.
            if receiver.wait_for(Duration::ZERO).is_pending() {
                let own_ticket = receiver.ticket();
                state
                    .waiting
                    .retain(|call| !call.grant_sender.has_ticket(&own_ticket));
                // A smaller call behind this one may fit now.
                state.grant_permits();
                return None;
            }
        }
        Some(CallPermit {
            semaphore: self,
            permits,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Grants free permits to the waiters at the front of the queue.
    fn grant_permits(&mut self) {
        let free = &mut self.free;
        while let Some(next) = self.waiting.pop_front_if(|next| next.permits <= *free) {
            *free -= next.permits;
            next.grant_sender.send(());
        }
    }
}

impl Drop for CallPermit<'_> {
    fn drop(&mut self) {
        let mut state = self.semaphore.lock();
        state.free += self.permits;
        state.grant_permits();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::TIMEOUT;
    use std::thread;

    fn test_deadline_ns() -> u64 {
        now_ns() + u64::try_from(TIMEOUT.as_nanos()).unwrap()
    }

    #[test]
    fn a_call_waits_until_another_one_has_ended() {
        let semaphore = CallSemaphore::with_permits(1);
        let first = semaphore
            .acquire(0, test_deadline_ns())
            .expect("a free place");
        assert!(semaphore.acquire(0, 0).is_none(), "no time to wait");
        thread::scope(|scope| {
            let second = scope.spawn(|| semaphore.acquire(0, test_deadline_ns()).is_some());
            drop(first);
            assert!(second.join().expect("no panic"));
        });
        assert!(semaphore.acquire(0, 0).is_some());
    }

    /// The test tries longer deadlines if a short one fails, because a busy machine may wake the thread late.
    #[test]
    fn a_call_stops_waiting_before_its_deadline() {
        let semaphore = CallSemaphore::with_permits(1);
        let _held = semaphore
            .acquire(0, test_deadline_ns())
            .expect("a free place");
        let leaves_time = |left_ms: u64| {
            let deadline_ns = now_ns() + left_ms * 1_000_000;
            semaphore.acquire(0, deadline_ns).is_none() && now_ns() < deadline_ns
        };
        assert!([50, 500, 5_000].into_iter().any(leaves_time));
    }

    /// Without this order, small calls could overtake a large call forever.
    #[test]
    fn later_calls_do_not_overtake_a_large_call() {
        let semaphore = CallSemaphore::with_permits(2);
        let held = semaphore
            .acquire(0, test_deadline_ns())
            .expect("a free place");
        thread::scope(|scope| {
            let large = scope.spawn(|| {
                semaphore
                    .acquire(2 * PERMIT_BYTES, test_deadline_ns())
                    .is_some()
            });
            while semaphore.lock().waiting.is_empty() {
                thread::yield_now();
            }
            assert!(
                semaphore.acquire(0, 0).is_none(),
                "there is a place, and a queue"
            );
            drop(held);
            assert!(large.join().expect("no panic"));
        });
    }
}
