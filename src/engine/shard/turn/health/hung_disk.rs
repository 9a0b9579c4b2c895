//! Detects a disk that hangs. Only replicas that write would notice it by themselves. Leaders that write nothing are
//! informed too; otherwise the first command would wait although the problem is already known. Operators are told, or
//! they would only see that the node does not answer its leaders.

use crate::codes::Code;
use crate::limits::TICK_NS;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::replica::{Groups, ShardContext};
use crate::storage::Sequence;
use margay_types::Ticks;
use margay_wire::admin::HealthReason;

/// A disk that finishes no write for this long is a reason in `health`. That is sooner than a member counts as cut off
/// from its leader.
const HUNG_NS: u64 = 1_500_000_000;

/// A write that took at least this long gets a line in the log when it ends.
const SLOW_NS: u64 = 500_000_000;

/// The last durable batch, and the tick in which the disk was last idle or finished a write.
#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    durable: Sequence,
    tick: u64,
    /// For how long it had been silent at the last look.
    silent_ns: u64,
}

impl DiskWatch {
    /// For how many ticks the disk has finished none of the writes under way.
    pub(crate) fn measure_silence(
        &mut self,
        durable: Sequence,
        is_writing: bool,
        tick: u64,
    ) -> Ticks {
        if !is_writing || durable != self.durable {
            (self.durable, self.tick) = (durable, tick);
        }
        self.silent_ns = (tick - self.tick) * TICK_NS;
        Ticks::new(u32::try_from(tick - self.tick).unwrap_or(u32::MAX))
    }

    /// For how long the disk has finished no write, if that is too long.
    pub(super) fn reason<S: Environment>(&self, context: &ShardContext<S>) -> Option<HealthReason> {
        let (log, watch) = (&context.log, self);
        let silent_ns = (context.alarms.tick() - watch.tick) * TICK_NS;
        let is_hung = log.is_writing() && log.durable() == watch.durable && silent_ns >= HUNG_NS;
        is_hung.then(|| {
            let text = "a durable write to the log is under way, and the disk has finished none";
            HealthReason {
                since_ms: silent_ns / 1_000_000,
                ..reason(context.facts.shard, Code::DiskHangs, None, text.to_owned())
            }
        })
    }

    /// Checks whether the disk answers. Informs the leaders here when it has been silent for longer than an election
    /// takes.
    pub(super) fn check<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        let log = &context.log;
        let tick = context.alarms.tick();
        let before_ns = self.silent_ns;
        let silent = self.measure_silence(log.durable(), log.is_writing(), tick);
        if self.silent_ns == 0 && before_ns >= SLOW_NS {
            let (shard, ms) = (context.facts.shard, before_ns / 1_000_000);
            let text = format!(
                "the disk answers again: a write to the log of shard {shard} took about {ms} ms"
            );
            context.record(Code::SlowWrite, &text);
        }
        if silent < context.timing.options().election_ticks_max {
            return;
        }
        for group in groups.values_mut() {
            if group.is_leading() {
                group.on_stalled_disk(context, silent);
            }
        }
    }
}
