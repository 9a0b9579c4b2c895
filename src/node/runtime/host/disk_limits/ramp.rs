//! Decides how many concurrent writers a disk benchmark tries next, and whether it has found the disk's limit.
//!
//! A fixed number of writers measures only that number divided by the latency. For example, 8 writers never exceed
//! 8,000 writes a second on a volume with a latency of 1 ms, whatever the volume allows. A node that took this rate as
//! its limit would throttle itself. So the writers are doubled until the rate stops growing.

/// The number of writers in the first step.
pub(super) const WRITERS_MIN: usize = 8;
/// The number of writers in the last step.
pub(super) const WRITERS_MAX: usize = 256;
/// The gain over the best earlier step, in percent, that counts as growth.
const GROWTH_PERCENT_MIN: u64 = 10;
/// The number of consecutive steps without growth that show a limit. A single such step may be noise.
const FLAT_STEPS_MIN: usize = 2;
/// The utilisation of the cores, in percent, from which the cores may have limited a step instead of the disk.
const CPU_BOUND_PERCENT_MIN: u64 = 80;

/// The result of running one number of writers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) writes_per_second: u64,
    /// The writers' CPU time, in percent of the time of all cores that they may use.
    pub(super) cpu_percent: u64,
}

/// The progress of a search for the highest rate of one size of writes.
#[derive(Debug, Default)]
pub(super) struct Ramp {
    step_count: usize,
    best_rate: u64,
    /// The number of the latest steps that showed no growth although CPU time was left.
    flat_steps: usize,
}

impl Ramp {
    /// Returns the number of writers for the next step, or `None` if the search has ended.
    pub(super) fn next_writers(&self) -> Option<usize> {
        Some(WRITERS_MIN << self.step_count).filter(|it| *it <= WRITERS_MAX && !self.is_limit())
    }

    /// Records the result of the step that `next_writers` has asked for.
    pub(super) fn record(&mut self, step: Step) {
        assert!(self.next_writers().is_some(), "the search has not ended");
        let has_grown = self.step_count == 0
            || step.writes_per_second * 100 > self.best_rate * (100 + GROWTH_PERCENT_MIN);
        let is_flat = !has_grown && step.cpu_percent < CPU_BOUND_PERCENT_MIN;
        self.flat_steps = if is_flat { self.flat_steps + 1 } else { 0 };
        self.best_rate = self.best_rate.max(step.writes_per_second);
        self.step_count += 1;
    }

    /// Returns the highest rate of all steps, in writes per second.
    pub(super) const fn best_rate(&self) -> u64 {
        self.best_rate
    }

    /// Returns whether `best_rate` is the limit of the disk, and not merely the highest rate that was reached.
    pub(super) const fn is_limit(&self) -> bool {
        self.flat_steps >= FLAT_STEPS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a search on a disk whose rate is `rate_of(writers)`. Returns the best rate, whether that rate is a limit,
    /// and the number of steps.
    fn search(cpu_percent: u64, rate_of: fn(u64) -> u64) -> (u64, bool, usize) {
        let mut ramp = Ramp::default();
        while let Some(writers) = ramp.next_writers() {
            ramp.record(Step {
                writes_per_second: rate_of(writers as u64),
                cpu_percent,
            });
        }
        (ramp.best_rate(), ramp.is_limit(), ramp.step_count)
    }

    #[test]
    fn a_slow_volume_without_a_limit_gets_none() {
        assert_eq!(search(5, |writers| writers * 50), (12_800, false, 6));
    }

    #[test]
    fn a_limit_is_found_beyond_the_rate_of_the_first_writers() {
        assert_eq!(
            search(5, |writers| (writers * 50).min(3_000)),
            (3_000, true, 6)
        );
        assert_eq!(search(5, |writers| 3_000 + writers), (3_032, true, 3));
    }

    #[test]
    fn one_disturbed_step_is_no_limit() {
        let disturbed = |writers| if writers == 16 { 300 } else { writers * 50 };
        assert_eq!(search(5, disturbed), (12_800, false, 6));
    }

    #[test]
    fn a_rate_that_the_cores_limit_is_no_limit_of_the_disk() {
        assert_eq!(search(95, |_| 200_000), (200_000, false, 6));
    }
}
