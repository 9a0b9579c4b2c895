//! Passes the shard's clock ticks to a group's Raft core lazily.
//!
//! Visiting every group at every tick would make idle groups expensive. So a group processes all elapsed ticks at once,
//! when it gets an input or its *alarm* fires. The alarm is a timer that is set for the core's next deadline.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};

impl Group {
    /// Lets the Raft core process the ticks that have elapsed since its last input. Wakes the group if it is quiescent
    /// (idle, without heartbeats).
    ///
    /// Call this before passing another input to the core, so that the core behaves as if it had received each tick on
    /// time.
    #[inline]
    pub(crate) fn advance_ticks<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.processed_tick != context.alarms.tick() || self.quiescence.is_quiescent() {
            self.process_elapsed_ticks(context);
        }
    }

    /// The slow path of `advance_ticks`. A group that is *set aside* (quarantined) skips the ticks.
    #[inline(never)]
    fn process_elapsed_ticks<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let tick = context.alarms.tick();
        if self.is_set_aside() {
            self.processed_tick = tick;
            return;
        }
        if self.quiescence.is_quiescent() {
            self.wake(context);
        }
        let elapsed = tick - self.processed_tick;
        if elapsed == 0 {
            return;
        }
        self.processed_tick = tick;
        let mut effects = std::mem::take(&mut context.effects);
        let elapsed = u32::try_from(elapsed).expect("alarms ring long before");
        self.replica.advance(elapsed, &mut effects);
        if effects.is_empty() {
            // No timeout has fired, so the group's alarm is still correct.
            context.effects = effects;
        } else {
            self.execute_and_schedule(context, effects, &[]);
        }
    }
}
