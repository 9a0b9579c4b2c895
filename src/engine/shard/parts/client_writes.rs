//! Measures the log writes for which clients wait, so that the scheduler for background I/O can tell whether it
//! disturbs them.
//!
//! Checkpoints and relocated entries pass through the same log as the entries of clients. A write that carries only
//! such background data is large and slow, but delays no client. So only writes with new entries are timed, and the
//! bytes of background data are not counted.

use crate::storage::{LogActivity, Sequence};

/// A write that has been in flight for this long is reported before it completes.
const STALLED_NS: u64 = 50_000_000;

/// Collects a shard's [`LogActivity`] between two ticks.
#[derive(Debug, Default)]
pub(crate) struct ClientWrites {
    /// Whether an entry was appended since the last write began.
    has_new_entry: bool,
    newest_submitted: Sequence,
    /// The newest batch of the write that is being timed, and the time at which that write began. Only one write is
    /// timed at a time.
    timed: Option<(Sequence, u64)>,
    activity: LogActivity,
    /// The bytes of the log that are accounted for: those that were reported, and all background data. The latter may
    /// not have been written yet.
    accounted_bytes: u64,
}

impl ClientWrites {
    #[inline]
    pub(crate) fn on_entry_appended(&mut self) {
        self.has_new_entry = true;
    }

    /// Records that background work has appended `bytes` to the log.
    pub(crate) fn on_background_appended(&mut self, bytes: usize) {
        self.accounted_bytes += bytes as u64;
    }

    /// Called while a write is in flight. `newest` is the last batch that was submitted to the disk.
    #[inline]
    pub(crate) fn on_submitted(&mut self, newest: Sequence, now_ns: u64) {
        if newest > self.newest_submitted {
            self.newest_submitted = newest;
            if std::mem::take(&mut self.has_new_entry) {
                self.timed.get_or_insert((newest, now_ns));
            }
        }
    }

    /// Called when all batches up to `durable` are durable.
    #[inline]
    pub(crate) fn on_durable(&mut self, durable: Sequence, now_ns: u64) {
        if let Some((_, began_ns)) = self.timed.take_if(|(timed, _)| *timed <= durable) {
            self.activity.add_write(now_ns - began_ns);
        }
    }

    /// Returns the activity since the last call. `written_bytes` is the total that the log has written.
    ///
    /// A write that is stalled counts as a series of slow writes. Otherwise a stalled log would look idle.
    pub(crate) fn take_activity(&mut self, written_bytes: u64, now_ns: u64) -> LogActivity {
        if let Some((_, began_ns)) = &mut self.timed
            && now_ns - *began_ns >= STALLED_NS
        {
            self.activity
                .add_write(now_ns - std::mem::replace(began_ns, now_ns));
        }
        self.activity.bytes = written_bytes.saturating_sub(self.accounted_bytes);
        self.accounted_bytes += self.activity.bytes;
        std::mem::take(&mut self.activity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_data_counts_neither_as_latency_nor_as_bytes() {
        let mut writes = ClientWrites::default();
        writes.on_background_appended(1_000);
        assert_eq!(writes.take_activity(0, 0), LogActivity::default());
        writes.on_submitted(Sequence(1), 10);
        writes.on_entry_appended();
        writes.on_submitted(Sequence(1), 20);
        writes.on_durable(Sequence(1), 90);
        writes.on_submitted(Sequence(2), 90);
        writes.on_durable(Sequence(2), 95);
        let expected = LogActivity {
            writes: 1,
            latency_ns: 5,
            slowest_ns: 5,
            bytes: 30,
        };
        assert_eq!(writes.take_activity(1_030, 99), expected);
        assert_eq!(writes.take_activity(1_030, 99), LogActivity::default());
    }

    #[test]
    fn a_stalled_write_is_reported_while_it_is_in_flight() {
        let mut writes = ClientWrites::default();
        writes.on_entry_appended();
        writes.on_submitted(Sequence(1), 0);
        let times = [STALLED_NS - 1, STALLED_NS, 3 * STALLED_NS];
        let latencies = times.map(|now_ns| writes.take_activity(0, now_ns).latency_ns);
        assert_eq!(latencies, [0, STALLED_NS, 2 * STALLED_NS]);
    }
}
