//! Lets the leader track the progress of members that are restoring their state machines.
//!
//! *Kept entries* are log entries that a state machine retains as part of its state. A member that receives a snapshot
//! first *fetches* these entries, and then *rebuilds* its machine from them. While it fetches, its log does not
//! advance. While it rebuilds, it applies nothing. Without this record, the member would look stuck to the leader.

use crate::limits::STREAM_REPEAT_NS;
use margay_types::ReplicaNumber;
use std::collections::BTreeMap;

/// If a member sends no report for this long, its rebuild is assumed to have finished or failed.
const REPORT_VALID_NS: u64 = 3 * STREAM_REPEAT_NS;

#[derive(Clone, Copy, Debug, Default)]
struct MemberKeptProgress {
    sent_bytes: u64,
    rebuilt_bytes: u64,
    report_expires_ns: u64,
}

/// For each member, the bytes of kept entries that the leader has sent to it, and the reported progress of its rebuild.
#[derive(Debug, Default)]
pub(crate) struct KeptProgress(BTreeMap<ReplicaNumber, MemberKeptProgress>);

impl KeptProgress {
    pub(super) fn on_sent(&mut self, member: ReplicaNumber, bytes: usize) {
        self.0.entry(member).or_default().sent_bytes += bytes as u64;
    }

    /// Records a member's report that it has loaded `bytes` bytes of kept entries into its machine so far.
    pub(crate) fn on_rebuild_report(&mut self, member: ReplicaNumber, bytes: u64, now_ns: u64) {
        let progress = self.0.entry(member).or_default();
        (progress.rebuilt_bytes, progress.report_expires_ns) = (bytes, now_ns + REPORT_VALID_NS);
    }

    /// Returns whether the member has recently reported that it is rebuilding. Such a member is expected to resume
    /// applying entries without the leader's help.
    pub(crate) fn is_rebuilding(&self, member: ReplicaNumber, now_ns: u64) -> bool {
        let progress = self.0.get(&member);
        progress.is_some_and(|it| now_ns < it.report_expires_ns)
    }

    /// Returns a member's progress, on a scale from 0 to `live_bytes` (the total size of the kept entries). The result
    /// is the average of the bytes that were sent to the member and the bytes that it has loaded into its machine.
    pub(crate) fn done_bytes(&self, member: ReplicaNumber, live_bytes: u64) -> u64 {
        let progress = self.0.get(&member).copied().unwrap_or_default();
        (progress.sent_bytes.min(live_bytes) + progress.rebuilt_bytes.min(live_bytes)) / 2
    }
}
