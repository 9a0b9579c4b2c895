//! Stores the timers of a state machine in the order in which they fire: by deadline, and then by order of creation.
//! Deadlines are in *log time*, the replicated clock of the Raft group.
//!
//! `Timers` can be cloned in constant time, so a checkpoint can take a snapshot of it cheaply.

use crate::shared;
use margay_types::LogTime;
use margay_types::mutant::{self, Mutant};

/// The key of a timer, chosen by the state machine. By convention, the first number is a kind of timer, and the second
/// identifies a timer of that kind.
pub type TimerKey = (u64, u64);

/// The sort key of a timer: its deadline and its creation number.
type SortKey = (LogTime, u64);

/// A pending timer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timer {
    pub(crate) key: TimerKey,
    pub(crate) deadline: LogTime,
    /// The period of a repeating timer, or 0 if the timer fires once.
    pub(crate) period_ns: u64,
    /// The creation number, which orders timers that have the same deadline.
    pub(crate) creation: u64,
}

impl Timer {
    /// Returns all fields, in the order in which a checkpoint stores them.
    pub(crate) fn as_array(&self) -> [u64; 5] {
        [
            self.key.0,
            self.key.1,
            self.deadline.number(),
            self.period_ns,
            self.creation,
        ]
    }

    /// Creates a timer from the array that `as_array` returns.
    pub(crate) fn from_array([kind, number, deadline, period_ns, creation]: [u64; 5]) -> Self {
        Self {
            key: (kind, number),
            deadline: LogTime::new(deadline),
            period_ns,
            creation,
        }
    }
}

/// All timers of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    by_deadline: shared::Map<SortKey, Timer>,
    sort_keys: shared::Map<TimerKey, SortKey>,
    /// The number of timers that were ever set, which is the creation number of the newest timer.
    pub(crate) created_count: u64,
}

impl Timers {
    pub(crate) fn len(&self) -> usize {
        self.by_deadline.len()
    }

    /// Returns all timers, in the order in which they fire.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Timer> {
        self.by_deadline.iter().map(|(_, timer)| timer)
    }

    pub(crate) fn contains(&self, key: TimerKey) -> bool {
        self.sort_keys.contains_key(&key)
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_deadline(&self) -> Option<LogTime> {
        self.by_deadline.first().map(|(_, timer)| timer.deadline)
    }

    /// Sets a timer, replacing any timer with the same key.
    pub(crate) fn set(&mut self, key: TimerKey, deadline: LogTime, period_ns: u64) {
        self.cancel(key);
        self.created_count += 1;
        self.put(Timer {
            key,
            deadline,
            period_ns,
            creation: self.created_count,
        });
    }

    /// Inserts a timer that already has a creation number. No other timer may have the same key or the same `SortKey`.
    pub(crate) fn put(&mut self, timer: Timer) {
        let sort_key = (timer.deadline, timer.creation);
        self.sort_keys.insert(timer.key, sort_key);
        self.by_deadline.insert(sort_key, timer);
        assert_eq!(
            self.sort_keys.len(),
            self.by_deadline.len(),
            "{timer:?} is there twice"
        );
    }

    /// Cancels a timer. Returns whether it was set.
    pub(crate) fn cancel(&mut self, key: TimerKey) -> bool {
        let sort_key = self.sort_keys.take(&key);
        sort_key.is_some_and(|sort_key| self.by_deadline.remove(&sort_key))
    }

    /// Removes and returns the next timer that is due. Also returns how many of its deadlines have passed, which is 1
    /// unless a repeating timer has missed periods.
    ///
    /// A repeating timer is set again without drift: its deadline advances by whole periods until it lies after `now`.
    pub(crate) fn take_due(&mut self, now: LogTime) -> Option<(Timer, u64)> {
        // A mutant is a deliberate bug that tests switch on. In production, `mutant::is` returns false.
        let now = match mutant::is(Mutant::TimerFiresEarly) {
            true => now.plus_ns(20_000_000),
            false => now,
        };
        let (&sort_key, &timer) = self
            .by_deadline
            .first()
            .filter(|(_, it)| it.deadline <= now)?;
        self.by_deadline.remove(&sort_key);
        let Some(missed) = now.since_ns(timer.deadline).checked_div(timer.period_ns) else {
            self.sort_keys.remove(&timer.key);
            return Some((timer, 1));
        };
        let periods = missed + 1;
        let deadline = timer
            .deadline
            .plus_ns(periods.saturating_mul(timer.period_ns));
        let deadline = match mutant::is(Mutant::RepeatDrifts) {
            true => now.plus_ns(timer.period_ns),
            false => deadline,
        };
        self.put(Timer { deadline, ..timer });
        Some((timer, periods))
    }
}
