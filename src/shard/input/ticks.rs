//! What a shard does as time passes: alarms ring, sessions are refreshed or expire, and groups get their upkeep.

use crate::limits::TICK_NS;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use std::time::Duration;

impl<S: Seams> Shard<S> {
    /// A tick of 10 ms has passed. It takes effect when all input of the turn was handled, so that no client or member
    /// counts as silent if its message has already arrived.
    pub fn on_tick(&mut self) {
        self.ticks_to_tell += 1;
    }

    /// Carries out the ticks of this turn. Called when all its input was handled.
    pub(crate) fn tell_ticks(&mut self) {
        while self.ticks_to_tell > 0 {
            self.ticks_to_tell -= 1;
            self.tell_tick();
        }
    }

    fn tell_tick(&mut self) {
        for group in self.means.alarms.advance() {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.on_alarm(&mut self.means);
            }
        }
        self.beat();
        for group in self.means.deferred.take_blocked() {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.will_apply(&mut self.means);
            }
        }
        for group in self.means.upkeep.take_due(self.means.observed.ns()) {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.keep_house(&mut self.means);
            }
        }
        let idle = Duration::from_nanos(TICK_NS);
        let told = self.means.log.on_idle(idle);
        self.means.note(told);
        self.run_upkeep();
        if !self.is_stopping() {
            self.send_one_home();
        }
    }
}
