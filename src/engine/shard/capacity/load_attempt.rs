//! Decides whether to try loading the state of a group into memory, when memory is short.
//!
//! A loaded state can take many times its encoded size, so only an attempt shows whether it fits. A failed attempt is
//! remembered. The next attempt needs clearly more free memory per byte of state, or must wait for a pause that doubles
//! with each attempt.

use crate::limits::{RELOAD_BACKOFF_NS_MAX, RELOAD_BACKOFF_NS_MIN};

/// One attempt to load a state, with the state's encoded size and the memory that was free at the time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadAttempt {
    state_bytes: u64,
    free_bytes: u64,
    at_ns: u64,
    /// If this attempt fails: the time to wait before a retry that has no more free memory.
    pause_ns: u64,
}

impl LoadAttempt {
    pub(crate) fn new(state_bytes: u64, free_bytes: u64, at_ns: u64) -> Self {
        Self {
            state_bytes,
            free_bytes,
            at_ns,
            pause_ns: RELOAD_BACKOFF_NS_MIN,
        }
    }

    /// Stores this attempt in `previous`. If `previous` held an earlier attempt, the stored attempt gets twice that
    /// attempt's pause, up to `RELOAD_BACKOFF_NS_MAX`.
    pub(crate) fn replace_previous(self, previous: &mut Option<Self>) {
        let pause_ns = previous.map_or(self.pause_ns, |it| {
            RELOAD_BACKOFF_NS_MAX.min(2 * it.pause_ns)
        });
        *previous = Some(Self { pause_ns, ..self });
    }

    /// Returns whether this attempt is worth making, given the failed attempt `previous`.
    ///
    /// The free memory must exceed the state's encoded size. After a failure, the free memory per byte of state must
    /// also have grown by more than an eighth, or the pause must be over.
    pub(crate) fn is_worth_trying(self, previous: Option<Self>) -> bool {
        let allows_retry = |previous: Self| {
            let cross_product = |free: u64, state: u64| u128::from(free) * u128::from(state.max(1));
            let free_threshold = previous.free_bytes.saturating_add(previous.free_bytes / 8);
            cross_product(self.free_bytes, previous.state_bytes)
                > cross_product(free_threshold, self.state_bytes)
                || self.at_ns - previous.at_ns > previous.pause_ns
        };
        // `u64::MAX` means that there is no memory limit, so no attempt has failed for lack of memory.
        self.free_bytes == u64::MAX
            || (self.free_bytes > self.state_bytes && previous.is_none_or(allows_retry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_retried_with_more_free_memory_or_after_a_pause() {
        let attempt = LoadAttempt::new;
        let mut failed = Some(attempt(100, 400, 0));
        assert!(
            attempt(100, 400, 0).is_worth_trying(None)
                && !attempt(100, 100, 0).is_worth_trying(None)
        );
        assert!(
            !attempt(100, 440, 1).is_worth_trying(failed)
                && !attempt(95, 400, 1).is_worth_trying(failed)
        );
        assert!(
            attempt(100, 460, 1).is_worth_trying(failed)
                && attempt(80, 400, 1).is_worth_trying(failed)
        );
        let mut now_ns = 0;
        for pause_s in [10, 20, 40, 80, 160, 320, 600, 600] {
            now_ns += pause_s * 1_000_000_000 + 1;
            assert!(
                !attempt(100, 400, now_ns - 1).is_worth_trying(failed)
                    && attempt(100, 400, now_ns).is_worth_trying(failed)
            );
            attempt(100, 400, now_ns).replace_previous(&mut failed);
        }
    }
}
