//! Collects the gauges (named numbers) that a state machine reports about its state, for the node's metrics.

use alloc::vec::Vec;
use margay_types::LogTime;

/// The maximum number of gauges in one set, and thus of one keyspace. Once a set is full, gauges with new names are
/// ignored.
///
/// Test: `gauges_beyond_the_maximum_are_ignored`.
pub const GAUGES_MAX: usize = 16;

/// Collects the gauges of a machine: see [`Machine::gauges`](crate::Machine::gauges). Each becomes a series of the
/// metric `margay_machine_gauge`, with its name as a label.
///
/// ```
/// use margay_machine::{Gauges, LogTime};
///
/// let mut gauges = Gauges::at(LogTime::new(5_000_000_000));
/// gauges.add("orders", 2.0);
/// gauges.add("orders", 3.0);
/// gauges.age("oldest_order_seconds", LogTime::new(1_000_000_000));
/// assert_eq!(gauges.iter().map(|it| it.value).collect::<Vec<_>>(), [5.0, 4.0]);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Gauges {
    now: LogTime,
    all: Vec<Gauge>,
}

/// One named number that a state machine reports.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Gauge {
    /// The name of the gauge. By convention, it ends with the unit.
    pub name: &'static str,
    /// The value of the gauge.
    pub value: f64,
    /// Whether values that are reported under this name are summed, within a Raft group and across groups. Otherwise
    /// their maximum is kept. The first report of a name decides which applies.
    pub is_sum: bool,
}

impl Gauges {
    /// Creates an empty set of gauges. `now` is the current log time (the group's replicated clock), which `age` uses.
    #[must_use]
    pub const fn at(now: LogTime) -> Self {
        Self {
            now,
            all: Vec::new(),
        }
    }

    /// Adds `value` to a gauge whose values are summed, such as a count or a size.
    pub fn add(&mut self, name: &'static str, value: f64) {
        self.put(Gauge {
            name,
            value,
            is_sum: true,
        });
    }

    /// Reports `value` for a gauge that keeps the maximum of its values.
    pub fn max(&mut self, name: &'static str, value: f64) {
        self.put(Gauge {
            name,
            value,
            is_sum: false,
        });
    }

    /// Reports the seconds from the log time `since` until now, for a gauge that keeps the maximum of its values. The
    /// age grows even while no log entries are written.
    pub fn age(&mut self, name: &'static str, since: LogTime) {
        self.max(
            name,
            self.now.number().saturating_sub(since.number()) as f64 / 1e9,
        );
    }

    /// Merges the gauges of another group into this set.
    pub fn merge(&mut self, other: &Self) {
        other.iter().for_each(|it| self.put(*it));
    }

    /// Returns the gauges, in the order in which they were first reported.
    pub fn iter(&self) -> impl Iterator<Item = &Gauge> {
        self.all.iter()
    }

    /// Combines `gauge` with the gauge of the same name. If the name is new, adds the gauge unless the set is full.
    fn put(&mut self, gauge: Gauge) {
        let has_capacity = self.all.len() < GAUGES_MAX;
        match self.all.iter_mut().find(|it| it.name == gauge.name) {
            Some(existing) if existing.is_sum => existing.value += gauge.value,
            Some(existing) => existing.value = existing.value.max(gauge.value),
            None if has_capacity => self.all.push(gauge),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauges_beyond_the_maximum_are_ignored() {
        let (mut gauges, names) = (Gauges::default(), "abcdefghijklmnopq");
        (0..names.len()).for_each(|at| gauges.max(&names[at..=at], 2.0));
        gauges.merge(&gauges.clone());
        assert!(gauges.iter().map(|it| it.value).eq([2.0; GAUGES_MAX]));
    }
}
