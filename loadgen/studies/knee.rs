//! Searches for the *knee*: the highest request rate that holds. A rate *holds* if the cluster keeps up with it and
//! meets the latency objectives.
//!
//! The search doubles the rate until a rate fails twice, or the maximum rate is reached. After such a double failure,
//! the search bisects the *gap* between the failed rate and the highest rate that held. If no rate has held, the search
//! ends instead.

/// The search ends when the gap is at most 1/20 (5 %) of the highest rate that held. More precision is pointless,
/// because runs vary by more than that.
const GAP_DIVISOR: u64 = 20;

/// The state of the search. All rates are in operations per second.
#[derive(Debug)]
pub(crate) struct KneeSearch {
    /// The rate to try first.
    first_rate: u64,
    /// The highest rate that may be tried.
    max_rate: u64,
    /// The highest rate that held.
    pub(crate) held: Option<u64>,
    /// The lowest rate that failed twice.
    pub(crate) failed: Option<u64>,
    /// The rate that failed most recently. A rate gets a second attempt before it counts as `failed`. Otherwise one
    /// disk stall would rule out all higher rates.
    failed_once: Option<u64>,
}

impl KneeSearch {
    pub(crate) const fn between(first_rate: u64, max_rate: u64) -> Self {
        Self {
            first_rate,
            max_rate,
            held: None,
            failed: None,
            failed_once: None,
        }
    }

    /// Returns the next rate to try, or `None` if the search is finished.
    pub(crate) fn next_rate(&self) -> Option<u64> {
        match (self.held, self.failed) {
            (None, None) => Some(self.first_rate),
            (None, Some(_)) => None,
            (Some(held), None) => (held < self.max_rate).then(|| self.max_rate.min(held * 2)),
            (Some(held), Some(failed)) => {
                (failed - held > (held / GAP_DIVISOR).max(1)).then(|| held.midpoint(failed))
            }
        }
    }

    pub(crate) const fn on_held(&mut self, rate: u64) {
        self.held = Some(rate);
    }

    /// Records a failed attempt at `rate`. Only the second failure at the same rate sets `failed`.
    pub(crate) fn on_failed(&mut self, rate: u64) {
        if self.failed_once.replace(rate) == Some(rate) {
            self.failed = Some(rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(first_rate: u64, max_rate: u64, holds: impl Fn(usize, u64) -> bool) -> KneeSearch {
        let mut knee = KneeSearch::between(first_rate, max_rate);
        for step in 0..40 {
            match knee.next_rate() {
                Some(rate) if holds(step, rate) => knee.on_held(rate),
                Some(rate) => knee.on_failed(rate),
                None => return knee,
            }
        }
        panic!("the search does not end: {knee:?}");
    }

    #[test]
    fn the_knee_is_found_within_5_percent_despite_one_spurious_failure() {
        for true_knee in [1, 2, 7, 1_000, 1_024, 312_345] {
            for failing_step in 0..40 {
                let knee = search(1, 1_000_000, |step, rate| {
                    rate <= true_knee && step != failing_step
                });
                let held = knee.held.expect("the first rate holds");
                assert!((held..=held + held / 20).contains(&true_knee), "{knee:?}");
            }
        }
    }

    #[test]
    fn the_search_stays_within_its_bounds() {
        let all = search(100, 750, |_, _| true);
        assert_eq!((all.held, all.failed), (Some(750), None));
        let none = search(100, 750, |_, _| false);
        assert_eq!((none.held, none.failed), (None, Some(100)));
    }
}
