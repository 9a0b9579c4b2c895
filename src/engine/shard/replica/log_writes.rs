//! Submits the log's writes to the disk, at the pace that the node's settings allow.
//!
//! The records of all Raft groups of a shard are collected in one *open batch*. If the settings limit the rate of
//! writes, `write_pacer` may hold that batch back for a short time. "The pacer" in this file means `write_pacer`.

use crate::limits::{TICK_NS, WRITE_HOLD_NS_MAX};
use crate::shard::parts::write_pacer::WriteDecision;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{Disk, Log, StorageError};
use margay_types::{GroupId, Index};
use std::time::Duration;

impl<S: Environment> ShardContext<S> {
    /// Submits the open batch, if the log can start another write and the pacer does not hold the batch back.
    pub(crate) fn submit(&mut self) {
        if !self.write_pacer.is_enabled() {
            let submitted = self.log.submit();
            self.fail_on_error(submitted);
        } else {
            self.submit_paced();
        }
        if let Some(newest) = self.log.newest_submitted() {
            self.client_writes.on_submitted(newest, self.now_ns);
            self.meters.on_write_submitted(newest, self.now_ns);
        }
    }

    /// Submits the ready batches if the pacer allows it. Otherwise schedules a wake-up if the pacer asks for one.
    #[inline(never)]
    fn submit_paced(&mut self) {
        let (hold_ns_max, now_ns) = (self.hold_ns_max(), self.now_ns);
        let decision = self
            .log
            .ready_batches()
            .map(|it| self.write_pacer.decide(it, hold_ns_max, now_ns));
        // Call `submit` even if no batch is ready, because the log may have a failure to report.
        match decision.unwrap_or(WriteDecision::Write) {
            WriteDecision::Write => self.write_and_account(Log::submit),
            WriteDecision::WakeAfter(ns) => {
                self.wake_after(Duration::from_nanos(ns), ColdResult::WriteDue)
            }
            WriteDecision::Wait => {}
        }
    }

    /// Lets an idle log write a record that marks the earlier batches as durable. After a crash, recovery can then
    /// distinguish damage in those batches from an interrupted write. Called on each tick.
    pub(super) fn write_if_idle(&mut self) {
        if self.write_pacer.is_idle(self.hold_ns_max(), self.now_ns) {
            self.write_and_account(|log| log.on_idle(Duration::from_nanos(TICK_NS)));
        }
    }

    /// Calls `write` on the log. If that submitted any bytes and pacing is on, reports them to the pacer, and records
    /// the pacer's delay in the metrics.
    fn write_and_account(&mut self, write: fn(&mut Log<S::Disk>) -> Result<(), StorageError>) {
        let before_bytes = self.log.written_bytes();
        let written = write(&mut self.log);
        self.fail_on_error(written);
        let pacer = &mut self.write_pacer;
        if pacer.is_enabled()
            && let bytes @ 1.. = self.log.written_bytes() - before_bytes
            && let Some(newest) = self.log.newest_submitted()
        {
            let held = pacer.on_submitted(newest, bytes, self.now_ns);
            self.meters
                .on_write_held(held, pacer.expected_ns(self.now_ns), self.now_ns);
        }
    }

    /// Asks the pacer to write the newest record without the usual delay. Called for urgent records, such as a vote or
    /// the first entry of a term.
    pub(super) fn hurry_write(&mut self) {
        self.write_pacer.mark_urgent(self.log.newest());
    }

    /// Records the time at which a sampled entry was applied. Some entries are sampled for the metrics that break down
    /// the latency of commands.
    #[cold]
    pub(super) fn on_sample_applied(&mut self, entry: (GroupId, Index)) {
        let held_since_ns = self.write_pacer.held_since_ns();
        let now_ns = self.clock.now_ns().max(self.now_ns);
        self.meters
            .stages()
            .on_applied(entry, held_since_ns, now_ns);
    }

    /// Returns the longest time for which the pacer may hold a batch back. It is at most a third of the shortest
    /// election timeout.
    pub(super) fn hold_ns_max(&self) -> u64 {
        let election_ticks = self.timing.options().election_ticks_min.number();
        WRITE_HOLD_NS_MAX.min(u64::from(election_ticks) * TICK_NS / 3)
    }

    /// Wakes the shard after `pause`, which may be shorter than a tick. The shard receives `wake_reason` in `cold`, its
    /// inbox for the results of background tasks.
    pub(super) fn wake_after(&self, pause: Duration, wake_reason: ColdResult<S::Disk>) {
        let (disk, inbox) = (self.log.disk().clone(), self.cold.clone());
        self.log.disk().spawn(Box::pin(async move {
            if disk.pause(pause).await.is_ok() {
                inbox.push(wake_reason);
            }
        }));
    }
}
