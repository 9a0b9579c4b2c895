//! Detects a disk that has stopped completing writes, and informs the shard's leaders and the operator.
//!
//! A replica notices a hung disk only when it writes. An idle leader would therefore keep its leadership, and its next
//! command would get stuck. To prevent this, the shard periodically checks the progress of the log that all its
//! replicas share. It reports a stall to its leaders, which can then hand over leadership. `margay health` shows the
//! stall too.

use crate::codes::Code;
use crate::limits::TICK_NS;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::replica::{Groups, ShardContext};
use crate::storage::Sequence;
use margay_types::Ticks;
use margay_wire::admin::HealthReason;

/// `margay health` reports a disk that has completed no write for this long. A hung disk can also make a member look
/// disconnected from its leader. This time is short enough that the disk, the real cause, is reported first.
const HUNG_NS: u64 = 1_500_000_000;

/// A stall of at least this length is reported in the node's text log when it ends.
const SLOW_NS: u64 = 500_000_000;

/// Tracks the progress of the log's writes.
#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    /// The sequence number of the last durable write, as of the last check.
    durable: Sequence,
    /// The tick at which the disk was last seen to be idle or to have completed a write.
    tick: u64,
    /// The length of the current stall as of the last check, or 0 if there was no stall.
    stalled_ns: u64,
}

impl DiskWatch {
    /// Records the progress of the log, and returns the length of the current stall. A *stall* is a period in which
    /// writes are in flight, but none completes.
    pub(crate) fn record_progress(
        &mut self,
        durable: Sequence,
        is_writing: bool,
        tick: u64,
    ) -> Ticks {
        if !is_writing || durable != self.durable {
            (self.durable, self.tick) = (durable, tick);
        }
        self.stalled_ns = (tick - self.tick) * TICK_NS;
        Ticks::new(u32::try_from(tick - self.tick).unwrap_or(u32::MAX))
    }

    /// Returns a problem for `margay health` if writes are in flight and none has completed for `HUNG_NS`.
    pub(super) fn reason<S: Environment>(&self, context: &ShardContext<S>) -> Option<HealthReason> {
        let (log, watch) = (&context.log, self);
        let stalled_ns = (context.alarms.tick() - watch.tick) * TICK_NS;
        let is_hung = log.is_writing() && log.durable() == watch.durable && stalled_ns >= HUNG_NS;
        is_hung.then(|| {
            let text = "a durable write to the log is under way, and the disk has finished none";
            HealthReason {
                since_ms: stalled_ns / 1_000_000,
                ..reason(context.facts.shard, Code::DiskHangs, None, text.to_owned())
            }
        })
    }

    /// Checks whether the disk makes progress, and logs a slow write that has just completed. If the disk has been
    /// stalled for the maximum election timeout, informs all leaders on this shard.
    pub(super) fn check<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        let log = &context.log;
        let tick = context.alarms.tick();
        let previous_stall_ns = self.stalled_ns;
        let stalled_ticks = self.record_progress(log.durable(), log.is_writing(), tick);
        if self.stalled_ns == 0 && previous_stall_ns >= SLOW_NS {
            let (shard, ms) = (context.facts.shard, previous_stall_ns / 1_000_000);
            let text = format!(
                "the disk answers again: a write to the log of shard {shard} took about {ms} ms"
            );
            context.record(Code::SlowWrite, &text);
        }
        if stalled_ticks < context.timing.options().election_ticks_max {
            return;
        }
        for group in groups.values_mut() {
            if group.is_leading() {
                group.on_stalled_disk(context, stalled_ticks);
            }
        }
    }
}
