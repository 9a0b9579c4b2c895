//! Limits the number of requests that the workers of a command have in flight to one node or shard.
//!
//! A node delays a piece of a backup until its allowance for background I/O permits the piece. After two seconds it
//! sends the piece anyway, so that the request does not time out. If many workers had a piece waiting, the backup would
//! thus exceed a low allowance many times over. So the limit for a node follows the time that its answers take: it
//! begins at one request, grows while the answers are fast, and shrinks before pieces become overdue.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// An answer that takes less than this time raises the limit by one, so the limit doubles in each round trip.
const FAST_ANSWER_MAX: Duration = Duration::from_millis(500);

/// An answer that takes more than this time halves the limit.
const SLOW_ANSWER_MIN: Duration = Duration::from_secs(1);

struct Counts {
    in_flight: usize,
    limit: usize,
}

/// A semaphore whose number of permits can change.
pub(super) struct RequestLimit {
    counts: Mutex<Counts>,
    permit_freed: Condvar,
    /// The value above which `adapt` does not raise the limit.
    limit_max: usize,
}

/// The permission for one round trip. Dropping it lets the next request begin.
pub(super) struct Permit<'a>(&'a RequestLimit);

impl RequestLimit {
    pub(super) const fn new(limit: usize, limit_max: usize) -> Self {
        Self {
            counts: Mutex::new(Counts {
                in_flight: 0,
                limit,
            }),
            permit_freed: Condvar::new(),
            limit_max,
        }
    }

    /// Waits until another request may begin. The wait has no timeout, because the requests in flight have one.
    pub(super) fn acquire(&self) -> Permit<'_> {
        let is_full = |it: &mut Counts| it.in_flight >= it.limit;
        let counts = self.permit_freed.wait_while(self.counts(), is_full);
        counts.unwrap_or_else(PoisonError::into_inner).in_flight += 1;
        Permit(self)
    }

    /// Adjusts the limit after a request that took `answer_time`. A failure never raises the limit.
    pub(super) fn adapt<T, E>(&self, answer: &Result<T, E>, answer_time: Duration) {
        let mut counts = self.counts();
        if answer_time > SLOW_ANSWER_MIN {
            counts.limit = (counts.limit / 2).max(1);
        } else if answer.is_ok() && answer_time < FAST_ANSWER_MAX && counts.limit < self.limit_max {
            counts.limit += 1;
            self.permit_freed.notify_one();
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.counts().in_flight -= 1;
        self.0.permit_freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[test]
    fn fast_answers_raise_the_limit_and_slow_answers_lower_it() {
        let requests = RequestLimit::new(1, 4);
        let limits = [1, 1, 1, 1, 700, 2_000, 2_000, 2_000].map(|answer_ms| {
            requests.adapt::<(), ()>(&Ok(()), Duration::from_millis(answer_ms));
            requests.counts().limit
        });
        assert_eq!(limits, [2, 3, 4, 4, 4, 2, 1, 1]);
        requests.adapt::<(), ()>(&Err(()), Duration::ZERO);
        assert_eq!(
            requests.counts().limit,
            1,
            "a quick failure is no fast answer"
        );
    }

    #[test]
    fn requests_beyond_the_limit_wait_for_a_permit() {
        let requests = RequestLimit::new(2, 2);
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let _permit = requests.acquire();
                    thread::sleep(Duration::from_millis(2));
                    assert!(requests.counts().in_flight <= 2);
                });
            }
        });
        assert_eq!(requests.counts().in_flight, 0);
    }
}
