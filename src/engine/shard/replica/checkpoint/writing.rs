//! Checkpoints: the state at an index is written as chunks into the log, so that earlier entries can be released.
//!
//! ```text
//!   leader appends `Checkpoint` ─ applied at C ─> frozen ─> encoded ─> chunk 0 .. n-1, one per turn ─> pointer
//!                                                 (see `encoding`)                                      │ covered
//!                                entries up to min(C, stable index) leave the index <───────────────────┘
//! ```
//!
//! The stream contains the creation of the group, the members in force at C, and the host part of the machine. All
//! replicas take checkpoints at the same indexes, because the request is an entry in the log. A replica that still
//! writes an earlier checkpoint skips the new one. There is one exception: a replica whose log accepts no more entries
//! cannot wait for such an entry, so it takes a checkpoint by itself.
//!
//! **A large state** is written slowly, to leave the disk to other groups, but never more slowly than its own group
//! appends. So it is complete before the next checkpoint is due.

use crate::limits::{CHECKPOINT_CHUNK_BYTES, CHECKPOINT_TRIGGER_BYTES};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::digest::Digest;
use crate::shard::replica::checkpoint::encoding::{EncodeJob, EncodedPiece, FlowControl, deliver};
use crate::shard::replica::{Group, ShardContext};
use crate::shard::stored::checkpoint_format;
use crate::storage::payload::{
    CHUNK_HEADER_BYTES, CheckpointPointer, ChunkHeader, POINTER_BYTES, TailAction,
};
use crate::storage::{Disk, SpaceLevel, record};
use margay_machine::{LiveSet, StopReason};
use margay_raft::Position;
use margay_types::{Index, Rules};
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

/// States up to this size are encoded on the shard's thread. That takes about a tenth of a millisecond.
const INLINE_ENCODE_BYTES_MAX: u64 = 64 << 10;

/// How long a checkpoint waits for space on a full disk before it is given up.
const WITHOUT_SPACE_NS_MAX: u64 = 5_000_000_000;

/// A checkpoint that is being written to the log.
pub(super) struct CheckpointWrite {
    pub(super) at: Position,
    pub(super) effect_chain: [u8; 16],
    pub(super) configuration: Index,
    pub(super) pieces: VecDeque<EncodedPiece>,
    pub(super) flow: Rc<FlowControl>,
    pub(super) stream_hash: Xxh3,
    pub(super) stream_bytes: u64,
    chunks_written: u32,
    /// About the size that it will have.
    expected_bytes: u64,
    /// The size that the machine told when it was frozen, without its kept entries; 0 if it tells none.
    state_bytes: u64,
    /// The entries that live at the checkpoint, and the bytes that were released up to there.
    kept: (LiveSet, u64),
    /// The time since which there is no space for the next piece.
    pub(super) without_space_ns: Option<u64>,
    /// See [`Checkpoints::is_versioned`].
    pub(super) is_versioned: bool,
    /// Only if a backup waits for this checkpoint.
    digest: Option<Digest>,
}

impl Group {
    /// Is a checkpoint being written?
    pub(crate) fn is_writing_checkpoint(&self) -> bool {
        self.checkpoints.writing.is_some()
    }

    /// Can the group take a checkpoint of at most `bytes_max`? Not while it is writing a large one.
    pub(crate) fn can_take_checkpoint(&self, bytes_max: u64) -> bool {
        let bytes = self.checkpoints.bytes();
        let is_writing_much = self.is_writing_checkpoint() && bytes > CHECKPOINT_TRIGGER_BYTES;
        let is_busy = is_writing_much || self.is_being_refilled() || self.is_rebuilding();
        self.machine.state.is_running()
            && !is_busy
            && (bytes <= bytes_max || self.has_shrunk_to(bytes_max))
    }

    /// Does the machine tell that its state fits twice into so many bytes? If its size has misled before, it must have
    /// halved since.
    fn has_shrunk_to(&self, bytes_max: u64) -> bool {
        let before = self.checkpoints.abandoned_state_bytes;
        self.reported_residual_bytes().is_some_and(|reported| {
            reported.saturating_add(self.machine.host.cached_bytes()) <= bytes_max / 2
                && before.is_none_or(|before| reported < before / 2)
        })
    }

    /// The size that the machine tells, without its kept entries.
    fn reported_residual_bytes(&self) -> Option<u64> {
        let host = &self.machine.host;
        let kept_bytes = host.live().map_or(0, LiveSet::bytes);
        Some(host.fullness()?.state_bytes.saturating_sub(kept_bytes))
    }

    /// About the bytes that the next checkpoint needs, or the rest of the one that is being written.
    pub(crate) fn next_checkpoint_bytes(&self) -> u64 {
        if let Some(writing) = &self.checkpoints.writing {
            // It frees as much as it takes, but the one after it also has what comes meanwhile.
            return writing.expected_bytes.saturating_sub(writing.stream_bytes)
                + self.bytes_since_checkpoint();
        }
        let known_bytes = self.checkpoints.bytes();
        // A machine tells the memory that it takes, which is several times the bytes of small values.
        self.reported_residual_bytes()
            .map_or(known_bytes, |reported| {
                reported
                    .saturating_add(self.machine.host.cached_bytes())
                    .min(known_bytes + self.bytes_since_checkpoint())
            })
    }

    /// Starts a checkpoint of the current state, unless one is being written.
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
        self.machine.triggers.has_skip = false;
        self.machine.triggers.has_shrunk = false;
        self.machine.triggers.peak_bytes =
            self.machine.host.fullness().map_or(0, |it| it.state_bytes);
        self.checkpoints.delayed_since_ns = None;
        let frozen = match self.machine.host.freeze() {
            Ok(frozen) => frozen,
            Err(stopped) => return self.on_checkpoint_failed(context, stopped.message),
        };
        let job = EncodeJob {
            preamble: checkpoint_format::preamble(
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
        let flow = Rc::new(FlowControl::default());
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
            state_bytes: self.reported_residual_bytes().unwrap_or(0),
            kept: (
                self.machine.host.live().cloned().unwrap_or_default(),
                self.machine.host.released_bytes(),
            ),
            without_space_ns: None,
            digest,
            is_versioned: self.machine.host.rules() > Rules::FIRST,
        };
        let encoded = match S::Disk::HAS_THREADS {
            true if self.checkpoints.newest_bytes > INLINE_ENCODE_BYTES_MAX => None,
            true => job.run_inline(INLINE_ENCODE_BYTES_MAX),
            false => job.run_inline(u64::MAX),
        };
        match encoded {
            Some(pieces) => writing.pieces = pieces.into(),
            None => {
                let (group, replica) = (self.id(), self.replica.number());
                let task = deliver::<S>(context, group, replica, job, flow);
                context.log.disk().spawn(Box::pin(task));
            }
        }
        self.checkpoints.writing = Some(Box::new(writing));
        context.memory.on_checkpoint(self.id(), self.memory_bytes());
    }

    /// The machine's state cannot be written to a checkpoint. Its entries stay, so no answered command is lost. The
    /// machine stops, so that an operator acts before there are too many entries.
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

    /// The encoder has delivered the next piece.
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
        context.log.drop_chunks(self.id());
    }

    /// Tries again to write the next piece of a checkpoint, if one is waiting.
    pub(super) fn continue_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let writing = self.checkpoints.writing.as_ref();
        if writing.is_some_and(|writing| !writing.pieces.is_empty()) {
            self.schedule_apply(context);
        }
    }

    /// There is no space for the next piece. On a full disk, this may last until another group takes a checkpoint, and
    /// the chunks of this one may occupy all the space there is. So it is given up after a while.
    fn wait_for_space<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        let since_ns = *writing.without_space_ns.get_or_insert(context.now_ns);
        let has_timed_out = context.now_ns.saturating_sub(since_ns) > WITHOUT_SPACE_NS_MAX;
        if has_timed_out && context.log.space_level() > SpaceLevel::Free {
            self.cancel_for_space(context);
        }
    }

    /// Is the checkpoint that is being written large, and far from its end, while only the last segments are left? It
    /// would use them up in vain, and no group of the shard could renew a session meanwhile.
    fn would_waste_reserve<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let (left_bytes, known) = (context.log.bytes_left_with_reserve(), &self.checkpoints);
        // Only an earlier large checkpoint shows what the size of the machine means in bytes.
        let reported_before = known
            .newest_state_bytes
            .filter(|it| *it > 0 && known.newest_bytes > left_bytes);
        let (Some(writing), Some(reported_before)) = (&known.writing, reported_before) else {
            return false;
        };
        let expected_bytes = u128::from(known.newest_bytes) * u128::from(writing.state_bytes)
            / u128::from(reported_before);
        context.log.space_level() > SpaceLevel::Free
            && !matches!(writing.pieces.back(), Some(EncodedPiece::End(_)))
            && expected_bytes > u128::from(writing.stream_bytes + left_bytes)
    }

    fn cancel_for_space<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Some(writing) = &self.checkpoints.writing {
            self.checkpoints.abandoned_bytes = writing.stream_bytes + CHECKPOINT_CHUNK_BYTES as u64;
            if writing.stream_bytes > writing.state_bytes {
                self.checkpoints.abandoned_state_bytes = Some(writing.state_bytes);
            }
        }
        self.cancel_checkpoint(context);
    }

    /// The checkpoint that is being written is not needed. It ends when its encoder has ended.
    pub(crate) fn cancel_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(writing) = &mut self.checkpoints.writing else {
            return;
        };
        writing.flow.is_cancelled.set(true);
        let is_over = matches!(
            writing.pieces.back(),
            Some(EncodedPiece::End(_) | EncodedPiece::Cancelled)
        );
        writing.pieces.clear();
        if is_over {
            self.drop_checkpoint(context);
        }
    }

    /// Writes the next piece of the current checkpoint, if there is one and the log has space for it.
    pub(crate) fn write_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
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
        writing.without_space_ns = None;
        writing.flow.is_full.set(!writing.pieces.is_empty());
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
                let is_ahead = self.machine.triggers.appended_bytes * 2 > writing.stream_bytes;
                let is_short = context.log.space_level() > SpaceLevel::Free
                    || context.log.has_damaged_segments()
                    || context.memory.must_hurry(group);
                let is_urgent = is_ahead || is_short || context.workers.encoders.has_waiters();
                writing.flow.is_urgent.set(is_urgent);
                context.fail_on_error(written);
                self.continue_checkpoint(context);
            }
            EncodedPiece::End(Ok(())) => {
                // This must come before the new pointer: while the old pointer is the newest, it alone records the term
                // at its index.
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
            first_origin: 0,
            stream_bytes: writing.stream_bytes,
            chunks: writing.chunks_written,
            replica: self.identity.created().replica,
            tail: TailAction::Keep,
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
        self.checkpoints.is_versioned = writing.is_versioned;
        self.on_live_set_written(context, writing.kept.0, writing.kept.1);
        if let Some(digest) = writing.digest {
            self.fill_pins(context, digest);
        }
    }
}
