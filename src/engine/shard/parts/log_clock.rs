//! The log time of a group while this replica leads. It grows with the observed turns, and never by a pause.
//!
//! A leader continues from the last log time in the log that it inherited. Each turn of the shard adds the time since
//! the previous turn, but at most [`TURN_NS_MAX`]. If a process was stopped for a minute, log time has not advanced by
//! a minute, so no session expires because its *leader* slept (semantics, 9).
//!
//! All groups of a shard see the same turns. So the shard measures them once ([`ObservedTime`]), and the clock of a
//! group is only an offset into that time.

use crate::limits::HEARTBEAT_NS;
use margay_types::LogTime;

/// The most that one turn may add: two heartbeat intervals.
const TURN_NS_MAX: u64 = 2 * HEARTBEAT_NS;

/// The time that a shard has observed, turn by turn, in nanoseconds since its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObservedTime {
    passed_ns: u64,
    seen_ns: u64,
}

impl ObservedTime {
    /// Nothing is observed yet. `now_ns` is the time of the shard's clock.
    pub(crate) fn new(now_ns: u64) -> Self {
        Self {
            passed_ns: 0,
            seen_ns: now_ns,
        }
    }

    /// A turn happens at `now_ns`.
    pub(crate) fn observe(&mut self, now_ns: u64) {
        assert!(
            now_ns >= self.seen_ns,
            "the clock went back from {} to {now_ns}",
            self.seen_ns
        );
        self.passed_ns += (now_ns - self.seen_ns).min(TURN_NS_MAX);
        self.seen_ns = now_ns;
    }

    /// The observed time since the start of the shard.
    pub(crate) fn ns(self) -> u64 {
        self.passed_ns
    }
}

/// The clock that stamps the entries of one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogClock {
    inherited: LogTime,
    since_ns: u64,
    /// The observed time at which it was stopped; `u64::MAX` while it runs.
    stopped_ns: u64,
}

impl LogClock {
    /// A clock that continues from `inherited` at the time `observed`.
    pub(crate) fn new(inherited: LogTime, observed: ObservedTime) -> Self {
        Self {
            inherited,
            since_ns: observed.passed_ns,
            stopped_ns: u64::MAX,
        }
    }

    /// Stops the clock, or lets it go on from where it was stopped.
    pub(crate) fn set_stopped(&mut self, is_stopped: bool, observed: ObservedTime) {
        self.since_ns += observed.passed_ns.saturating_sub(self.stopped_ns);
        self.stopped_ns = if is_stopped {
            observed.passed_ns
        } else {
            u64::MAX
        };
    }

    /// The log time for entries of this turn.
    pub(crate) fn now(self, observed: ObservedTime) -> LogTime {
        assert!(
            observed.passed_ns >= self.since_ns,
            "a leader began before it was observed"
        );
        self.inherited
            .plus_ns(observed.passed_ns.min(self.stopped_ns) - self.since_ns)
    }

    /// The log time at which this leader was elected.
    pub(crate) fn inherited(self) -> LogTime {
        self.inherited
    }

    /// The observed time at which this log time is reached. Never earlier than the start of this clock.
    pub(crate) fn observed_at(self, log_time: LogTime) -> u64 {
        let ahead_ns = log_time.since_ns(self.inherited);
        self.since_ns.saturating_add(ahead_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_adds_what_passed() {
        let mut observed = ObservedTime::new(1_000);
        let clock = LogClock::new(LogTime::new(500), observed);
        observed.observe(1_040);
        assert_eq!(clock.now(observed), LogTime::new(540));
        observed.observe(1_040);
        assert_eq!(clock.now(observed), LogTime::new(540));
    }

    #[test]
    fn a_pause_of_the_process_is_not_log_time() {
        let mut observed = ObservedTime::new(0);
        let clock = LogClock::new(LogTime::ZERO, observed);
        observed.observe(60_000_000_000);
        assert_eq!(clock.now(observed), LogTime::new(TURN_NS_MAX));
    }

    #[test]
    fn a_log_time_is_reached_when_so_much_was_observed() {
        let mut observed = ObservedTime::new(7);
        observed.observe(107);
        let clock = LogClock::new(LogTime::new(1_000), observed);
        assert_eq!(clock.observed_at(LogTime::new(1_050)), 150);
        assert_eq!(clock.observed_at(LogTime::new(900)), 100);
    }
}
