//! Takes, transfers and installs checkpoints (Raft's snapshots).
//!
//! A checkpoint is the state of a group at a log index. It lets the log *release* (discard) the entries up to that
//! index, which would otherwise fill the disk. A member that still needs released entries gets the checkpoint instead.
//! That transfer is called a *stream*.
//!
//! A checkpoint is stored in the shard's log, as a series of chunks followed by a *pointer* record that completes it. A
//! state machine may also keep log entries as part of its state. The checkpoint does not contain these *kept entries*,
//! but lists them in its *live set*.
//!
//! The leader offers a checkpoint, and the receiver requests the chunks that it lacks, a few at a time. So a stream
//! resumes after a lost connection, or with another leader that has the same checkpoint.
//!
//! | Task                                  | Modules                                                              |
//! |---------------------------------------|----------------------------------------------------------------------|
//! | Take a checkpoint, release entries    | `requests`, `writing`, `encoding`, `delivery`, `release`             |
//! | Send a stream                         | `sending`, `outgoing_stream`                                         |
//! | Receive a stream                      | `receiving`, `incoming_stream`, `decoding`, `fetching`, `installing` |
//! | Make a backup                         | `holds`, `pins`, `digest`, `reading`                                 |
//! | Restore a backup into a new group     | `restoring`                                                          |
//! | Decode large checkpoints at startup   | `builds`                                                             |
//! | Recover a state from a stopped node   | `replay`                                                             |
//! | Limit encoding and decoding threads   | `worker_limit`                                                       |
//!
//! Invariants:
//!
//! * A replica writes its own checkpoint or receives one, but not both at once, because the log holds only one
//!   unfinished checkpoint per group.
//! * A replica completes its own checkpoint only after it has verified that the bytes can be decoded.
//! * A stream leaves the receiver's stored state valid until a single record switches to the new state.

mod builds;
mod decoding;
mod delivery;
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
use crate::storage::Sequence;
use crate::storage::SpaceLevel;
use incoming_stream::IncomingStream;
use margay_machine::LiveSet;
use margay_raft::Round;
use margay_types::Index;
use outgoing_stream::{OutgoingStream, StreamBackoffs};
use std::cell::Cell;
use std::rc::Rc;
use worker_limit::WorkerLimit;
use writing::CheckpointWrite;

pub(crate) use builds::MachineBuilds;
pub(crate) use decoding::{DecodeFailure, DecodedState};
pub(crate) use encoding::EncodedPiece;
pub(crate) use holds::{BackupHold, on_hold_step};
pub(crate) use incoming_stream::StreamNumber;
pub(crate) use pins::{Pins, expire_pins};
pub(crate) use reading::on_read_for_backup;
pub(crate) use release::flag_groups_for_checkpoint;
pub use replay::{Replay, StoredReplica};
pub(crate) use sending::lacks_replicating_quorum;

/// One replica's newest checkpoint, and the checkpoint that it is writing or receiving.
#[derive(Default)]
pub(crate) struct Checkpoints {
    writing: Option<Box<CheckpointWrite>>,
    /// The index of the newest complete checkpoint, or zero if there is none.
    newest: Index,
    /// The size of the newest complete checkpoint.
    newest_bytes: u64,
    /// A size estimate from an attempt to write a checkpoint that ran out of space: the bytes written, plus one chunk.
    /// It is reset to zero when a later checkpoint has been written.
    abandoned_bytes: u64,
    /// The state size that the machine had reported for an abandoned attempt. It is only recorded if the report turned
    /// out to be too low.
    abandoned_state_bytes: Option<u64>,
    /// The state size that the machine reported for the newest checkpoint. `None` if that checkpoint was received, or
    /// recovered from disk.
    newest_state_bytes: Option<u64>,
    /// Whether the group's current machine version and cluster version are recorded on disk, where a restart would find
    /// them. The record is in the newest checkpoint, or else in the record of the replica's creation. Under the first
    /// cluster version (`Rules::FIRST`), no versions are recorded.
    are_versions_stored: bool,
    /// Whether a checkpoint is wanted although none is due, usually because this group prevents the log from freeing a
    /// segment. The next run of the housekeeping task clears the flag.
    is_checkpoint_requested: bool,
    /// The time since which a checkpoint has been postponed because the machine has overdue timers.
    delayed_since_ns: Option<u64>,
    /// The checkpoint that this replica is receiving.
    incoming: Option<Box<IncomingStream>>,
    /// The time until which offers of a checkpoint are ignored, for example because the last stream ran out of disk
    /// space.
    ignore_offers_until_ns: u64,
    /// The most recent reason why a received checkpoint could not be used. A restore from a backup reports it.
    unusable_reason: Option<Box<str>>,
}

/// The conditions that make the next checkpoint due. They are reset when the machine is replaced.
#[derive(Debug, Default)]
pub(crate) struct CheckpointTriggers {
    /// The number of bytes that the group has appended to the log since the last checkpoint began.
    appended_bytes: u64,
    /// Whether an operator has made the machine skip something since the last checkpoint began: a failing callback, or
    /// kept entries that are lost.
    has_applied_skip: bool,
    /// The largest state size that was sampled since the last checkpoint began.
    peak_bytes: u64,
    /// Whether the state is much smaller than `peak_bytes` (see `on_size`).
    has_shrunk: bool,
    /// Whether this replica needs a newer checkpoint than its leader has offered. That is the case if its machine has
    /// stopped at an entry after the offered checkpoint.
    needs_newer_state: bool,
}

impl CheckpointTriggers {
    /// Records that the group has appended a record of `record_bytes` bytes to the log.
    pub(crate) fn on_appended(&mut self, record_bytes: usize) {
        self.appended_bytes += record_bytes as u64;
    }

    /// Records that the machine has skipped a callback or lost entries, as an operator ordered. A checkpoint is then
    /// due.
    pub(crate) fn on_skip(&mut self) {
        self.has_applied_skip = true;
    }

    /// Records the state size that the machine reports. A checkpoint is due if the state has shrunk from its peak by at
    /// least a quarter, and by at least `min_drop_bytes`.
    pub(crate) fn on_size(&mut self, state_bytes: u64, min_drop_bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(state_bytes);
        self.has_shrunk = self.peak_bytes - state_bytes >= min_drop_bytes.max(self.peak_bytes / 4);
    }
}

/// A leader's streams to the members that need its checkpoint, and the members' requests for a new checkpoint.
#[derive(Debug, Default)]
pub(crate) struct OutgoingStreams {
    outgoing: Vec<OutgoingStream>,
    /// The members that must wait before they are offered another checkpoint.
    backoffs: StreamBackoffs,
    /// Whether a member needs a new checkpoint, either to receive it or to free space in its own log.
    is_checkpoint_wanted: bool,
    /// The heartbeat round that tells the members that the latest checkpoint entry is committed.
    ///
    /// A member responds to this round before it applies the entry, so its response may still ask for a checkpoint. The
    /// leader ignores such requests up to and including this round, if the member's machine is running.
    announcing_round: Option<Round>,
}

/// The checkpoint bookkeeping that all groups of a shard share.
#[derive(Debug, Default)]
pub(crate) struct CheckpointWorkers {
    encoders: WorkerLimit,
    /// How many of the checkpoints that wait for an encoder are for backups.
    waiting_for_backup: Rc<Cell<usize>>,
    decoders: WorkerLimit,
    /// The number of the incoming stream that began most recently.
    last_stream: StreamNumber,
    /// The total size of the chunks that this shard has written for its own checkpoints. Backups use it as a sign of
    /// progress.
    written_bytes: u64,
    /// The last durable batch of the log, for the tasks that deliver chunks.
    durable: Rc<Cell<Sequence>>,
}

impl CheckpointWorkers {
    /// Called when all batches of the log up to `durable` are durable.
    pub(super) fn on_durable(&self, durable: Sequence) {
        self.durable.set(durable);
    }
}

/// The periodic checkpoint work of a group. It advances streams, releases entries that a checkpoint has replaced, and
/// continues the checkpoint that is being written. If a new checkpoint is needed, it proposes one, asks the leader for
/// one, or takes one locally.
impl Task for Checkpoints {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.is_writing_checkpoint()
            || group.has_entries_below_checkpoint()
            || group.replica.wants_checkpoint()
            || group.needs_versioned_checkpoint()
            || group.checkpoints.incoming.is_some()
            || group.log_needed_by_streams().is_some()
            || group
                .leader_state()
                .is_some_and(|it| it.backup_hold.is_active())
            || (group.is_leading() && group.wants_checkpoint(false))
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        if let Some(mut leader) = group.as_leader() {
            leader.state.backup_hold.clear_if_expired(context.now_ns);
            leader.run_streams(context);
        }
        group.run_incoming(context);
        group.release_entries(context);
        group.schedule_next_piece(context);
        let is_checkpoint_requested =
            std::mem::take(&mut group.checkpoints.is_checkpoint_requested)
                && !group.should_delay_checkpoint(context);
        if is_checkpoint_requested {
            group.checkpoint_locally_if_stuck(context);
        }
        // A checkpoint that only records versions frees nothing. On a full disk, it would take the space that is needed
        // to delete something.
        let records_versions = group.needs_versioned_checkpoint()
            && context.log.space_level() == SpaceLevel::Free
            && !context.peers.is_any_full();
        let is_checkpoint_requested = is_checkpoint_requested || records_versions;
        if !group.postpones_checkpoints_for_backup(context) {
            let take_request =
                |leader: Leader<'_>| std::mem::take(&mut leader.state.streams.is_checkpoint_wanted);
            let is_wanted_by_member = group.as_leader().is_some_and(take_request);
            if group.wants_checkpoint(is_checkpoint_requested || is_wanted_by_member)
                && let Some(mut leader) = group.as_leader()
            {
                leader.propose_checkpoint(context);
            }
        }
        group.update_checkpoint_request(is_checkpoint_requested);
    }
}

impl Checkpoints {
    /// Returns the index of the newest checkpoint whose pointer was written to the log. The pointer may not be durable
    /// yet.
    pub(crate) const fn newest(&self) -> Index {
        self.newest
    }

    /// Returns the index of the newest checkpoint. This is an alias of `newest`.
    pub(crate) fn index(&self) -> Index {
        self.newest
    }

    /// Returns the estimated size of the next checkpoint, based on the newest checkpoint and on any later attempt that
    /// ran out of space.
    pub(crate) fn bytes(&self) -> u64 {
        self.newest_bytes.max(self.abandoned_bytes)
    }

    /// Creates the bookkeeping without a checkpoint. If the replica has one on disk, call `on_restored` next.
    pub(crate) fn new(are_versions_stored: bool) -> Self {
        Self {
            are_versions_stored,
            ..Self::default()
        }
    }

    /// Records that the group's cluster version or machine version may have been raised. The versions on disk are then
    /// out of date until the next checkpoint, so a restart needs a binary that still supports the old versions.
    pub(crate) fn on_versions_raised(&mut self) {
        self.are_versions_stored = false;
        if let Some(writing) = &mut self.writing {
            writing.is_versioned = false;
        }
    }

    /// Records the checkpoint that the replica has just installed, or was recovered from at startup. `newest` is its
    /// index, or zero if the replica had no checkpoint at startup.
    pub(crate) fn on_restored(&mut self, newest: Index, bytes: u64) {
        self.newest = newest;
        self.newest_bytes = bytes;
        self.newest_state_bytes = None;
    }

    /// Cancels the encoder of the checkpoint that is being written, if any. Called when the replica is deactivated.
    pub(crate) fn stop_encoder(&self) {
        if let Some(writing) = &self.writing {
            writing.flow.is_cancelled.set(true);
        }
    }

    /// Returns how many bytes the group must append before a checkpoint is due.
    fn trigger_bytes(&self, session_count: usize) -> u64 {
        CHECKPOINT_TRIGGER_BYTES
            .max(self.newest_bytes * CHECKPOINT_TRIGGER_FACTOR)
            .max(session_count as u64 * CHECKPOINT_TRIGGER_BYTES_PER_SESSION)
    }
}

impl Group {
    /// Returns whether this replica is receiving a checkpoint, from its leader or from a backup.
    pub(crate) fn is_receiving_state(&self) -> bool {
        self.checkpoints.incoming.is_some()
    }

    /// Requests a checkpoint although none is due, and schedules the group's housekeeping task to act on the request.
    pub(crate) fn request_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.checkpoints.is_checkpoint_requested = true;
        context.housekeeping.add_periodic(self.id());
    }

    /// Estimates the current size of the state, assuming that all bytes appended since the last checkpoint were added
    /// to it.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.state_bytes_at_checkpoint() + self.bytes_since_checkpoint()
    }

    /// Returns the number of bytes that the group has appended since the last checkpoint began, or since the machine
    /// was created, if that was later.
    pub(crate) fn bytes_since_checkpoint(&self) -> u64 {
        self.machine.triggers.appended_bytes
    }

    /// Returns the size of the newest checkpoint, plus the size of its kept entries.
    pub(crate) fn state_bytes_at_checkpoint(&self) -> u64 {
        self.checkpoints.newest_bytes + self.kept.live_at_checkpoint().bytes()
    }

    /// Ignores offers of a checkpoint for `STREAM_UNREADABLE_RETRY_NS`. Called after a failure that another stream
    /// would only repeat.
    pub(crate) fn ignore_offers<S: Environment>(&mut self, context: &ShardContext<S>) {
        self.checkpoints.ignore_offers_until_ns = context.now_ns + STREAM_UNREADABLE_RETRY_NS;
    }

    /// Returns the index and the live set of each checkpoint that is retained for a stream or a backup.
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

    /// Abandons the checkpoint that is being received or written. Called when the replica is set aside, which means
    /// that it stays on disk but no longer takes part in its group.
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
