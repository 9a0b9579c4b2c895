//! A checkpoint on its way to one member, as its sender sees it.

use crate::limits::{
    LAG_SAMPLE_NS, STREAM_BACKOFF_NS_MAX, STREAM_BACKOFF_NS_MIN, STREAM_NO_SPACE_TIMEOUT_NS,
    STREAM_REPEAT_NS, STREAM_TIMEOUT_NS,
};
use crate::storage::PinnedCheckpoint;
use margay_machine::LiveSet;
use margay_raft::Position;
use margay_types::{Index, ReplicaNumber};

/// A checkpoint that is kept for one member, with the log behind it.
#[derive(Debug)]
pub(super) struct OutgoingStream {
    pub(super) to: ReplicaNumber,
    /// The position of the checkpoint. The entries behind it stay in the log until the member has them.
    pub(super) at: Position,
    /// `None` once the member has it.
    pub(super) checkpoint: Option<PinnedCheckpoint>,
    /// The entries that live at the checkpoint. They stay for the member, too.
    pub(super) live: LiveSet,
    /// The next chunk to send, and the one behind the last that the member wants.
    next_chunk: u32,
    end: u32,
    /// Is a chunk being read, or does the stream wait for its turn or for a place to read?
    pub(super) is_waiting: bool,
    /// Does the chunk that is being read count against the speed of catch-ups?
    pub(super) is_paced: bool,
    /// Has the member asked for a chunk?
    pub(super) is_accepted: bool,
    /// Since when the checkpoint is kept.
    pub(super) begun_ns: u64,
    /// When the checkpoint was last offered.
    offered_ns: Option<u64>,
    /// When the member last asked for chunks, or said that it is at work on them.
    pub(super) asked_ns: u64,
    /// The chunk behind the furthest one that the member has asked for.
    furthest: u32,
    /// When it last asked for a further one, or said that it is at work on all of them.
    advanced_ns: u64,
    /// When the member last proved more of its log.
    matched_ns: u64,
    /// The last entry that the member had proven then.
    match_index: Index,
    /// What was committed at the last look.
    committed: Index,
    lag_trend: LagTrend,
}

/// Does a member that has the state come nearer to the end of the log?
#[derive(Debug, Default)]
struct LagTrend {
    /// When it was compared last, and how many entries were missing then.
    compared_ns: u64,
    missing: u64,
    is_not_shrinking: bool,
}

impl LagTrend {
    /// The member has proven more. It was silent before, or went on all the time.
    fn compare(&mut self, missing: u64, was_silent: bool, now_ns: u64) {
        let is_time = now_ns - self.compared_ns >= LAG_SAMPLE_NS;
        if was_silent || is_time {
            *self = Self {
                compared_ns: now_ns,
                missing,
                is_not_shrinking: !was_silent && missing >= self.missing,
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
            end: 0,
            is_waiting: false,
            is_paced: false,
            is_accepted: false,
            begun_ns: now_ns,
            offered_ns: None,
            asked_ns: now_ns,
            furthest: 0,
            advanced_ns: now_ns,
            matched_ns: now_ns,
            match_index: Index::ZERO,
            committed: Index::new(u64::MAX),
            lag_trend: LagTrend::default(),
        }
    }

    /// Has the member heard of the checkpoint at this index, and had time to answer?
    pub(super) fn has_offered(&self, index: Index, now_ns: u64) -> bool {
        self.at.index == index
            && self
                .offered_ns
                .is_some_and(|it| now_ns - it >= STREAM_REPEAT_NS / 10)
    }

    /// Is it time to offer the checkpoint, for the first time or again?
    pub(super) fn take_due_offer(&mut self, now_ns: u64) -> bool {
        let is_recent = |at_ns: u64| now_ns - at_ns < STREAM_REPEAT_NS;
        let is_asking = self.is_accepted && is_recent(self.asked_ns);
        let is_due = !is_asking && !self.offered_ns.is_some_and(is_recent);
        if is_due {
            self.offered_ns = Some(now_ns);
        }
        is_due
    }

    /// May a newer checkpoint take the place of this one? Not while the member receives it. One that has broken off
    /// loses none of the kept entries that it has got, and a newer state may need less space.
    pub(super) fn is_replaceable(&self, now_ns: u64) -> bool {
        let has_broken_off = now_ns - self.asked_ns >= STREAM_NO_SPACE_TIMEOUT_NS;
        !self.is_accepted || (has_broken_off && self.live.count() > 0)
    }

    /// The member wants these chunks. It asks in order, and begins again where something was lost.
    pub(crate) fn on_request(&mut self, first: u32, count: u32, now_ns: u64) {
        if first != self.end {
            self.next_chunk = first;
        }
        self.end = first.saturating_add(count);
        if self.end > self.furthest || count == 0 {
            (self.furthest, self.advanced_ns) = (self.end, now_ns);
        }
        self.is_accepted = true;
        self.asked_ns = now_ns;
    }

    /// The next chunk to read and send, if one may be.
    pub(crate) fn next_chunk(&self) -> Option<u32> {
        let chunks = self.checkpoint.as_ref()?.pointer.chunks;
        let has_more = self.next_chunk < self.end.min(chunks);
        (has_more && !self.is_waiting).then_some(self.next_chunk)
    }

    /// The share of the checkpoint that was sent.
    pub(super) fn sent_bytes(&self) -> Option<u64> {
        let pointer = &self.checkpoint.as_ref()?.pointer;
        let chunk_bytes = pointer.stream_bytes / u64::from(pointer.chunks.max(1));
        Some(chunk_bytes * u64::from(self.next_chunk.min(pointer.chunks)))
    }

    pub(crate) fn on_sent(&mut self, number: u32) {
        if number == self.next_chunk {
            self.next_chunk += 1;
        }
    }

    /// The member has proven its log up to `match_index`. Returns whether it had everything that was committed at the
    /// last call.
    pub(crate) fn note_progress(
        &mut self,
        match_index: Index,
        committed: Index,
        now_ns: u64,
    ) -> bool {
        if match_index > self.match_index {
            let missing = committed.number().saturating_sub(match_index.number());
            let was_silent = now_ns - self.matched_ns >= LAG_SAMPLE_NS / 2;
            self.lag_trend.compare(missing, was_silent, now_ns);
            self.match_index = match_index;
            self.matched_ns = now_ns;
        }
        let before = std::mem::replace(&mut self.committed, committed);
        match_index >= before
    }

    /// Does the member begin again and again, as on a disk without space for the state?
    pub(super) fn is_stuck(&self, now_ns: u64) -> bool {
        self.checkpoint.is_some() && now_ns - self.advanced_ns > STREAM_TIMEOUT_NS
    }

    /// Has the member the state, and falls behind all the same? It does not if it only was away.
    pub(super) fn is_falling_behind(&self) -> bool {
        self.checkpoint.is_none() && self.lag_trend.is_not_shrinking
    }

    /// Has the member stopped asking for chunks or, once it has the state, stopped catching up?
    pub(crate) fn has_timed_out(&self, now_ns: u64) -> bool {
        let since_ns = match self.checkpoint {
            Some(_) => self.asked_ns,
            None => self.asked_ns.max(self.matched_ns),
        };
        now_ns.saturating_sub(since_ns) > STREAM_TIMEOUT_NS
    }

    /// The log behind this index must stay for the member.
    pub(super) fn needs_log_from(&self) -> Index {
        match self.checkpoint {
            Some(_) => self.at.index,
            None => self.at.index.max(self.match_index),
        }
    }
}

/// Members that had the state, and then did not keep up with the log. Each waits for the next state, and the next time
/// twice as long: otherwise it would cost the others all of it again and again.
#[derive(Debug, Default)]
pub(super) struct StreamBackoffs(Vec<StreamBackoff>);

#[derive(Debug)]
struct StreamBackoff {
    member: ReplicaNumber,
    pause_ns: u64,
    until_ns: u64,
}

impl StreamBackoffs {
    /// A member did not keep up.
    pub(crate) fn add(&mut self, member: ReplicaNumber, now_ns: u64) {
        let at = self.0.iter().position(|known| known.member == member);
        let before_ns = at.map(|at| self.0.swap_remove(at).pause_ns);
        let pause_ns = before_ns.map_or(STREAM_BACKOFF_NS_MIN, |it| 2 * it);
        let pause_ns = pause_ns.min(STREAM_BACKOFF_NS_MAX);
        self.0.push(StreamBackoff {
            member,
            pause_ns,
            until_ns: now_ns + pause_ns,
        });
    }

    /// Must this member wait for the next state?
    pub(super) fn must_wait(&self, member: ReplicaNumber, now_ns: u64) -> bool {
        let mut known = self.0.iter();
        known.any(|known| known.member == member && now_ns < known.until_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_does_not_keep_up_waits_longer_each_time() {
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
