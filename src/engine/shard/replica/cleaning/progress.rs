//! What a leader knows of members that fetch kept entries, or are being rebuilt. Their logs stand still meanwhile, or
//! their machines do, and yet they are neither stuck nor stopped.

use crate::limits::STREAM_REPEAT_NS;
use margay_types::ReplicaNumber;
use std::collections::BTreeMap;

/// A member that has not reported for this long has ended its rebuild, one way or the other.
const REPORT_VALID_NS: u64 = 3 * STREAM_REPEAT_NS;

#[derive(Clone, Copy, Debug, Default)]
struct MemberKeptProgress {
    sent_bytes: u64,
    rebuilt_bytes: u64,
    rebuilds_until_ns: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct KeptProgress(BTreeMap<ReplicaNumber, MemberKeptProgress>);

impl KeptProgress {
    pub(super) fn on_sent(&mut self, member: ReplicaNumber, bytes: usize) {
        self.0.entry(member).or_default().sent_bytes += bytes as u64;
    }

    pub(crate) fn on_rebuilding(&mut self, member: ReplicaNumber, bytes: u64, now_ns: u64) {
        let known = self.0.entry(member).or_default();
        (known.rebuilt_bytes, known.rebuilds_until_ns) = (bytes, now_ns + REPORT_VALID_NS);
    }

    /// Will the machine of this member apply without any help?
    pub(crate) fn is_rebuilding(&self, member: ReplicaNumber, now_ns: u64) -> bool {
        let known = self.0.get(&member);
        known.is_some_and(|it| now_ns < it.rebuilds_until_ns)
    }

    /// How much of `live_bytes` a member has got. Fetching counts for one half, and rebuilding for the other.
    pub(crate) fn done_bytes(&self, member: ReplicaNumber, live_bytes: u64) -> u64 {
        let known = self.0.get(&member).copied().unwrap_or_default();
        (known.sent_bytes.min(live_bytes) + known.rebuilt_bytes.min(live_bytes)) / 2
    }
}
