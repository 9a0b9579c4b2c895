//! Helpers that repeat an operation, with pauses, until a deadline.

use margay_client::operator::Deadline;
use std::time::Duration;

/// Returns an iterator that yields once for each attempt. It yields the first item immediately, and sleeps for `pause`
/// before each later item. It ends when the deadline leaves no time for another pause and attempt.
pub(crate) fn attempts(deadline: Deadline, pause: Duration) -> impl Iterator<Item = ()> {
    let later = std::iter::from_fn(move || deadline.pause(pause).then_some(()));
    std::iter::once(()).chain(later)
}

/// Calls `attempt` until it gives a result that is not transient, or until the deadline. Sleeps for `pause` between the
/// calls. Returns the last result.
pub(crate) fn retry<T>(
    deadline: Deadline,
    pause: Duration,
    mut attempt: impl FnMut() -> T,
    is_transient: impl Fn(&T) -> bool,
) -> T {
    loop {
        let result = attempt();
        if !is_transient(&result) || !deadline.pause(pause) {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn always_tries_once_and_stops_at_a_final_result() {
        let (zero, hour) = (Duration::ZERO, Duration::from_secs(3_600));
        assert_eq!(attempts(Deadline::after(zero), zero).count(), 1);
        assert_eq!(attempts(Deadline::after(hour), zero).take(3).count(), 3);
        for (time, last) in [(zero, Some(1)), (hour, Some(3))] {
            let mut results = 1..;
            let (next, is_transient) = (|| results.next(), |it: &Option<u8>| *it < Some(3));
            assert_eq!(retry(Deadline::after(time), zero, next, is_transient), last);
        }
    }
}
