//! Whether a state is worth reading into memory. Only reading it tells what it needs.

use crate::limits::{RELOAD_BACKOFF_NS_MAX, RELOAD_BACKOFF_NS_MIN};

/// A state that was read in, with the room that there was for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadAttempt {
    state_bytes: u64,
    free_bytes: u64,
    at_ns: u64,
    /// How long its failure is believed.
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

    /// Takes the place of the attempt before.
    pub(crate) fn replace_previous(self, before: &mut Option<Self>) {
        let pause_ns = before.map_or(self.pause_ns, |it| {
            RELOAD_BACKOFF_NS_MAX.min(2 * it.pause_ns)
        });
        *before = Some(Self { pause_ns, ..self });
    }

    /// Is it worth making, after the one before has failed? It needs an eighth more room for each byte.
    pub(crate) fn is_worth_trying(self, before: Option<Self>) -> bool {
        let is_better = |before: Self| {
            let weigh = |free: u64, state: u64| u128::from(free) * u128::from(state.max(1));
            let free_before = before.free_bytes.saturating_add(before.free_bytes / 8);
            weigh(self.free_bytes, before.state_bytes) > weigh(free_before, self.state_bytes)
                || self.at_ns - before.at_ns > before.pause_ns
        };
        // Without a limit, no attempt has failed for lack of memory.
        self.free_bytes == u64::MAX
            || (self.free_bytes > self.state_bytes && before.is_none_or(is_better))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_tried_again_with_more_room_for_each_byte_or_much_later() {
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
