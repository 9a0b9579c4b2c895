//! Handles the ticks of a shard's clock. Ticks drive the timeouts of groups and sessions, the periodic housekeeping,
//! and the balancing of leaders.
//!
//! Ticks are only counted when they arrive, and are processed at the end of the *turn* (one iteration of the event
//! loop).

use crate::shard::parts::Environment;
use crate::shard::replica::schedule;
use crate::shard::turn::membership;
use crate::shard::turn::shard::Shard;

impl<S: Environment> Shard<S> {
    /// Records that a tick of 10 ms has passed. The tick takes effect after all other input of the turn, so that a
    /// client or member does not time out when its message has already arrived.
    pub fn on_tick(&mut self) {
        self.pending_ticks += 1;
    }

    /// Processes the ticks of this turn. Called after all other input of the turn was handled.
    pub(crate) fn run_ticks(&mut self) {
        while self.pending_ticks > 0 {
            self.pending_ticks -= 1;
            self.run_tick();
        }
    }

    fn run_tick(&mut self) {
        schedule::tick(&mut self.groups, &mut self.context, &self.space);
        membership::hurry_changes(&mut self.groups, &mut self.context);
        self.run_housekeeping();
        if !self.is_stopping() {
            self.balancer.balance(&mut self.groups, &mut self.context);
        }
    }
}
