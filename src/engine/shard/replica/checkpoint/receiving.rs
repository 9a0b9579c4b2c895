//! Receives a checkpoint (a snapshot) from the leader. Such a transfer is called a *stream*, and a `StreamMessage` is
//! one of its messages. An operator's upload of a backup is received as a stream too (see `restoring`).
//!
//! A member needs a checkpoint if it lacks entries that the leader has discarded, or if its state machine has stopped.
//! The leader offers the checkpoint, and the member requests its chunks and writes them to its log. The member's stored
//! state stays valid meanwhile. When all chunks are durable, the member decodes them in the background. Then `fetching`
//! gets any old log entries that the state refers to, and `installing` switches to the new state.
//!
//! The member may first have to *unload* its machine, which drops the old state from memory to make room for the new
//! state.

use crate::limits::{
    CHECKPOINT_CHUNK_BYTES, STREAM_NO_SPACE_TIMEOUT_NS, UNLOADED_FOR_REFILL_BYTES,
};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::catch_up::charge_received;
use crate::shard::replica::checkpoint::decoding::{DecodeFailure, DecodedState};
use crate::shard::replica::checkpoint::fetching::EntryFetch;
use crate::shard::replica::checkpoint::incoming_stream::{
    IncomingStream, ReceiveStage, StreamNumber, StreamSource,
};
use crate::shard::replica::checkpoint::restoring::has_space_for_restore;
use crate::shard::replica::pressure::memory::OfferOutcome;
use crate::shard::replica::{ColdResult, Group, ShardContext};
use crate::storage::payload::{CHUNK_HEADER_BYTES, ChunkHeader};
use crate::storage::{SpaceLevel, memory_left_for_group, record};
use margay_machine::StopReason;
use margay_raft::{Position, RefillMode};
use margay_types::{GroupId, Index, ReplicaNumber};
use margay_wire::peer::{StreamBody, StreamMessage, StreamOffer};

impl Group {
    /// Handles an offer, a request for chunks, or a chunk. Ignores messages from other terms.
    pub(crate) fn on_stream_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        message: &StreamMessage<'_>,
    ) {
        self.advance_ticks(context);
        let (from, at) = (message.envelope.from, message.at);
        if message.term != self.replica.term() {
            return;
        }
        match message.content {
            StreamBody::Offer(offer) => self.on_offer(context, from, at, offer),
            StreamBody::Ask { first, count } => {
                if let Some(mut leader) = self.as_leader() {
                    leader.on_chunks_wanted(context, from, at, first, count);
                }
            }
            StreamBody::Chunk { number, bytes } => self.on_chunk(context, at, number, bytes),
        }
    }

    /// Returns whether this replica should install the checkpoint at `at`.
    ///
    /// If the log lacks the entry at `at`, the checkpoint is normally needed. If the log has that entry, the checkpoint
    /// only helps a machine that has stopped at or before `at`.
    fn should_install(&self, at: Position) -> bool {
        let stopped = self.machine.state.stopped();
        // If this binary has refused to run the machine, another state would not help. The exception is a replica that
        // is still waiting for the checkpoint from which it starts.
        let is_refused =
            self.machine.state.is_unsupported_by_binary() && !self.needs_first_checkpoint();
        let is_refused = is_refused || self.is_log_mixed();
        match self.replica.refill_mode_at(at) {
            Some(RefillMode::ReplacesLog) => !is_refused,
            Some(RefillMode::KeepsLog) => {
                let covers_stop_entry = stopped.is_some_and(|stopped| at.index >= stopped.index);
                !is_refused
                    && covers_stop_entry
                    && !self.is_being_built()
                    && at.index >= self.checkpoints.newest
            }
            None => false,
        }
    }

    /// Returns whether this replica needs a checkpoint to get started. That is the case if it has applied nothing, and
    /// cannot build the group's initial state. Either the group is restored from a backup, or the replica joined later
    /// and was not given the group's initial settings.
    fn needs_first_checkpoint(&self) -> bool {
        let own = self.replica.number();
        let can_replay = self.identity.description().can_replay_from_start(own);
        self.machine.host.applied_index() == Index::ZERO && !can_replay
    }

    /// Handles the leader's offer of the checkpoint at `at`. Starts or resumes a stream, if this replica can use the
    /// checkpoint. A lack of memory or disk space may also make it ignore the offer.
    fn on_offer<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        at: Position,
        offer: StreamOffer,
    ) {
        let accepts_offers = context.now_ns >= self.checkpoints.ignore_offers_until_ns;
        if self.replica.leader() != Some(from) || offer.chunks == 0 || !accepts_offers {
            return;
        }
        if !self.replica.may_install_snapshot() {
            return;
        }
        self.replica.on_snapshot_offered(at);
        let stopped = self.machine.state.stopped();
        let is_offer_too_old = stopped.is_some_and(|it| {
            it.index > at.index && (it.reason != StopReason::Refused || self.is_unloaded())
        });
        if std::mem::replace(
            &mut self.machine.triggers.needs_newer_state,
            is_offer_too_old,
        ) && !is_offer_too_old
        {
            self.replica.set_wants_checkpoint(false);
        }
        if is_offer_too_old {
            // Run the housekeeping task, which asks the leader for a newer checkpoint. In an idle group, nothing else
            // would trigger it.
            context.housekeeping.add_periodic(self.id());
        }
        if !self.should_install(at) {
            return;
        }
        let now_ns = context.now_ns;
        // On a full disk, start no stream unless it replaces another. No chunk would fit, and the stream would block a
        // local checkpoint that may be about to free space.
        let is_disk_full = context.log.space_level() >= SpaceLevel::Hard
            && !self.may_use_reserve_for(context, offer.bytes);
        let is_refused = match &self.checkpoints.incoming {
            Some(it) if it.matches_offer(at, &offer) || !it.is_replaceable(now_ns) => false,
            None if is_disk_full => true,
            Some(_) | None => !self.free_memory_for(context, at, offer.bytes),
        };
        if is_refused {
            return;
        }
        match &mut self.checkpoints.incoming {
            Some(incoming) if incoming.matches_offer(at, &offer) => incoming.reset_requests(now_ns),
            Some(incoming) if !incoming.is_replaceable(now_ns) => return,
            Some(_) | None => {
                self.drop_incoming(context);
                if self.is_writing_checkpoint() {
                    // The log holds only one unfinished checkpoint per group. Cancel the local one, so that the
                    // leader's next offer can be accepted.
                    return self.cancel_checkpoint(context);
                }
                let number = context.workers.last_stream.advance();
                self.checkpoints.incoming =
                    Some(Box::new(IncomingStream::new(number, at, offer, now_ns)));
            }
        }
        self.ask_for_chunks(context);
        context.housekeeping.add_periodic(self.id());
    }

    /// Tries to free memory for an offered state of `bytes` bytes, and returns whether the stream may start. Unloads
    /// the current state if it is large or memory is short, so that the node need not hold both states.
    fn free_memory_for<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        bytes: u64,
    ) -> bool {
        if self.does_state_fit(context) {
            let is_replayed = self.machine.host.applied_index() >= self.replica.commit_index();
            self.reload_state.on_state_fits(is_replayed);
        }
        let is_memory_short = memory_left_for_group(context.log.disk(), self.id()) / 2 <= bytes;
        // When disk space is short, do not unload the machine, and do not prevent it from loading. The chunks need
        // space, and only a running machine can take a checkpoint to free some.
        if context.log.space_level() > SpaceLevel::Free {
            if self.machine.state.is_running() {
                return !is_memory_short;
            }
            if self.is_being_built() || (self.is_unloaded() && self.may_own_state_fit(context)) {
                return false;
            }
        }
        let is_large =
            self.memory_bytes() >= UNLOADED_FOR_REFILL_BYTES && self.id() != GroupId::SYSTEM;
        let must_unload = (is_memory_short || is_large) && self.machine.state.is_running();
        if must_unload && !self.unload(context) {
            return false;
        }
        if self.replica.refill_mode_at(at) == Some(RefillMode::ReplacesLog) {
            self.delay_reload(context);
        }
        let may_fit = self.may_offered_state_fit(context, bytes);
        if must_unload {
            context.notices.push(match may_fit {
                true => Notice::of_state_dropped(self.id()),
                false => Notice::of_state_not_fitting(self.id()),
            });
        }
        if !may_fit && !self.reload_state.has_attempts() {
            // A new replica has no state to unload. Mark it as unloaded anyway, so that its status shows that it is
            // waiting for memory.
            self.on_unloaded(context);
        }
        may_fit
    }

    /// Returns whether the log is full, and an incoming state of `bytes` bytes may use the log's reserve of disk space.
    ///
    /// A full log accepts no entries. In two cases, the replica can then only free space by installing a newer state:
    ///
    /// * The state refers to many old log entries. These *kept entries* stay on disk until later commands release them,
    ///   and a full log cannot receive those commands. The reserve may be used if the kept entries are larger than the
    ///   incoming state by more than a log segment.
    /// * The replica cannot apply its entries, and so cannot discard them. Either its machine is unloaded, or the
    ///   entries are not known to be committed. The reserve may be used if the incoming state fits into half a segment.
    pub(super) fn may_use_reserve_for<S: Environment>(
        &self,
        context: &ShardContext<S>,
        bytes: u64,
    ) -> bool {
        let segment_bytes = context.log.segment_bytes();
        let kept_bytes = self.kept.live_at_checkpoint().bytes();
        let cannot_apply =
            self.is_unloaded() || self.replica.last_index() > self.replica.commit_index();
        let is_justified =
            kept_bytes > segment_bytes + bytes || (cannot_apply && bytes <= segment_bytes / 2);
        is_justified && context.log.space_level() >= SpaceLevel::Hard
    }

    /// Abandons the incoming stream, if any, and discards its chunks.
    pub(super) fn drop_incoming<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.checkpoints.incoming.take().is_some() {
            context.log.discard_unfinished(self.id());
        }
    }

    fn ask_for_chunks<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(leader) = self.replica.leader() else {
            return;
        };
        if let Some(incoming) = &mut self.checkpoints.incoming
            && let Some((first, count)) = incoming.take_next_request()
        {
            let at = incoming.at;
            self.routing()
                .send_stream(context, leader, at, StreamBody::Ask { first, count });
        }
    }

    /// Writes the next chunk of the stream to the log, and requests more. If the log has no space, the chunk is dropped
    /// and requested again later. The log's reserve is meant for writes that free space, so a chunk uses it only if
    /// `may_use_reserve_for` allows that.
    pub(super) fn on_chunk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        number: u32,
        bytes: &[u8],
    ) {
        let (group, now_ns) = (self.id(), context.now_ns);
        let offered = self.checkpoints.incoming.as_ref().map(|it| it.offer.bytes);
        let may_use_reserve = offered.is_some_and(|bytes| self.may_use_reserve_for(context, bytes));
        let Some(incoming) = &mut self.checkpoints.incoming else {
            return;
        };
        let is_next = incoming.at == at && incoming.next_chunk == number;
        let is_expected = is_next && matches!(incoming.stage, ReceiveStage::Receiving);
        if !is_expected || bytes.len() > CHECKPOINT_CHUNK_BYTES {
            return;
        }
        let needed = record::record_bytes(CHUNK_HEADER_BYTES + bytes.len());
        let has_space = match may_use_reserve {
            true => context.log.make_space_for_repair(needed),
            false => context.log.space_level() < SpaceLevel::Hard && context.log.make_space(needed),
        };
        if !has_space {
            incoming.without_space_ns.get_or_insert(now_ns);
            return;
        }
        let header = ChunkHeader {
            stream_epoch: context.log.stream_epoch(group) + 1,
            number,
        };
        let batch = match context.log.write_chunk(group, at.index, header, bytes) {
            Ok(batch) => batch,
            Err(error) => return context.fail_on_error::<()>(Err(error)),
        };
        if incoming.source == StreamSource::Leader {
            charge_received(context, &self.replica, bytes.len());
        }
        if incoming.on_stored(bytes, batch, now_ns) {
            self.ask_for_chunks(context);
        } else {
            self.drop_incoming(context);
        }
    }

    /// Advances the incoming stream: repeats a request that has timed out, starts decoding when all chunks are durable,
    /// or tries to install the decoded state. Drops a stream that is obsolete, or has been out of space for too long.
    pub(super) fn run_incoming<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (group, now_ns) = (self.id(), context.now_ns);
        let Some(incoming) = &mut self.checkpoints.incoming else {
            return;
        };
        if incoming.source != StreamSource::Leader && self.replica.leader().is_some() {
            // Abandon the restore from a backup, because the group already has a leader. Another member must have been
            // restored, and may have advanced beyond the backup.
            return self.drop_incoming(context);
        }
        if incoming.source == StreamSource::Operator && has_space_for_restore(context) {
            // The shortage has ended. The operator's next request would show that too, but it may come much later.
            incoming.without_space_ns = None;
        }
        let at = incoming.at;
        let without_space_ns = incoming.without_space_ns;
        if without_space_ns.is_some_and(|since| now_ns - since > STREAM_NO_SPACE_TIMEOUT_NS) {
            // Drop the stream, because it blocks local checkpoints, which may free space.
            self.checkpoints.ignore_offers_until_ns = now_ns + STREAM_NO_SPACE_TIMEOUT_NS;
            return self.drop_incoming(context);
        }
        if !matches!(incoming.stage, ReceiveStage::Receiving) && incoming.is_retry_due(now_ns) {
            // Send an empty request as a keep-alive, so that the leader retains the entries after the checkpoint.
            let first = incoming.offer.chunks;
            incoming.reset_requests(now_ns);
            if let Some(leader) = self.replica.leader() {
                self.routing().send_stream(
                    context,
                    leader,
                    at,
                    StreamBody::Ask { first, count: 0 },
                );
            }
        }
        let Some(incoming) = &mut self.checkpoints.incoming else {
            return;
        };
        match incoming.stage {
            ReceiveStage::Receiving if incoming.is_retry_due(now_ns) => {
                incoming.reset_requests(now_ns);
                if self.should_install(at) {
                    self.ask_for_chunks(context);
                } else {
                    self.drop_incoming(context);
                }
            }
            ReceiveStage::Stored(batch) if batch <= context.log.durable() => {
                incoming.stage = ReceiveStage::Decoding;
                let stream = incoming.number;
                incoming.free_memory_bytes = memory_left_for_group(context.log.disk(), group);
                let chunks = context.log.read_unfinished(group);
                let replica = self.replica.number();
                context.decode_checkpoint(group, chunks, move |result| ColdResult::StreamDecoded {
                    group,
                    replica,
                    stream,
                    result,
                });
            }
            ReceiveStage::Decoded(_) => self.try_install(context),
            ReceiveStage::Receiving | ReceiveStage::Stored(_) | ReceiveStage::Decoding => {}
        }
    }

    /// Handles the result of decoding the stream with the number `stream`. Ignores the result if that stream was
    /// dropped or replaced in the meantime.
    pub(crate) fn on_stream_decoded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        stream: StreamNumber,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        let incoming = self.checkpoints.incoming.as_mut();
        let Some(incoming) = incoming.filter(|it| it.number == stream) else {
            return;
        };
        match result {
            Ok(decoded) if decoded.is_at(incoming.at.index) => {
                incoming.fetch = EntryFetch::start(decoded.host.live(), context.now_ns);
                incoming.stage = ReceiveStage::Decoded(decoded);
                self.try_install(context);
            }
            Ok(_) => self.drop_incoming(context),
            Err(DecodeFailure::Unreadable(reason)) => {
                self.on_unusable_state(context, &reason);
                self.drop_incoming(context);
            }
            Err(DecodeFailure::Unsupported(error)) => {
                self.on_unusable_state(context, &error.to_string());
                self.drop_incoming(context);
            }
            Err(DecodeFailure::NoMemory) => self.on_state_too_large(context),
            // No thread was available, or the shard is stopping.
            Err(DecodeFailure::Cancelled) => self.drop_incoming(context),
        }
    }

    /// Abandons the incoming stream because memory ran out while it was being decoded.
    fn on_state_too_large<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(incoming) = &self.checkpoints.incoming else {
            return;
        };
        let source = incoming.source;
        self.reload_state.on_offer_tried(
            OfferOutcome::TooLarge,
            incoming.offer.bytes,
            incoming.free_memory_bytes,
            context.now_ns,
        );
        if source != StreamSource::Leader {
            self.checkpoints.unusable_reason =
                Some("the state does not fit into the memory of the node".into());
        } else {
            if self.machine.state.is_running() {
                self.unload(context);
            }
            context
                .notices
                .push(Notice::of_state_not_fitting(self.id()));
        }
        self.drop_incoming(context);
    }

    /// Reports that the received checkpoint cannot be read or restored by this binary.
    pub(super) fn on_unusable_state<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        reason: &str,
    ) {
        context.notices.push(Notice::of_unusable_state(
            self.id(),
            "the state that the leader sent",
            reason,
        ));
        self.checkpoints.unusable_reason = Some(reason.into());
        // If the leader sent the state, ignore its offers for a while. An unusable backup from an operator says nothing
        // about the leader's checkpoint. `incoming` is `None` if `try_install` has already taken the stream, which
        // counts as sent by the leader.
        let incoming = self.checkpoints.incoming.as_ref();
        if incoming.is_none_or(|it| it.source == StreamSource::Leader) {
            self.ignore_offers(context);
        }
    }

    /// Removes and returns the incoming stream and its decoded state, if the state is ready to be installed. Drops the
    /// stream if its checkpoint is no longer useful.
    ///
    /// If log entries that the state refers to must be fetched first, schedules that fetch (with `queue_cleaning`) and
    /// returns `None`.
    pub(super) fn take_decoded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> Option<(IncomingStream, DecodedState)> {
        let incoming = self.checkpoints.incoming.as_ref();
        let at = incoming
            .filter(|it| it.source != StreamSource::Operator)?
            .at;
        if !self.should_install(at) {
            self.drop_incoming(context);
            return None;
        }
        if self.checkpoints.incoming.as_ref()?.fetch.is_some() {
            context.queue_cleaning(self.id());
            return None;
        }
        let mut incoming = self.checkpoints.incoming.take()?;
        match std::mem::replace(&mut incoming.stage, ReceiveStage::Decoding) {
            ReceiveStage::Decoded(decoded) => Some((*incoming, *decoded)),
            stage
            @ (ReceiveStage::Receiving | ReceiveStage::Stored(_) | ReceiveStage::Decoding) => {
                incoming.stage = stage;
                self.checkpoints.incoming = Some(incoming);
                None
            }
        }
    }
}
