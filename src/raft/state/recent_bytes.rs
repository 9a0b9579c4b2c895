//! Measures how many bytes a member has acknowledged lately, which sets the size of its flow control window.
//!
//! A large window keeps a fast network and a fast disk busy at the same time. But heartbeats queue behind the appends
//! on the same connection. With 4 MiB in flight on a link of 50 Mbit/s, a heartbeat would arrive after more than
//! 600 ms, and the leader would lose its quorum. So beyond its base size, the window holds only what the member has
//! shown that it can take within one *period*, a fraction of the election timeout.

/// The bytes that a member has acknowledged in the current period and in the one before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentBytes {
    current: u64,
    previous: u64,
    /// The age of the current period.
    ticks: u32,
}

impl RecentBytes {
    pub(crate) const fn add(&mut self, bytes: u64) {
        self.current += bytes;
    }

    /// Returns the bytes of the current period or of the previous one, whichever are more.
    pub(crate) fn in_one_period(self) -> u64 {
        self.current.max(self.previous)
    }

    /// Advances the time by `passed` ticks.
    pub(crate) fn count_ticks(&mut self, passed: u32, period_ticks: u32) {
        self.ticks = self.ticks.saturating_add(passed);
        if self.ticks >= period_ticks {
            let ended = core::mem::take(&mut self.current);
            self.previous = if self.ticks / period_ticks == 1 {
                ended
            } else {
                0
            };
            self.ticks %= period_ticks;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_count_for_their_period_and_the_next_however_the_ticks_are_grouped() {
        for (steps, expected) in [(&[5, 6][..], 70), (&[11], 70), (&[6, 6], 0), (&[12], 0)] {
            let mut recent = RecentBytes::default();
            recent.add(70);
            steps.iter().for_each(|it| recent.count_ticks(*it, 6));
            assert_eq!(recent.in_one_period(), expected, "{steps:?}");
        }
    }
}
