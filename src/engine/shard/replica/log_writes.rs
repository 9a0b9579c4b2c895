//! Starts the writes of the log, at the pace that the settings of the node ask for.

use crate::limits::{TICK_NS, WRITE_HOLD_NS_MAX};
use crate::shard::parts::write_pacer::WriteDecision;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{Disk, Log, StorageError};
use margay_types::{GroupId, Index};
use std::time::Duration;

impl<S: Environment> ShardContext<S> {
    /// Writes the open batch, if a slot is free and its time has come.
    pub(crate) fn submit(&mut self) {
        if !self.write_pacer.is_on() {
            let submitted = self.log.submit();
            self.fail_on_error(submitted);
        } else {
            self.submit_paced();
        }
        if let Some(newest) = self.log.newest_submitted() {
            self.pacer.on_write_submitted(newest, self.now_ns);
            self.meters.on_write_submitted(newest, self.now_ns);
        }
    }

    #[inline(never)]
    fn submit_paced(&mut self) {
        let (hold_ns_max, now_ns) = (self.hold_ns_max(), self.now_ns);
        let verdict = self
            .log
            .ready()
            .map(|it| self.write_pacer.on_ready(it, hold_ns_max, now_ns));
        // Without a batch, the log may still have a failure to report.
        match verdict.unwrap_or(WriteDecision::Write) {
            WriteDecision::Write => self.write_counted(Log::submit),
            WriteDecision::WakeAfter(ns) => {
                self.wake_after(Duration::from_nanos(ns), ColdResult::WriteDue)
            }
            WriteDecision::Wait => {}
        }
    }

    /// Each tick: a log that has nothing else to write writes a witness.
    pub(super) fn write_if_idle(&mut self) {
        if self.write_pacer.is_idle(self.hold_ns_max(), self.now_ns) {
            self.write_counted(|log| log.on_idle(Duration::from_nanos(TICK_NS)));
        }
    }

    fn write_counted(&mut self, write: fn(&mut Log<S::Disk>) -> Result<(), StorageError>) {
        let before_bytes = self.log.written_bytes();
        let written = write(&mut self.log);
        self.fail_on_error(written);
        let pacer = &mut self.write_pacer;
        if pacer.is_on()
            && let bytes @ 1.. = self.log.written_bytes() - before_bytes
            && let Some(newest) = self.log.newest_submitted()
        {
            let held = pacer.on_submitted(newest, bytes, self.now_ns);
            self.meters
                .on_write_held(held, pacer.expected_ns(self.now_ns), self.now_ns);
        }
    }

    /// An election depends on the newest record.
    pub(super) fn hurry_write(&mut self) {
        self.write_pacer.hurry(self.log.newest());
    }

    /// An entry that was followed through its write has been applied.
    #[cold]
    pub(super) fn on_sample_applied(&mut self, entry: (GroupId, Index)) {
        let held_since_ns = self.write_pacer.held_since_ns();
        let now_ns = self.clock.now_ns().max(self.now_ns);
        self.meters
            .stages()
            .on_applied(entry, held_since_ns, now_ns);
    }

    fn hold_ns_max(&self) -> u64 {
        let election_ticks = self.timing.options().election_ticks_min.number();
        WRITE_HOLD_NS_MAX.min(u64::from(election_ticks) * TICK_NS / 3)
    }

    /// Makes `done` an input after a pause, which may be shorter than a tick.
    pub(super) fn wake_after(&self, pause: Duration, done: ColdResult<S::Disk>) {
        let (disk, inbox) = (self.log.disk().clone(), self.cold.clone());
        self.log.disk().spawn(Box::pin(async move {
            if disk.pause(pause).await.is_ok() {
                inbox.push(done);
            }
        }));
    }
}
