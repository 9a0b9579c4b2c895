//! Writes a checkpoint (a snapshot of a group's state) into the log, so that earlier entries can be discarded.
//!
//! A state can be large, and the group must keep serving while it is written. A checkpoint therefore takes these steps:
//!
//! 1. The state is frozen, usually because a `Checkpoint` entry was applied.
//! 2. An encoder (see `encoding`) turns it into *pieces*: chunks of bytes, followed by an end marker.
//! 3. The chunks are appended to the log, one per iteration of the shard's event loop.
//! 4. A *pointer* record completes the checkpoint.
//! 5. Once a later write confirms that the pointer is durable, the entries up to the checkpoint may be discarded.
//!
//! The chunks contain the record of the group's creation, its configuration, and the state of the machine and of its
//! *host*. The host runs the machine, and manages its sessions and timers. A machine may retain log entries as part of
//! its state. These *kept entries* are listed in the checkpoint, but not copied into it.
//!
//! Replicas normally take checkpoints at the same indexes, because a log entry triggers them. There are two exceptions:
//! * A replica that is still writing or receiving a checkpoint skips the new one.
//! * A replica that cannot wait for such an entry, for example because its log is full, takes a checkpoint by itself.
//!
//! A large state is written at the rate that the disk can spare (see `delivery`). The checkpoint becomes urgent if, for
//! example, the group's log grows quickly, so that it completes before the next one is due.

use crate::limits::{CHECKPOINT_CHUNK_BYTES, CHECKPOINT_TRIGGER_BYTES};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::delivery::{FlowControl, deliver};
use crate::shard::replica::checkpoint::digest::Digest;
use crate::shard::replica::checkpoint::encoding::{EncodeJob, EncodedPiece};
use crate::shard::replica::{Group, ShardContext};
use crate::shard::stored::checkpoint_format;
use crate::storage::payload::{
    CHUNK_HEADER_BYTES, CheckpointPointer, ChunkHeader, POINTER_BYTES, TailAction,
};
use crate::storage::{Disk, IoClass, SpaceLevel, record};
use margay_machine::{LiveSet, StopReason};
use margay_raft::Position;
use margay_types::{Index, Rules};
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

/// A state up to this size is encoded on the shard's thread, unless the previous checkpoint was larger. Encoding this
/// many bytes takes about a tenth of a millisecond.
const INLINE_ENCODE_BYTES_MAX: u64 = 64 << 10;

/// How long a checkpoint waits for space on a full disk before it is abandoned.
const SPACE_WAIT_NS_MAX: u64 = 5_000_000_000;

/// A checkpoint that is being written to the log.
pub(super) struct CheckpointWrite {
    pub(super) at: Position,
    /// The running hash of the machine's outputs up to `at`.
    pub(super) effect_chain: [u8; 16],
    /// The index of the configuration that is in force at `at`.
    pub(super) configuration: Index,
    /// The output of the encoder that has yet to be written.
    pub(super) pieces: VecDeque<EncodedPiece>,
    pub(super) flow: Rc<FlowControl>,
    /// The hash of the chunks that were written so far.
    pub(super) stream_hash: Xxh3,
    /// The total size of the chunks that were written so far.
    pub(super) stream_bytes: u64,
    chunks_written: u32,
    /// The estimated size of the complete checkpoint.
    expected_bytes: u64,
    /// The state size that the machine reported when it was frozen, not counting its kept entries. 0 if the machine
    /// reports no size.
    state_bytes: u64,
    /// The list of kept entries at the checkpoint, and the total bytes of the entries that the machine had stopped
    /// keeping by then.
    kept: (LiveSet, u64),
    /// The time since which the log has had no space for the next piece.
    pub(super) no_space_since_ns: Option<u64>,
    /// Whether the checkpoint records the group's current machine version and cluster version. It is copied to
    /// `Checkpoints::are_versions_stored` when the checkpoint is complete.
    pub(super) is_versioned: bool,
    /// The running size and hash of the state. Present only if a backup is waiting for this checkpoint.
    digest: Option<Digest>,
}

impl Group {
    pub(crate) fn is_writing_checkpoint(&self) -> bool {
        self.checkpoints.writing.is_some()
    }

    /// Returns whether a checkpoint may be requested now, and is expected to fit into `bytes_max` bytes. The machine
    /// must be running, and must have loaded its kept entries. The group must neither be receiving a checkpoint nor
    /// writing a large one.
    pub(crate) fn can_take_checkpoint(&self, bytes_max: u64) -> bool {
        let bytes = self.checkpoints.bytes();
        let is_writing_large = self.is_writing_checkpoint() && bytes > CHECKPOINT_TRIGGER_BYTES;
        let is_busy = is_writing_large || self.is_receiving_state() || self.is_rebuilding();
        self.machine.state.is_running()
            && !is_busy
            && (bytes <= bytes_max || self.has_shrunk_to(bytes_max))
    }

    /// Returns whether the state has shrunk enough for its checkpoint to fit into `bytes_max`. The size that the
    /// machine reports, plus the cached outputs of commands, must be at most half of `bytes_max`.
    ///
    /// An abandoned checkpoint may have shown that the machine understates its size. In that case, the reported size
    /// must also have halved since that attempt.
    fn has_shrunk_to(&self, bytes_max: u64) -> bool {
        let abandoned_size = self.checkpoints.abandoned_state_bytes;
        self.reported_state_bytes().is_some_and(|reported| {
            reported.saturating_add(self.machine.host.cached_bytes()) <= bytes_max / 2
                && abandoned_size.is_none_or(|abandoned_size| reported < abandoned_size / 2)
        })
    }

    /// Returns whether the newest checkpoint is larger than `bytes_min`, and the state has lost half of its size since.
    pub(super) fn has_halved_since_checkpoint(&self, bytes_min: u64) -> bool {
        let written_bytes = self.checkpoints.newest_bytes;
        let bytes_before = self.checkpoints.newest_state_bytes.unwrap_or(written_bytes);
        written_bytes > bytes_min
            && self
                .reported_state_bytes()
                .is_some_and(|it| it < bytes_before / 2)
    }

    /// Returns the state size that the machine reports, minus the size of its kept entries. Returns `None` if the
    /// machine reports no size.
    fn reported_state_bytes(&self) -> Option<u64> {
        let host = &self.machine.host;
        let kept_bytes = host.live().map_or(0, LiveSet::bytes);
        Some(host.fullness()?.state_bytes.saturating_sub(kept_bytes))
    }

    /// Estimates the disk space that the next checkpoint needs. While a checkpoint is being written, the estimate
    /// covers its unwritten part and the growth of the state since it began.
    pub(crate) fn next_checkpoint_bytes(&self) -> u64 {
        if let Some(writing) = &self.checkpoints.writing {
            // Once complete, this checkpoint replaces the previous one, which frees about as much space as it took. The
            // checkpoint after it then needs extra space only for the data that was appended in the meantime.
            return writing.expected_bytes.saturating_sub(writing.stream_bytes)
                + self.bytes_since_checkpoint();
        }
        let known_bytes = self.checkpoints.bytes();
        // A machine reports its memory use, which can be several times its encoded size if it holds many small values.
        // So cap the estimate at the last checkpoint's size plus the bytes appended since.
        self.reported_state_bytes().map_or(known_bytes, |reported| {
            reported
                .saturating_add(self.machine.host.cached_bytes())
                .min(known_bytes + self.bytes_since_checkpoint())
        })
    }

    /// Starts a checkpoint of the current state, unless a checkpoint is being written or received.
    pub(super) fn begin_checkpoint<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
    ) {
        if self.checkpoints.writing.is_some() || self.checkpoints.incoming.is_some() {
            return;
        }
        let expected_bytes = self.next_checkpoint_bytes();
        self.machine.triggers.appended_bytes = 0;
        self.machine.triggers.has_applied_skip = false;
        self.machine.triggers.has_shrunk = false;
        self.machine.triggers.peak_bytes =
            self.machine.host.fullness().map_or(0, |it| it.state_bytes);
        self.checkpoints.delayed_since_ns = None;
        let frozen = match self.machine.host.freeze() {
            Ok(frozen) => frozen,
            Err(stopped) => return self.on_checkpoint_failed(context, stopped.message),
        };
        let job = EncodeJob {
            preamble: checkpoint_format::encode_preamble(
                self.machine.host.rules(),
                self.identity.created(),
                self.identity.description(),
                &self.machine.applied_configuration,
            ),
            frozen,
            registry: context.registry.clone(),
        };
        let digest = context.pins.awaits(self.id(), at).then(|| {
            let history = self.machine.applied_configuration.1.history.clone();
            Digest::new(at, history, job.preamble.len())
        });
        let flow = Rc::new(FlowControl::new(digest.is_some()));
        let mut writing = CheckpointWrite {
            at,
            effect_chain: self.machine.host.chain(),
            configuration: self.machine.applied_configuration.0,
            pieces: VecDeque::new(),
            flow: Rc::clone(&flow),
            stream_hash: Xxh3::new(),
            stream_bytes: 0,
            chunks_written: 0,
            expected_bytes,
            state_bytes: self.reported_state_bytes().unwrap_or(0),
            kept: (
                self.machine.host.live().cloned().unwrap_or_default(),
                self.machine.host.released_bytes(),
            ),
            no_space_since_ns: None,
            digest,
            is_versioned: self.machine.host.rules() > Rules::FIRST,
        };
        let encoded = match S::Disk::HAS_THREADS {
            true if self.checkpoints.newest_bytes > INLINE_ENCODE_BYTES_MAX => None,
            true => job.run_inline(INLINE_ENCODE_BYTES_MAX),
            false => job.run_inline(u64::MAX),
        };
        match encoded {
            Some(pieces) => {
                // A state that is encoded at once is small, so it does not wait for the allowance.
                let bytes = pieces.iter().map(EncodedPiece::chunk_bytes).sum();
                let background = context.log.disk().background();
                background.charge_unpaced(IoClass::Checkpoint, bytes);
                writing.pieces = pieces.into();
            }
            None => {
                let (group, replica) = (self.id(), self.replica.number());
                let task = deliver::<S>(context, group, replica, job, flow);
                context.log.disk().spawn(Box::pin(task));
            }
        }
        self.checkpoints.writing = Some(Box::new(writing));
        context.memory.on_checkpoint(self.id(), self.memory_bytes());
    }

    /// Handles a state that cannot be encoded, or whose encoding fails a trial decode. The entries stay in the log, so
    /// no acknowledged command is lost. The machine is stopped, so that an operator intervenes before the log grows too
    /// long.
    fn on_checkpoint_failed<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        message: String,
    ) {
        self.drop_checkpoint(context);
        if self.machine.state.is_running() {
            let stopped = self.machine.host.stop_by(StopReason::Unkept, message);
            self.on_stopped(context, stopped);
            self.mark_ready(context);
        }
    }

    /// Queues a piece that the encoder has delivered, and schedules the group to write it. If the checkpoint was
    /// cancelled, discards the piece instead.
    pub(crate) fn on_encoded_piece<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        piece: EncodedPiece,
    ) {
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        if writing.flow.is_cancelled.get() {
            if !matches!(piece, EncodedPiece::Bytes(_)) {
                self.drop_checkpoint(context);
            }
            return;
        }
        writing.pieces.push_back(piece);
        self.schedule_apply(context);
    }

    /// Discards the checkpoint that is being written, with its chunks.
    fn drop_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.checkpoints.writing = None;
        context.log.discard_unfinished(self.id());
    }

    /// Decides anew whether the group's checkpoint is urgent, and schedules the group to write the next piece if one is
    /// queued. Called after each chunk, and periodically, because a checkpoint may wait long for the allowance.
    pub(super) fn schedule_next_piece<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(writing) = &self.checkpoints.writing else {
            return;
        };
        let is_log_outpacing = self.machine.triggers.appended_bytes * 2 > writing.stream_bytes;
        let needs_space = context.log.space_level() > SpaceLevel::Free
            || context.log.has_damaged_segments()
            || context.memory.must_hurry(self.id());
        // A checkpoint that waits for the encoder may be urgent, so it hurries this one. But a backup queues the
        // checkpoints of all its groups at once, and those must not outrun the allowance unless memory is short.
        let encoders = &context.workers.encoders;
        let holds_up_others = encoders.waiting() > context.workers.waiting_for_backup.get()
            || (encoders.waiting() > 0 && context.memory.must_hurry_any());
        let is_urgent = is_log_outpacing || needs_space || holds_up_others;
        writing.flow.is_urgent.set(is_urgent);
        if !writing.pieces.is_empty() {
            self.schedule_apply(context);
        }
    }

    /// Handles a lack of space for the next piece. Abandons the checkpoint if the disk is still short of space after
    /// `SPACE_WAIT_NS_MAX`.
    ///
    /// Waiting longer could deadlock: freeing space may require another group's checkpoint, which in turn may need the
    /// space that this checkpoint's chunks occupy.
    fn wait_for_space<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        let since_ns = *writing.no_space_since_ns.get_or_insert(context.now_ns);
        let has_timed_out = context.now_ns.saturating_sub(since_ns) > SPACE_WAIT_NS_MAX;
        if has_timed_out && context.log.space_level() > SpaceLevel::Free {
            self.cancel_for_space(context);
        }
    }

    /// Returns whether disk space is short, and the rest of the current checkpoint is not expected to fit. Continuing
    /// would then waste the log's reserve of disk space. The shard's groups need that reserve, for example to renew
    /// sessions.
    fn would_waste_reserve<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let (left_bytes, checkpoints) = (context.log.bytes_left_with_reserve(), &self.checkpoints);
        // Predict the encoded size by scaling the previous checkpoint's size by the change in the reported state size.
        // Skip the prediction if a checkpoint of the previous size would still fit.
        let reported_before = checkpoints
            .newest_state_bytes
            .filter(|it| *it > 0 && checkpoints.newest_bytes > left_bytes);
        let (Some(writing), Some(reported_before)) = (&checkpoints.writing, reported_before) else {
            return false;
        };
        let expected_bytes = u128::from(checkpoints.newest_bytes) * u128::from(writing.state_bytes)
            / u128::from(reported_before);
        context.log.space_level() > SpaceLevel::Free
            && !matches!(writing.pieces.back(), Some(EncodedPiece::End(_)))
            && expected_bytes > u128::from(writing.stream_bytes + left_bytes)
    }

    /// Cancels the checkpoint for lack of space, and records how large it had grown, to improve the next size estimate.
    fn cancel_for_space<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Some(writing) = &self.checkpoints.writing {
            self.checkpoints.abandoned_bytes = writing.stream_bytes + CHECKPOINT_CHUNK_BYTES as u64;
            if writing.stream_bytes > writing.state_bytes {
                self.checkpoints.abandoned_state_bytes = Some(writing.state_bytes);
            }
        }
        self.cancel_checkpoint(context);
    }

    /// Cancels the checkpoint that is being written. Its chunks are discarded once its encoder has stopped.
    pub(crate) fn cancel_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        writing.flow.is_cancelled.set(true);
        let has_encoder_ended = matches!(
            writing.pieces.back(),
            Some(EncodedPiece::End(_) | EncodedPiece::Cancelled)
        );
        writing.pieces.clear();
        if has_encoder_ended {
            self.drop_checkpoint(context);
        }
    }

    /// Writes the next piece of the current checkpoint, if there is one and the log has space for it. May cancel the
    /// checkpoint instead if disk space is short.
    pub(crate) fn write_next_piece<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        if self.would_waste_reserve(context) {
            return self.cancel_for_space(context);
        }
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        let piece_bytes = match writing.pieces.front() {
            Some(EncodedPiece::Bytes(chunk)) => CHUNK_HEADER_BYTES + chunk.len(),
            Some(EncodedPiece::End(_) | EncodedPiece::Cancelled) => POINTER_BYTES,
            None => return,
        };
        if !context
            .log
            .make_space_using_reserve(record::record_bytes(piece_bytes))
        {
            return self.wait_for_space(context);
        }
        let Some(piece) = writing.pieces.pop_front() else {
            return;
        };
        writing.no_space_since_ns = None;
        writing
            .flow
            .is_piece_pending
            .set(!writing.pieces.is_empty());
        match piece {
            EncodedPiece::Bytes(chunk) => {
                let header = ChunkHeader {
                    stream_epoch: context.log.stream_epoch(group),
                    number: writing.chunks_written,
                };
                let at = writing.at.index;
                let written = context.log.write_chunk(group, at, header, &chunk);
                writing.stream_hash.update(&chunk);
                writing.stream_bytes += chunk.len() as u64;
                writing.chunks_written += 1;
                if let Some(digest) = &mut writing.digest {
                    digest.add(&chunk);
                }
                context.workers.written_bytes += chunk.len() as u64;
                writing.flow.on_chunk_appended(context.log.newest());
                context.client_writes.on_background_appended(chunk.len());
                context.fail_on_error(written);
                self.schedule_next_piece(context);
            }
            EncodedPiece::End(Ok(())) => {
                // Discard old entries before writing the new pointer. Discarding up to the previous checkpoint requires
                // the term at that checkpoint's index, which only the previous pointer records.
                self.release_entries(context);
                self.write_pointer(context);
            }
            EncodedPiece::End(Err(message)) => self.on_checkpoint_failed(context, message),
            EncodedPiece::Cancelled => self.drop_checkpoint(context),
        }
    }

    /// Completes a checkpoint whose chunks are all in the log.
    fn write_pointer<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        let Some(writing) = self.checkpoints.writing.take() else {
            return;
        };
        let pointer = CheckpointPointer {
            at: writing.at,
            floor: context.log.floor(group),
            stream_epoch: context.log.stream_epoch(group),
            install_sequence: 0,
            stream_bytes: writing.stream_bytes,
            chunk_count: writing.chunks_written,
            replica: self.identity.created().replica,
            tail_action: TailAction::Keep,
            stream_hash: writing.stream_hash.digest128().to_le_bytes(),
            live_hash: [0; 16],
            effect_chain: writing.effect_chain,
        };
        let written = context
            .log
            .write_pointer(group, &pointer, writing.configuration);
        context.fail_on_error(written);
        self.checkpoints.newest = writing.at.index;
        self.checkpoints.newest_bytes = writing.stream_bytes;
        self.checkpoints.abandoned_bytes = 0;
        self.checkpoints.abandoned_state_bytes = None;
        self.checkpoints.newest_state_bytes = Some(writing.state_bytes);
        self.checkpoints.are_versions_stored = writing.is_versioned;
        self.on_live_set_written(context, writing.kept.0, writing.kept.1);
        if let Some(digest) = writing.digest {
            self.fill_pins(context, digest);
        }
    }
}
