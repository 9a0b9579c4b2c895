//! Tracks an outgoing *stream*: the transfer of the leader's checkpoint (a snapshot) to one member.
//!
//! During a stream, the leader retains the checkpoint and the log after it, so that the member can catch up afterwards.
//! That costs disk space. This file therefore also detects a member that has stalled or cannot keep up, so that
//! `sending` can end the stream.

use crate::limits::{
    LAG_SAMPLE_NS, STREAM_BACKOFF_NS_MAX, STREAM_BACKOFF_NS_MIN, STREAM_NO_SPACE_TIMEOUT_NS,
    STREAM_REPEAT_NS, STREAM_TIMEOUT_NS,
};
use crate::storage::PinnedCheckpoint;
use margay_machine::LiveSet;
use margay_raft::Position;
use margay_types::{Index, ReplicaNumber};

/// The leader's state for one member that is receiving a checkpoint, or is catching up after installing it.
#[derive(Debug)]
pub(super) struct OutgoingStream {
    pub(super) to: ReplicaNumber,
    /// The position of the checkpoint. The entries after it stay in the log until the member has them, or the stream
    /// ends.
    pub(super) at: Position,
    /// The checkpoint, pinned so that the log does not free its chunks. `None` once the member has installed it.
    pub(super) checkpoint: Option<PinnedCheckpoint>,
    /// The checkpoint's *kept entries*: log entries that are part of the state, but that the checkpoint only lists. The
    /// leader retains them until the stream ends.
    pub(super) live: LiveSet,
    /// The number of the next chunk to send.
    next_chunk: u32,
    /// The exclusive end of the range of chunks that the member last requested.
    requested_end: u32,
    /// Whether a chunk is being read from disk, or the stream is waiting for the rate limiter or for a free read slot.
    pub(super) is_waiting: bool,
    /// Whether the member has accepted the offer, by requesting a chunk.
    pub(super) is_accepted: bool,
    /// The time at which the leader first pinned a checkpoint for this member. A stream that replaces this stream with
    /// a newer checkpoint inherits the time.
    pub(super) begun_ns: u64,
    /// The time at which the checkpoint was last offered.
    offered_ns: Option<u64>,
    /// The time of the member's latest request. Once the member has all chunks, it sends empty requests as keep-alives
    /// until it has installed the checkpoint.
    pub(super) asked_ns: u64,
    /// The highest value of `requested_end` so far. An empty request resets it to the current `requested_end`.
    requested_end_max: u32,
    /// The time at which the member last requested chunks beyond `requested_end_max`, or sent an empty request.
    advanced_ns: u64,
    /// The time at which the member's match index last advanced.
    matched_ns: u64,
    /// The member's match index at `matched_ns`.
    match_index: Index,
    /// The leader's commit index at the previous call of `note_progress`. Before the first call it is the maximum
    /// index, which no member can have reached.
    commit_index: Index,
    lag_trend: LagTrend,
}

/// Tracks whether a member that has installed the checkpoint is getting closer to the commit index.
#[derive(Debug, Default)]
struct LagTrend {
    /// The time of the latest sample.
    sampled_ns: u64,
    /// The number of committed entries that the member lacked at the latest sample.
    lag_entries: u64,
    is_not_shrinking: bool,
}

impl LagTrend {
    /// Samples the lag, if a sample is due, and compares it with the previous sample. Called when the member's match
    /// index advances. `was_silent` means that the member had made no progress for a while. The sample is then taken at
    /// once, and is not compared.
    fn sample(&mut self, lag_entries: u64, was_silent: bool, now_ns: u64) {
        let is_sample_due = now_ns - self.sampled_ns >= LAG_SAMPLE_NS;
        if was_silent || is_sample_due {
            *self = Self {
                sampled_ns: now_ns,
                lag_entries,
                is_not_shrinking: !was_silent && lag_entries >= self.lag_entries,
            };
        }
    }
}

impl OutgoingStream {
    pub(crate) fn new(
        to: ReplicaNumber,
        checkpoint: PinnedCheckpoint,
        live: LiveSet,
        now_ns: u64,
    ) -> Self {
        Self {
            to,
            at: checkpoint.pointer.at,
            checkpoint: Some(checkpoint),
            live,
            next_chunk: 0,
            requested_end: 0,
            is_waiting: false,
            is_accepted: false,
            begun_ns: now_ns,
            offered_ns: None,
            asked_ns: now_ns,
            requested_end_max: 0,
            advanced_ns: now_ns,
            matched_ns: now_ns,
            match_index: Index::ZERO,
            commit_index: Index::new(u64::MAX),
            lag_trend: LagTrend::default(),
        }
    }

    /// Returns whether the checkpoint at `index` was offered long enough ago for the member to have responded.
    pub(super) fn had_time_to_accept(&self, index: Index, now_ns: u64) -> bool {
        self.at.index == index
            && self
                .offered_ns
                .is_some_and(|it| now_ns - it >= STREAM_REPEAT_NS / 10)
    }

    /// Returns whether the checkpoint should be offered, for the first time or again. If so, records the time of the
    /// offer.
    pub(super) fn take_due_offer(&mut self, now_ns: u64) -> bool {
        let is_recent = |at_ns: u64| now_ns - at_ns < STREAM_REPEAT_NS;
        let is_asking = self.is_accepted && is_recent(self.asked_ns);
        let is_due = !is_asking && !self.offered_ns.is_some_and(is_recent);
        if is_due {
            self.offered_ns = Some(now_ns);
        }
        is_due
    }

    /// Returns whether a newer checkpoint may replace the checkpoint of this stream. That is allowed in two cases:
    ///
    /// * The member has not requested any chunk.
    /// * The member has stopped requesting, and the checkpoint has kept entries. Starting over is then cheap, because
    ///   the member retains the kept entries that it has received. A newer state may also need less space.
    pub(super) fn is_replaceable(&self, now_ns: u64) -> bool {
        let has_stopped_asking = now_ns - self.asked_ns >= STREAM_NO_SPACE_TIMEOUT_NS;
        !self.is_accepted || (has_stopped_asking && self.live.count() > 0)
    }

    /// Records the member's request for `count` chunks from `first` on. A request normally begins where the previous
    /// request ended. If it does not, for example because the member retries after a lost message, sending continues at
    /// `first`.
    pub(crate) fn on_request(&mut self, first: u32, count: u32, now_ns: u64) {
        if first != self.requested_end {
            self.next_chunk = first;
        }
        self.requested_end = first.saturating_add(count);
        if self.requested_end > self.requested_end_max || count == 0 {
            (self.requested_end_max, self.advanced_ns) = (self.requested_end, now_ns);
        }
        self.is_accepted = true;
        self.asked_ns = now_ns;
    }

    /// Returns the number of the next chunk to read and send. Returns `None` if no requested chunk is left, or the
    /// stream is waiting.
    pub(crate) fn next_chunk(&self) -> Option<u32> {
        let chunks = self.checkpoint.as_ref()?.pointer.chunk_count;
        let has_more = self.next_chunk < self.requested_end.min(chunks);
        (has_more && !self.is_waiting).then_some(self.next_chunk)
    }

    /// Returns about how many bytes of the checkpoint were sent, or `None` once the member has installed it.
    pub(super) fn sent_bytes(&self) -> Option<u64> {
        let pointer = &self.checkpoint.as_ref()?.pointer;
        Some(self.chunk_bytes() * u64::from(self.next_chunk.min(pointer.chunk_count)))
    }

    /// Returns the average size of the checkpoint's chunks.
    pub(super) fn chunk_bytes(&self) -> u64 {
        self.checkpoint.as_ref().map_or(0, |it| {
            it.pointer.stream_bytes / u64::from(it.pointer.chunk_count.max(1))
        })
    }

    /// Records that chunk `number` was sent.
    pub(crate) fn on_sent(&mut self, number: u32) {
        if number == self.next_chunk {
            self.next_chunk += 1;
        }
    }

    /// Records the member's match index and the leader's commit index. Returns whether the member has caught up, which
    /// means that it has all entries that were committed at the previous call.
    pub(crate) fn note_progress(
        &mut self,
        match_index: Index,
        commit_index: Index,
        now_ns: u64,
    ) -> bool {
        if match_index > self.match_index {
            let lag_entries = commit_index.number().saturating_sub(match_index.number());
            let was_silent = now_ns - self.matched_ns >= LAG_SAMPLE_NS / 2;
            self.lag_trend.sample(lag_entries, was_silent, now_ns);
            self.match_index = match_index;
            self.matched_ns = now_ns;
        }
        let previous_commit = std::mem::replace(&mut self.commit_index, commit_index);
        match_index >= previous_commit
    }

    /// Returns whether the transfer has not advanced for `STREAM_TIMEOUT_NS`, even if requests still arrive. For
    /// example, a member that has no disk space for the checkpoint keeps restarting from the first chunk.
    pub(super) fn is_stuck(&self, now_ns: u64) -> bool {
        self.checkpoint.is_some() && now_ns - self.advanced_ns > STREAM_TIMEOUT_NS
    }

    /// Returns whether the member has installed the checkpoint, and accepts entries, but its lag is not shrinking. Lag
    /// that arose while the member was silent does not count.
    pub(super) fn is_falling_behind(&self) -> bool {
        self.checkpoint.is_none() && self.lag_trend.is_not_shrinking
    }

    /// Returns whether the member has stopped requesting chunks or, after installing the checkpoint, has stopped
    /// catching up.
    pub(crate) fn has_timed_out(&self, now_ns: u64) -> bool {
        let since_ns = match self.checkpoint {
            Some(_) => self.asked_ns,
            None => self.asked_ns.max(self.matched_ns),
        };
        now_ns.saturating_sub(since_ns) > STREAM_TIMEOUT_NS
    }

    /// Returns the index after which the log must be retained for the member.
    pub(super) fn needs_log_after(&self) -> Index {
        match self.checkpoint {
            Some(_) => self.at.index,
            None => self.at.index.max(self.match_index),
        }
    }
}

/// The members whose stream was ended because they were stuck or could not keep up with the log. Each must wait before
/// it is offered another checkpoint, and the wait doubles each time, up to a limit. Otherwise such a member would make
/// the leader send the whole state again and again.
#[derive(Debug, Default)]
pub(super) struct StreamBackoffs(Vec<StreamBackoff>);

#[derive(Debug)]
struct StreamBackoff {
    member: ReplicaNumber,
    pause_ns: u64,
    until_ns: u64,
}

impl StreamBackoffs {
    /// Starts a backoff for `member`. The first lasts `STREAM_BACKOFF_NS_MIN`, and each further one twice as long as
    /// the previous, up to `STREAM_BACKOFF_NS_MAX`.
    pub(crate) fn add(&mut self, member: ReplicaNumber, now_ns: u64) {
        let at = self.0.iter().position(|backoff| backoff.member == member);
        let previous_ns = at.map(|at| self.0.swap_remove(at).pause_ns);
        let pause_ns = previous_ns.map_or(STREAM_BACKOFF_NS_MIN, |it| 2 * it);
        let pause_ns = pause_ns.min(STREAM_BACKOFF_NS_MAX);
        self.0.push(StreamBackoff {
            member,
            pause_ns,
            until_ns: now_ns + pause_ns,
        });
    }

    /// Returns whether `member` must still wait before it is offered another checkpoint.
    pub(super) fn must_wait(&self, member: ReplicaNumber, now_ns: u64) -> bool {
        let mut backoff = self.0.iter();
        backoff.any(|backoff| backoff.member == member && now_ns < backoff.until_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_of_a_slow_member_grows_each_time() {
        let (slow, other) = (ReplicaNumber::new(3), ReplicaNumber::new(2));
        let mut latecomers = StreamBackoffs::default();
        latecomers.add(slow, 0);
        assert!(latecomers.must_wait(slow, STREAM_BACKOFF_NS_MIN - 1));
        assert!(!latecomers.must_wait(slow, STREAM_BACKOFF_NS_MIN));
        latecomers.add(slow, 0);
        assert!(latecomers.must_wait(slow, 2 * STREAM_BACKOFF_NS_MIN - 1));
        for _ in 0..99 {
            latecomers.add(slow, 0);
        }
        assert!(
            !latecomers.must_wait(slow, STREAM_BACKOFF_NS_MAX) && !latecomers.must_wait(other, 0)
        );
    }
}
