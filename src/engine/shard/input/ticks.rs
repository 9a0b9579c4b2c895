//! What a shard does as time passes: alarms ring, sessions are refreshed or expire, and groups get their upkeep.

use crate::limits::TICK_NS;
use crate::shard::links::seams::Seams;
use crate::shard::memory;
use crate::shard::shard::Shard;
use crate::shard::{membership, quiescence};
use std::time::Duration;

impl<S: Seams> Shard<S> {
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
        memory::watch(&mut self.groups, &mut self.context);
        for id in self.context.alarms.advance() {
            if let Some(group) = self.groups.get_mut(&id) {
                group.on_alarm(&mut self.context);
            }
        }
        quiescence::beat(&mut self.groups, &mut self.context, &self.space);
        for id in self.context.deferred.take_blocked() {
            if let Some(group) = self.groups.get_mut(&id) {
                group.will_apply(&mut self.context);
            }
        }
        for id in self.context.upkeep.take_due(self.context.observed.ns()) {
            if let Some(group) = self.groups.get_mut(&id) {
                group.maintain_sessions(&mut self.context);
            }
        }
        let idle = Duration::from_nanos(TICK_NS);
        let told = self.context.log.on_idle(idle);
        self.context.fail_on_error(told);
        membership::hurry_changes(&mut self.groups, &mut self.context);
        self.run_upkeep();
        if !self.is_stopping() {
            self.balancer.balance(&mut self.groups, &mut self.context);
        }
    }
}
