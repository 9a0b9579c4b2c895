//! The clock from which a leader takes *log time*, the replicated time that it writes into its entries.
//!
//! Sessions and timers expire by log time, which must not simply follow real time. Suppose that the leader's process is
//! suspended for a minute. Its clients cannot keep their sessions alive meanwhile, and the sessions would expire.
//!
//! A new leader therefore starts from the last log time in its log. Each *turn* (one iteration of the shard's event
//! loop) then adds the time since the previous turn, but at most [`TURN_NS_MAX`]. The sum of these capped steps is the
//! *observed time*. The shard keeps one sum for all its Raft groups, in [`ObservedTime`]. The clock of a group is an
//! offset from that sum.

use crate::limits::HEARTBEAT_NS;
use margay_types::LogTime;

/// The most time that one turn can add: two default heartbeat intervals.
const TURN_NS_MAX: u64 = 2 * HEARTBEAT_NS;

/// The time since the shard started, in nanoseconds. Each gap between two turns counts as at most `TURN_NS_MAX`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObservedTime {
    elapsed_ns: u64,
    /// The reading of the shard's clock in the previous turn.
    last_turn_ns: u64,
}

impl ObservedTime {
    /// Starts counting at zero. `now_ns` is the current time of the shard's clock.
    pub(crate) fn new(now_ns: u64) -> Self {
        Self {
            elapsed_ns: 0,
            last_turn_ns: now_ns,
        }
    }

    /// Adds the time since the previous turn. Called in each turn, with the time of the shard's clock.
    pub(crate) fn observe(&mut self, now_ns: u64) {
        assert!(
            now_ns >= self.last_turn_ns,
            "the clock went back from {} to {now_ns}",
            self.last_turn_ns
        );
        self.elapsed_ns += (now_ns - self.last_turn_ns).min(TURN_NS_MAX);
        self.last_turn_ns = now_ns;
    }

    /// Returns the observed time since the start of the shard.
    pub(crate) fn ns(self) -> u64 {
        self.elapsed_ns
    }
}

/// The clock that gives the entries of one group their log time, while this replica leads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogClock {
    /// The log time at which this clock started: the highest log time in the log at that moment.
    inherited: LogTime,
    /// The observed time at which this clock started. When the clock resumes after a stop, this value moves forward by
    /// the length of the stop.
    since_ns: u64,
    /// The observed time at which the clock was stopped, or `u64::MAX` while it runs.
    stopped_at_ns: u64,
}

impl LogClock {
    /// Creates a clock that shows the log time `inherited` at the time `observed`, and runs from there.
    pub(crate) fn new(inherited: LogTime, observed: ObservedTime) -> Self {
        Self {
            inherited,
            since_ns: observed.elapsed_ns,
            stopped_at_ns: u64::MAX,
        }
    }

    /// Stops the clock if `is_stopped` is true. Otherwise lets it run on from the log time that it shows.
    pub(crate) fn set_stopped(&mut self, is_stopped: bool, observed: ObservedTime) {
        self.since_ns += observed.elapsed_ns.saturating_sub(self.stopped_at_ns);
        self.stopped_at_ns = if is_stopped {
            observed.elapsed_ns
        } else {
            u64::MAX
        };
    }

    /// Returns the log time for entries that are appended in this turn.
    pub(crate) fn now(self, observed: ObservedTime) -> LogTime {
        assert!(
            observed.elapsed_ns >= self.since_ns,
            "a leader began before it was observed"
        );
        self.inherited
            .plus_ns(observed.elapsed_ns.min(self.stopped_at_ns) - self.since_ns)
    }

    /// Returns the log time at which this clock started. The leader starts a new clock when it is elected, and again
    /// after its state machine was rebuilt or reloaded.
    pub(crate) fn inherited(self) -> LogTime {
        self.inherited
    }

    /// Returns the observed time at which the clock shows `log_time`, assuming that it is running. A `log_time` before
    /// `inherited` is treated as `inherited`.
    pub(crate) fn observed_at(self, log_time: LogTime) -> u64 {
        let ahead_ns = log_time.since_ns(self.inherited);
        self.since_ns.saturating_add(ahead_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_adds_the_elapsed_time() {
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
    fn observed_at_converts_log_time_to_observed_time() {
        let mut observed = ObservedTime::new(7);
        observed.observe(107);
        let clock = LogClock::new(LogTime::new(1_000), observed);
        assert_eq!(clock.observed_at(LogTime::new(1_050)), 150);
        assert_eq!(clock.observed_at(LogTime::new(900)), 100);
    }
}
