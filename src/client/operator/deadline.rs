//! Defines `Deadline`, which bounds the total time of an admin request across its connection attempts and retries.

use crate::clock::{nanoseconds, now_ns};
use std::thread;
use std::time::Duration;

/// The shortest time that is worth giving to an attempt. With less time, the attempt would probably time out, and the
/// caller would see that timeout instead of the error of the earlier attempts.
pub(super) const ATTEMPT_MIN: Duration = Duration::from_millis(20);

/// The point in time at which a caller stops waiting for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    start_ns: u64,
    end_ns: u64,
}

impl Deadline {
    /// Creates a deadline that is `timeout` from now.
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        let start_ns = now_ns();
        let timeout_ns = nanoseconds(timeout);
        Self {
            start_ns,
            end_ns: start_ns.saturating_add(timeout_ns),
        }
    }

    /// Returns the deadline for the next attempt, given the number of attempts that remain. Each attempt gets an equal
    /// share of the remaining time, so that one silent node does not use up the time of the other nodes.
    #[must_use]
    pub fn share(&self, attempts: usize) -> Self {
        let attempts = u32::try_from(attempts).unwrap_or(u32::MAX).max(1);
        Self::after(self.left().unwrap_or_default() / attempts)
    }

    /// Returns the earlier of this deadline and a deadline that is `time` from now.
    #[must_use]
    pub fn at_most(&self, time: Duration) -> Self {
        Self::after(self.left().unwrap_or_default().min(time))
    }

    /// Returns the time since this deadline was created.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(now_ns().saturating_sub(self.start_ns))
    }

    /// Returns the remaining time, or `None` if the deadline has passed.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        let left_ns = self.end_ns.saturating_sub(now_ns());
        (left_ns > 0).then(|| Duration::from_nanos(left_ns))
    }

    /// Sleeps for `pause` before a retry, and returns whether enough time is left for that retry. Enough time means
    /// more than 20 ms, or more than `pause` if `pause` is shorter.
    ///
    /// Returns `false` without sleeping if the deadline would pass during the pause.
    #[must_use]
    pub fn pause(&self, pause: Duration) -> bool {
        let has_time = self.left().is_some_and(|left| left > pause);
        if has_time {
            thread::sleep(pause);
        }
        has_time && self.left() > Some(pause.min(ATTEMPT_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_deadline_has_no_time_left_and_allows_no_pause() {
        let deadline = Deadline::after(Duration::ZERO);
        assert_eq!(deadline.left(), None);
        assert!(!deadline.pause(Duration::ZERO));
        assert_eq!(deadline.share(3).left(), None);
    }

    #[test]
    fn pause_returns_false_if_too_little_time_remains() {
        let pause = Duration::from_millis(30);
        assert!(!Deadline::after(pause + ATTEMPT_MIN / 2).pause(pause));
        assert!(Deadline::after(Duration::from_secs(3_600)).pause(pause));
    }

    #[test]
    fn share_divides_the_remaining_time_among_attempts() {
        let deadline = Deadline::after(Duration::from_secs(90));
        let share = deadline.share(3).left().expect("it has just begun");
        assert!(share <= Duration::from_secs(30), "{share:?}");
        assert!(deadline.share(0).left().is_some());
    }
}
