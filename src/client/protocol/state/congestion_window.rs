//! Limits the commands of a session on the wire, depending on earlier refusals.
//!
//! ```text
//!   places    window ─┐            ┌─ grows a little with each round of answers
//!                     └── half ────┘
//!                       refused: the leader is overloaded
//! ```
//!
//! After an overloaded leader has refused a command, it accepts nothing that was sent after it. All of that must be
//! resent, and may be refused again. So after a refusal a session sends half as much, but at least one command, and
//! more again as answers arrive. Together the sessions find the load that the leader can handle, and few refusals
//! remain.

/// With each round of answers the places grow by one, and by one more for every `GROWTH_DIVISOR` places.
/// Test: `a_refusal_halves_what_is_sent_down_to_one`.
const GROWTH_DIVISOR: u32 = 16;

/// The places on the wire of one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CongestionWindow {
    size: u32,
    /// Answers since the places last grew.
    answered: u32,
}

impl CongestionWindow {
    /// Starts without a limit, because nothing was refused yet.
    pub(crate) const fn new() -> Self {
        Self {
            size: u32::MAX,
            answered: 0,
        }
    }

    /// Whether another command may be sent while `on_wire` are on the wire.
    pub(crate) fn has_capacity(self, on_wire: u64) -> bool {
        on_wire < u64::from(self.size)
    }

    /// The leader was overloaded. `on_wire` commands were sent before the one that it refused.
    pub(crate) fn on_refused(&mut self, on_wire: u64) {
        let on_wire = u32::try_from(on_wire).unwrap_or(u32::MAX);
        self.size = (self.size.min(on_wire) / 2).max(1);
        self.answered = 0;
    }

    /// A command was answered. `window` is the limit of the group, which always applies.
    pub(crate) fn on_answered(&mut self, window: u32) {
        if self.size == u32::MAX {
            return;
        }
        self.answered += 1;
        if self.answered < self.size {
            return;
        }
        self.answered = 0;
        self.size += 1 + self.size / GROWTH_DIVISOR;
        if self.size >= window {
            *self = Self::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_halves_what_is_sent_down_to_one() {
        let mut allowance = CongestionWindow::new();
        assert!(allowance.has_capacity(1 << 20));
        allowance.on_refused(64);
        assert!(allowance.has_capacity(31) && !allowance.has_capacity(32));
        for _ in 0..10 {
            allowance.on_refused(64);
        }
        assert!(allowance.has_capacity(0) && !allowance.has_capacity(1));
    }

    #[test]
    fn answers_give_places_back_until_the_window_is_the_only_bound() {
        let mut allowance = CongestionWindow::new();
        allowance.on_refused(0);
        let mut answers = 0;
        while allowance != CongestionWindow::new() {
            allowance.on_answered(64);
            answers += 1;
        }
        // The places grow by one per round from 1 to 16, and then by up to four.
        assert!((300..1_500).contains(&answers), "{answers}");
    }
}
