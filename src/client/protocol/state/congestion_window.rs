//! Limits how many commands a session has on the wire, depending on earlier refusals.
//!
//! Once an overloaded leader has refused a command, it accepts none of the session's later commands that are on the
//! wire. All of them must be resent, and may be refused again. So a session adapts its congestion window, much as TCP
//! does:
//!
//! * A refusal such as `Overloaded` or `NoSpace` at least halves the window, down to one command.
//! * Each *round* of answers grows the window a little. A round is as many answers as the window's size.
//!
//! Together, the sessions converge on the load that the leader can handle, and few commands are refused.

/// After each round, the window grows by `1 + size / GROWTH_DIVISOR`. Test:
/// `answers_grow_the_window_until_it_is_unlimited`.
const GROWTH_DIVISOR: u32 = 16;

/// The limit on the number of commands that one session has on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CongestionWindow {
    size: u32,
    /// The number of answers since `size` last changed.
    answered: u32,
}

impl CongestionWindow {
    /// Creates a window without a limit, because no command has been refused yet.
    pub(crate) const fn new() -> Self {
        Self {
            size: u32::MAX,
            answered: 0,
        }
    }

    /// Returns whether another command may be sent while `on_wire` commands are on the wire.
    pub(crate) fn has_capacity(self, on_wire: u64) -> bool {
        on_wire < u64::from(self.size)
    }

    /// Halves the window after a refusal. `on_wire` is the number of commands on the wire ahead of the refused command.
    /// If that is less than the window's size, the new size is half of `on_wire`.
    pub(crate) fn on_refused(&mut self, on_wire: u64) {
        let on_wire = u32::try_from(on_wire).unwrap_or(u32::MAX);
        self.size = (self.size.min(on_wire) / 2).max(1);
        self.answered = 0;
    }

    /// Counts an answer, and grows the congestion window after a full round.
    ///
    /// `group_limit` is the number of commands in flight that the group allows a session. Once the congestion window
    /// has grown to that number, it becomes unlimited again.
    pub(crate) fn on_answered(&mut self, group_limit: u32) {
        if self.size == u32::MAX {
            return;
        }
        self.answered += 1;
        if self.answered < self.size {
            return;
        }
        self.answered = 0;
        self.size += 1 + self.size / GROWTH_DIVISOR;
        if self.size >= group_limit {
            *self = Self::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_halve_the_window_down_to_one() {
        let mut congestion = CongestionWindow::new();
        assert!(congestion.has_capacity(1 << 20));
        congestion.on_refused(64);
        assert!(congestion.has_capacity(31) && !congestion.has_capacity(32));
        for _ in 0..10 {
            congestion.on_refused(64);
        }
        assert!(congestion.has_capacity(0) && !congestion.has_capacity(1));
    }

    #[test]
    fn answers_grow_the_window_until_it_is_unlimited() {
        let mut congestion = CongestionWindow::new();
        congestion.on_refused(0);
        let mut answers = 0;
        while congestion != CongestionWindow::new() {
            congestion.on_answered(64);
            answers += 1;
        }
        // The window grows by one per round from 1 to 16, and then by up to four per round.
        assert!((300..1_500).contains(&answers), "{answers}");
    }
}
