//! What a shard does as time passes: alarms ring, sessions are refreshed or expire, and groups get their upkeep.

use crate::shard::parts::Environment;
use crate::shard::replica::schedule;
use crate::shard::turn::membership;
use crate::shard::turn::shard::Shard;

impl<S: Environment> Shard<S> {
    /// A tick of 10 ms has passed. It takes effect when all input of the turn was handled, so that no client or member
    /// counts as silent if its message has already arrived.
    pub fn on_tick(&mut self) {
        self.pending_ticks += 1;
    }

    /// Carries out the ticks of this turn. Called when all its input was handled.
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
