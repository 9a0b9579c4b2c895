//! The numbers that a machine reports about its state.

use alloc::vec::Vec;
use margay_types::LogTime;

/// The gauges of one keyspace. Further names are left out. Test: `a_machine_has_only_so_many_gauges`.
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

/// One number of a machine.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Gauge {
    /// Its name, with its unit at the end.
    pub name: &'static str,
    /// Its value.
    pub value: f64,
    /// Whether the values of several groups are added. Otherwise the greatest counts.
    pub is_sum: bool,
}

impl Gauges {
    /// No gauges yet. Ages count up to `now`.
    #[must_use]
    pub const fn at(now: LogTime) -> Self {
        Self {
            now,
            all: Vec::new(),
        }
    }

    /// Adds to a count or a size.
    pub fn add(&mut self, name: &'static str, value: f64) {
        self.put(Gauge {
            name,
            value,
            is_sum: true,
        });
    }

    /// Reports a value of which the greatest counts.
    pub fn max(&mut self, name: &'static str, value: f64) {
        self.put(Gauge {
            name,
            value,
            is_sum: false,
        });
    }

    /// Reports the seconds since a log time, of which the greatest count. They also grow while nothing is written.
    pub fn age(&mut self, name: &'static str, since: LogTime) {
        self.max(
            name,
            self.now.number().saturating_sub(since.number()) as f64 / 1e9,
        );
    }

    /// Takes in those of another group.
    pub fn merge(&mut self, other: &Self) {
        other.iter().for_each(|it| self.put(*it));
    }

    /// The gauges, in the order in which they were first reported.
    pub fn iter(&self) -> impl Iterator<Item = &Gauge> {
        self.all.iter()
    }

    fn put(&mut self, gauge: Gauge) {
        let has_capacity = self.all.len() < GAUGES_MAX;
        match self.all.iter_mut().find(|it| it.name == gauge.name) {
            Some(known) if known.is_sum => known.value += gauge.value,
            Some(known) => known.value = known.value.max(gauge.value),
            None if has_capacity => self.all.push(gauge),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_has_only_so_many_gauges() {
        let (mut gauges, names) = (Gauges::default(), "abcdefghijklmnopq");
        (0..names.len()).for_each(|at| gauges.max(&names[at..=at], 2.0));
        gauges.merge(&gauges.clone());
        assert!(gauges.iter().map(|it| it.value).eq([2.0; GAUGES_MAX]));
    }
}
