//! Measures where commands spend their time on the leaders of a shard, to help operators tune a node.
//!
//! The log entry of a command goes through four stages:
//!
//! 1. It waits in a batch for the log write to begin. The *write pacer*, which limits the rate of writes, may prolong
//!    this wait.
//! 2. The batch is written to disk.
//! 3. The entry waits for a quorum.
//! 4. It waits to be applied.
//!
//! To keep the cost low, only a sample of the entries is tracked through these stages.

use crate::storage::Sequence;
use margay_types::{GroupId, Index};
use margay_wire::admin::CommandTimes;

/// One entry out of this many is sampled. The number is prime, so that the samples do not always fall on the same
/// position in the batches that clients send.
const SAMPLED_EVERY: u64 = 127;
/// The maximum number of entries that are tracked at the same time.
const TRACKED_MAX: usize = 4;
/// The age after which an unfinished sample is discarded. A sample can stay unfinished if its leader steps down.
const SAMPLE_TIMEOUT_NS: u64 = 2_000_000_000;
/// The placeholder for the timestamp of a stage that a sample has not reached.
const NOT_YET: u64 = u64::MAX;

/// The times at which a sampled entry reached each stage.
#[derive(Debug)]
struct Sample {
    entry: (GroupId, Index),
    /// The sequence number of the log batch that contains the entry.
    batch: Sequence,
    appended_ns: u64,
    /// How long the write pacer held the batch back. Unlike the other `_ns` fields, this is a duration.
    paced_ns: u64,
    submitted_ns: u64,
    durable_ns: u64,
    committed_ns: u64,
}

/// The samples in progress, and the total time of each stage over the finished samples.
#[derive(Debug, Default)]
pub(crate) struct StageSampler {
    tracked: Vec<Sample>,
    times: CommandTimes,
}

impl StageSampler {
    /// Returns whether an entry belongs to the sample. Adding the group number makes different groups sample different
    /// indexes.
    #[inline]
    pub(crate) fn is_sampled(group: GroupId, index: Index) -> bool {
        (index.number() + u64::from(group.number())).is_multiple_of(SAMPLED_EVERY)
    }

    pub(crate) fn times(&self) -> CommandTimes {
        self.times
    }

    /// Starts tracking an entry, unless `TRACKED_MAX` entries are tracked already. First discards expired samples, and
    /// any earlier sample at the same index of the group.
    #[cold]
    pub(crate) fn on_appended(&mut self, entry: (GroupId, Index), batch: Sequence, now_ns: u64) {
        self.tracked
            .retain(|it| it.entry != entry && now_ns - it.appended_ns < SAMPLE_TIMEOUT_NS);
        if self.tracked.len() < TRACKED_MAX {
            self.tracked.push(Sample {
                entry,
                batch,
                appended_ns: now_ns,
                paced_ns: 0,
                submitted_ns: NOT_YET,
                durable_ns: NOT_YET,
                committed_ns: NOT_YET,
            });
        }
    }

    /// Called when a log write begins that the write pacer has held back for `held_ns`.
    pub(super) fn on_held(&mut self, held_ns: u64, now_ns: u64) {
        for sample in self
            .tracked
            .iter_mut()
            .filter(|it| it.submitted_ns == NOT_YET)
        {
            sample.paced_ns += held_ns.min(now_ns - sample.appended_ns);
        }
    }

    /// Called when the batches up to `newest` have been submitted to the disk. A sample that was submitted earlier
    /// keeps its time, because `min` only replaces `NOT_YET`.
    pub(super) fn on_submitted(&mut self, newest: Sequence, now_ns: u64) {
        for sample in self.tracked.iter_mut().filter(|it| it.batch <= newest) {
            sample.submitted_ns = sample.submitted_ns.min(now_ns);
        }
    }

    pub(super) fn on_durable(&mut self, durable: Sequence, now_ns: u64) {
        for sample in self.tracked.iter_mut().filter(|it| it.batch <= durable) {
            sample.durable_ns = sample.durable_ns.min(now_ns);
        }
    }

    pub(crate) fn on_committed(&mut self, group: GroupId, index: Index, now_ns: u64) {
        let is_committed = |it: &&mut Sample| it.entry.0 == group && it.entry.1 <= index;
        for sample in self.tracked.iter_mut().filter(is_committed) {
            sample.committed_ns = sample.committed_ns.min(now_ns);
        }
    }

    /// Completes the sample of an applied entry, if there is one, and adds the time of each stage to the totals.
    ///
    /// The followers can commit an entry before the leader has written it. The write stages are then cut off at the
    /// commit, and the write pacer may still be holding the entry's batch back. `held_since_ns` is the start of the
    /// pacer's current hold, if there is one.
    #[cold]
    pub(crate) fn on_applied(
        &mut self,
        entry: (GroupId, Index),
        held_since_ns: Option<u64>,
        now_ns: u64,
    ) {
        let Some(sample) = self.tracked.extract_if(.., |it| it.entry == entry).next() else {
            return;
        };
        let committed_ns = sample.committed_ns.min(now_ns);
        let durable_ns = sample.durable_ns.min(committed_ns);
        let submitted_ns = sample.submitted_ns.min(durable_ns);
        let batch_ns = submitted_ns - sample.appended_ns;
        let held_ns = held_since_ns.map_or(0, |it| submitted_ns.saturating_sub(it));
        self.times.commands += 1;
        self.times.batch_ns += batch_ns;
        self.times.paced_ns += batch_ns.min(sample.paced_ns + held_ns);
        self.times.disk_ns += durable_ns - submitted_ns;
        self.times.quorum_ns += committed_ns - durable_ns;
        self.times.apply_ns += now_ns - committed_ns;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stages_add_up_even_if_followers_commit_first() {
        let (mut stages, entry) = (StageSampler::default(), (GroupId::new(1), Index::new(7)));
        let all = |it: CommandTimes| {
            [
                it.batch_ns,
                it.paced_ns,
                it.disk_ns,
                it.quorum_ns,
                it.apply_ns,
            ]
        };
        stages.on_appended(entry, Sequence(2), 100);
        stages.on_durable(Sequence(1), 104);
        stages.on_held(6, 110);
        stages.on_submitted(Sequence(2), 110);
        stages.on_durable(Sequence(2), 130);
        stages.on_committed(entry.0, entry.1, 160);
        stages.on_applied(entry, Some(150), 200);
        let first = stages.times();
        assert_eq!(all(first), [10, 6, 20, 30, 40]);
        stages.on_appended(entry, Sequence(3), 300);
        stages.on_committed(entry.0, entry.1, 350);
        stages.on_applied(entry, Some(290), 351);
        assert_eq!(all(stages.times().since(first)), [50, 50, 0, 0, 1]);
    }
}
