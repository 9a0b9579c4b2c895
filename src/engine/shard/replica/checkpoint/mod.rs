//! Checkpoints: the state of a group at an index, as bytes in the log. They let the log forget the entries before them,
//! and they refill a member that needs entries which the others have released.
//!
//! ```text
//!   own      requests ─ writing ─ encoding ──> chunks and a pointer in the log ──> release of the covered entries
//!
//!   stream   leader: sending, outgoing ── Offer ─────────────────────> member: receiving, incoming
//!            (pins checkpoint and log)  <── Ask, some chunks at a time ──  (chunks go into its log)
//!                                       ── Chunk ──> ...                   all there: decoding, fetching, installing
//!
//!   backup   holds, pins, digest ── reading ──> operator ──> restoring: one member of a new group takes a stream
//!            replay: the state of a replica in the files of a stopped node
//! ```
//!
//! The member writes the chunks beside its present state, and switches with one record. It asks for what it lacks, so a
//! stream goes on after a lost connection, and with another leader that has the same checkpoint.

mod builds;
mod decoding;
mod digest;
mod encoding;
mod fetching;
mod holds;
mod incoming_stream;
mod installing;
mod outgoing_stream;
mod pins;
mod reading;
mod receiving;
mod release;
mod replay;
mod requests;
mod restoring;
mod sending;
mod worker_limit;
mod writing;

use crate::limits::{
    CHECKPOINT_TRIGGER_BYTES, CHECKPOINT_TRIGGER_BYTES_PER_SESSION, CHECKPOINT_TRIGGER_FACTOR,
    STREAM_UNREADABLE_RETRY_NS,
};
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext, Task};
use incoming_stream::IncomingStream;
use margay_machine::LiveSet;
use margay_raft::Round;
use margay_types::Index;
use outgoing_stream::{OutgoingStream, StreamBackoffs};
use worker_limit::WorkerLimit;
use writing::CheckpointWrite;

pub(crate) use builds::MachineBuilds;
pub(crate) use decoding::{DecodeFailure, DecodedState};
pub(crate) use encoding::EncodedPiece;
pub(crate) use holds::{BackupHold, on_hold_step};
pub(crate) use incoming_stream::StreamNumber;
pub(crate) use pins::{Pins, end_pins};
pub(crate) use reading::on_read_for_backup;
pub(crate) use release::mark_segment_holders;
pub use replay::{Replay, StoredReplica};
pub(crate) use sending::waits_for_stream;

/// The checkpoints of one replica.
#[derive(Default)]
pub(crate) struct Checkpoints {
    writing: Option<Box<CheckpointWrite>>,
    /// The index of the newest complete checkpoint. `newest_bytes` is its size.
    newest: Index,
    newest_bytes: u64,
    /// The size at which a checkpoint was given up for lack of space. The next one needs more than this.
    abandoned_bytes: u64,
    /// The size that the machine told then, if that was too low.
    abandoned_state_bytes: Option<u64>,
    /// The size that it told for the newest checkpoint, if that was written here.
    newest_state_bytes: Option<u64>,
    /// Does the checkpoint or `created` record that a restart would load contain the versions that are in force? Under
    /// the first rules it records none.
    is_versioned: bool,
    /// Do entries of this group prevent the log from freeing a segment? Holds for one visit.
    holds_space: bool,
    /// Since when a checkpoint waits for a backlog of timers.
    delayed_since_ns: Option<u64>,
    /// The state that this replica receives, if its log lacks what the others have released.
    incoming: Option<Box<IncomingStream>>,
    /// No state is received before this time, because the last one found no space.
    refill_after_ns: u64,
    /// Why the last state that arrived could not be used.
    unusable_reason: Option<Box<str>>,
}

/// What asks for the next checkpoint of one instance of a machine.
#[derive(Debug, Default)]
pub(crate) struct CheckpointTriggers {
    /// Bytes of records appended to the log since the last checkpoint.
    appended_bytes: u64,
    /// Was a skip applied since the last checkpoint began?
    has_skip: bool,
    /// The largest size that the machine has told since then.
    peak_bytes: u64,
    /// Is it much smaller now?
    has_shrunk: bool,
    /// Was the last state that the leader offered from before the entry that stopped the machine?
    needs_newer_state: bool,
}

impl CheckpointTriggers {
    /// A record of the group went into the log.
    pub(crate) fn on_appended(&mut self, record_bytes: usize) {
        self.appended_bytes += record_bytes as u64;
    }

    /// A skip was applied.
    pub(crate) fn on_skip(&mut self) {
        self.has_skip = true;
    }

    /// The machine tells the size of its state. A checkpoint is due if that has lost a quarter, and `worth_bytes`.
    pub(crate) fn on_size(&mut self, state_bytes: u64, worth_bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(state_bytes);
        self.has_shrunk = self.peak_bytes - state_bytes >= worth_bytes.max(self.peak_bytes / 4);
    }
}

/// What a leader sends to members that need its state.
#[derive(Debug, Default)]
pub(crate) struct OutgoingStreams {
    outgoing: Vec<OutgoingStream>,
    /// Members that wait for the next state.
    backoffs: StreamBackoffs,
    /// Does a member need a checkpoint: one to receive, or one that frees space in its log?
    is_checkpoint_wanted: bool,
    /// The round that tells members to apply the entry of the last checkpoint. They answer before they apply, so
    /// requests up to this round are already served.
    served_round: Option<Round>,
}

/// The threads of a shard for large states.
#[derive(Debug, Default)]
pub(crate) struct CheckpointWorkers {
    encoders: WorkerLimit,
    decoders: WorkerLimit,
    /// The last stream that began to arrive.
    last_stream: StreamNumber,
    /// The bytes of all chunks that this shard has written for its own checkpoints.
    written_bytes: u64,
}

/// Streams go on, covered entries are released, and the next checkpoint is continued, taken, proposed or asked for.
impl Task for Checkpoints {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.is_writing_checkpoint()
            || group.holds_covered_entries()
            || group.replica.wants_checkpoint()
            || group.needs_versioned_checkpoint()
            || group.checkpoints.incoming.is_some()
            || group.oldest_streamed_index().is_some()
            || group.leader_state().is_some_and(|it| it.hold.is_active())
            || (group.is_leading() && group.wants_checkpoint(false))
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        if let Some(mut leader) = group.as_leader() {
            leader.state.hold.forget_if_over(context.now_ns);
            leader.run_streams(context);
        }
        group.run_incoming(context);
        group.release_entries(context);
        group.continue_checkpoint(context);
        let holds_space =
            std::mem::take(&mut group.checkpoints.holds_space) && !group.delay_checkpoint(context);
        if holds_space {
            group.force_local_checkpoint(context);
        }
        if !group.is_quiet_for_backup(context) {
            let take_request =
                |leader: Leader<'_>| std::mem::take(&mut leader.state.streams.is_checkpoint_wanted);
            let is_requested = group.as_leader().is_some_and(take_request);
            if group.wants_checkpoint(holds_space || is_requested)
                && let Some(mut leader) = group.as_leader()
            {
                leader.propose_checkpoint(context);
            }
        }
        group.ask_for_checkpoint(holds_space || group.needs_versioned_checkpoint());
    }
}

impl Checkpoints {
    /// The index of the newest checkpoint on disk.
    pub(crate) const fn newest(&self) -> Index {
        self.newest
    }

    /// The newest checkpoint whose pointer is in the log.
    pub(crate) fn index(&self) -> Index {
        self.newest
    }

    /// The estimated size of the next checkpoint.
    pub(crate) fn bytes(&self) -> u64 {
        self.newest_bytes.max(self.abandoned_bytes)
    }

    /// The state of a replica without a checkpoint: a restart begins from its `created` record.
    pub(crate) fn new(is_versioned: bool) -> Self {
        Self {
            is_versioned,
            ..Self::default()
        }
    }

    /// Other versions are in force now. Until the next checkpoint, a restart needs a binary that has the old ones.
    pub(crate) fn on_versions_raised(&mut self) {
        self.is_versioned = false;
        if let Some(writing) = &mut self.writing {
            writing.is_versioned = false;
        }
    }

    /// The replica was recovered from the checkpoint at `newest`, or from its creation if that is `ZERO`.
    pub(crate) fn on_restored(&mut self, newest: Index, bytes: u64) {
        self.newest = newest;
        self.newest_bytes = bytes;
        self.newest_state_bytes = None;
    }

    /// The replica ends, so the encoder of its checkpoint need not go on.
    pub(crate) fn stop_encoder(&self) {
        if let Some(writing) = &self.writing {
            writing.flow.is_cancelled.set(true);
        }
    }

    /// When this many bytes of entries were appended, a checkpoint is due.
    fn trigger_bytes(&self, session_count: usize) -> u64 {
        CHECKPOINT_TRIGGER_BYTES
            .max(self.newest_bytes * CHECKPOINT_TRIGGER_FACTOR)
            .max(session_count as u64 * CHECKPOINT_TRIGGER_BYTES_PER_SESSION)
    }
}

impl Group {
    /// Is the checkpoint of another replica on its way here?
    pub(crate) fn is_being_refilled(&self) -> bool {
        self.checkpoints.incoming.is_some()
    }

    /// The next visit proposes a checkpoint, or asks the leader for one.
    pub(crate) fn want_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.checkpoints.holds_space = true;
        context.housekeeping.add(self.id());
    }

    /// How much the state has, or may have by now.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.state_bytes_at_checkpoint() + self.bytes_since_checkpoint()
    }

    /// What was appended since the last checkpoint began.
    pub(crate) fn bytes_since_checkpoint(&self) -> u64 {
        self.machine.triggers.appended_bytes
    }

    /// The size of the newest checkpoint, with the entries that it keeps.
    pub(crate) fn state_bytes_at_checkpoint(&self) -> u64 {
        self.checkpoints.newest_bytes + self.kept.live_at_checkpoint().bytes()
    }

    /// The state of another replica would be of no use for a while.
    pub(crate) fn delay_refill<S: Environment>(&mut self, context: &ShardContext<S>) {
        self.checkpoints.refill_after_ns = context.now_ns + STREAM_UNREADABLE_RETRY_NS;
    }

    /// The live sets of the checkpoints that are kept for members and backups, each with its index.
    pub(crate) fn pinned_live_sets<'a>(
        &'a self,
        pins: &'a Pins,
    ) -> impl Iterator<Item = (Index, &'a LiveSet)> {
        let streams = self
            .leader_state()
            .into_iter()
            .flat_map(|it| &it.streams.outgoing);
        streams
            .map(|stream| (stream.at.index, &stream.live))
            .chain(pins.live_sets(self.id()))
    }

    /// The replica is set aside. It forgets the checkpoints that it was receiving and writing.
    pub(crate) fn drop_checkpoint_work<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.drop_incoming(context);
        self.checkpoints.writing = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_sessions_make_checkpoints_rarer() {
        let trigger_mib = |sessions| Checkpoints::default().trigger_bytes(sessions) >> 20;
        assert_eq!([0, 16_384, 65_536].map(trigger_mib), [64, 64, 256]);
    }
}
