//! Sends the leader's checkpoint (a snapshot) to the members that need it. Such a transfer is called a *stream*.
//!
//! A member needs the checkpoint if the leader has discarded the member's next entries, or if the member's state
//! machine has stopped. The leader offers the checkpoint, and sends the chunks that the member requests. Meanwhile it
//! *pins* the checkpoint, which prevents the log from freeing it. It also retains the entries after the checkpoint, so
//! that the member can catch up afterwards.
//!
//! Unless the stream is urgent, each chunk waits for the node's allowance for background I/O.

use crate::limits::STATE_CONFIRMATION_TIMEOUT_NS;
use crate::shard::parts::Environment;
use crate::shard::replica::catch_up::{TransferKind, io_class_for};
use crate::shard::replica::checkpoint::outgoing_stream::OutgoingStream;
use crate::shard::replica::checkpoint::release::Lag;
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::group::members::Routing;
use crate::shard::replica::{ColdResult, Group, Leader, ShardContext};
use crate::storage::{Disk, LoadedEntries, SpaceLevel, StorageError};
use margay_machine::StopReason;
use margay_raft::{Member, MemberProgress, Position, Replica, ReplicationMode};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber};
use margay_wire::peer::{StreamBody, StreamMessage, StreamOffer};

impl Group {
    /// Returns the index after which the log must be retained for members that are receiving a checkpoint, or catching
    /// up after one. Returns `None` if there is no stream.
    pub(super) fn log_needed_by_streams(&self) -> Option<Index> {
        if mutant::is(Mutant::StreamedLogReleased) {
            return None;
        }
        let streams = self.leader_state()?.streams.outgoing.iter();
        streams.map(OutgoingStream::needs_log_after).min()
    }

    /// Sends a chunk that was read from disk to the member `to`. If the read failed, ends the stream and tries to
    /// transfer leadership, so that another replica can send the state. A cancelled read does not count as a failure.
    pub(crate) fn on_chunk_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        number: u32,
        result: Result<LoadedEntries, StorageError>,
    ) {
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        let Some(stream) = leader.stream_to(to) else {
            return;
        };
        stream.is_waiting = false;
        match result {
            Ok(loaded) => leader.send_chunk(context, to, number, &loaded),
            Err(error) if error.is_cancelled() => {}
            Err(_) => {
                leader.end_streams(context, |stream, _| stream.to == to);
                self.hand_over(context, |member| member.applies);
            }
        }
    }
}

impl Leader<'_> {
    /// Schedules the group's housekeeping task if `member` is known to need a checkpoint. That task sends the offer.
    pub(crate) fn schedule_offer_if_needed<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        if self
            .replica
            .progress()
            .any(|it| it.number == member && needs_checkpoint(&it))
        {
            context.housekeeping.add_periodic(self.id());
        }
    }

    /// Ends the streams that are finished, stalled or too costly, and offers the checkpoint to the members that need
    /// it.
    pub(super) fn run_streams<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let stopped = self.machine.state.stopped();
        if stopped
            .is_some_and(|it| matches!(it.reason, StopReason::Diverged | StopReason::SkipCameLate))
        {
            // The leader's own state may be wrong, so it must not be copied.
            return self.end_all_streams(context);
        }
        let mut members: Vec<MemberProgress> = self.replica.progress().collect();
        for member in &mut members {
            member.applies |= self.state.kept.is_rebuilding(member.number, context.now_ns);
        }
        let (commit, newest) = (self.replica.commit_index(), self.checkpoints.newest);
        let is_streaming = !self.state.streams.outgoing.is_empty();
        let lag = if is_streaming {
            self.lag(context)
        } else {
            Lag::Normal
        };
        let mut slow_members = Vec::new();
        self.end_streams(context, |stream, context| {
            // When disk space is short, an outdated checkpoint must not stay pinned.
            let wastes_space =
                stream.at.index < newest && context.log.space_level() > SpaceLevel::Free;
            let member = members.iter().find(|member| member.number == stream.to);
            let is_over =
                member.is_none_or(|member| update_and_check_end(stream, member, commit, context));
            let is_stuck = lag > Lag::Normal && stream.is_stuck(context.now_ns);
            let is_too_slow =
                !is_over && (is_stuck || (lag > Lag::Long && stream.is_falling_behind()));
            if is_too_slow {
                slow_members.push(stream.to);
            }
            wastes_space || is_over || is_too_slow
        });
        for member in slow_members {
            self.state.streams.backoffs.add(member, context.now_ns);
        }
        for member in members.iter().filter(|member| needs_checkpoint(member)) {
            self.offer_checkpoint(context, member.number);
        }
    }

    /// Ends all streams, and unpins their checkpoints.
    pub(crate) fn end_all_streams<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.end_streams(context, |_, _| true);
    }

    /// Ends the streams for which `is_over` returns true, and unpins their checkpoints.
    fn end_streams<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut is_over: impl FnMut(&mut OutgoingStream, &mut ShardContext<S>) -> bool,
    ) {
        for mut stream in std::mem::take(&mut self.state.streams.outgoing) {
            if !is_over(&mut stream, context) {
                self.state.streams.outgoing.push(stream);
            } else if let Some(checkpoint) = stream.checkpoint.take() {
                context.log.unpin_checkpoint(checkpoint);
            }
        }
    }

    /// Offers a checkpoint to the member `to`, if an offer is due.
    ///
    /// If the member has no stream and is not in a backoff, starts a stream with the newest checkpoint. A stream with
    /// an older checkpoint is ended first, if it is replaceable. The offer waits until `confirm_checkpoint` allows it,
    /// normally once a majority of the voters has confirmed the checkpoint's state.
    fn offer_checkpoint<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) {
        let (group, now_ns) = (self.id(), context.now_ns);
        let newest = self.checkpoints.newest;
        let mut begun_ns = now_ns;
        self.end_streams(context, |stream, _| {
            let is_outdated =
                stream.to == to && stream.is_replaceable(now_ns) && stream.at.index < newest;
            if is_outdated {
                begun_ns = stream.begun_ns;
            }
            is_outdated
        });

        if self
            .state
            .streams
            .outgoing
            .iter()
            .all(|stream| stream.to != to)
        {
            if self.state.streams.backoffs.must_wait(to, now_ns) {
                return;
            }
            match context.log.pin_checkpoint(group) {
                Some(checkpoint) => {
                    let live = self.kept.live_at_checkpoint().clone();
                    let mut stream = OutgoingStream::new(to, checkpoint, live, now_ns);
                    stream.begun_ns = begun_ns;
                    self.state.streams.outgoing.push(stream);
                }
                None => self.state.streams.is_checkpoint_wanted = true,
            }
        }

        let mut streams = self.state.streams.outgoing.iter();
        let stream = streams.find(|stream| stream.to == to);
        let Some((at, since_ns)) = stream.map(|stream| (stream.at.index, stream.begun_ns)) else {
            return;
        };
        // A restore gives the state to one member, so the other voters cannot confirm it until that member has sent it.
        // The leader therefore does not wait for confirmations until the restore has opened the group. The placeholder
        // for an unloaded machine also counts as closed, even if the group was opened long ago.
        let is_restoring = self.machine.state.is_running() && self.machine.host.is_closed();
        let is_overdue = is_restoring || now_ns - since_ns > STATE_CONFIRMATION_TIMEOUT_NS;
        if !self.confirm_checkpoint(context, to, at, is_overdue) {
            return;
        }
        let Some(stream) = self.stream_to(to) else {
            return;
        };
        if !stream.take_due_offer(now_ns) {
            return;
        }
        let Some(checkpoint) = &stream.checkpoint else {
            return;
        };
        let pointer = &checkpoint.pointer;
        let offer = StreamBody::Offer(StreamOffer {
            chunks: pointer.chunk_count,
            bytes: pointer.stream_bytes,
            hash: pointer.stream_hash,
            effect_chain: pointer.effect_chain,
        });
        let at = stream.at;
        self.routing().send_stream(context, to, at, offer);
    }

    /// Handles a member's request for chunks of the checkpoint at `at`. If no stream of that checkpoint exists, but the
    /// member needs a checkpoint, schedules a new offer.
    pub(super) fn on_chunks_wanted<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        at: Position,
        first: u32,
        count: u32,
    ) {
        let now_ns = context.now_ns;
        if let Some(stream) = self.stream_to(from).filter(|stream| stream.at == at) {
            stream.on_request(first, count, now_ns);
            self.continue_stream(context, from);
        } else {
            self.schedule_offer_if_needed(context, from);
        }
    }

    /// Returns about how many bytes of the checkpoint were sent to `to`, or 0 if no transfer is in progress.
    pub(crate) fn streamed_bytes(&self, to: ReplicaNumber) -> u64 {
        let mut streams = self.state.streams.outgoing.iter();
        let stream = streams.find(|stream| stream.to == to);
        stream.and_then(OutgoingStream::sent_bytes).unwrap_or(0)
    }

    fn stream_to(&mut self, to: ReplicaNumber) -> Option<&mut OutgoingStream> {
        self.state
            .streams
            .outgoing
            .iter_mut()
            .find(|stream| stream.to == to)
    }

    /// Resumes a stream that was waiting for the rate limiter, or for a free slot among the shard's concurrent disk
    /// reads.
    pub(crate) fn resume_stream<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) {
        if let Some(stream) = self.stream_to(to) {
            stream.is_waiting = false;
            self.continue_stream(context, to);
        }
    }

    /// Starts to read the next chunk that the member has requested. Queues the stream instead if it must wait for the
    /// rate limiter or a read slot.
    fn continue_stream<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) {
        let id = self.transfer_id(to, TransferKind::Checkpoint);
        // Send nothing if the member is unreachable, or its connection is congested. The member will repeat its
        // request.
        let is_reachable = self.routing().route_for_append(context, to).is_some();
        let group = self.id();
        // An urgent stream bypasses the rate limit. It is urgent if disk space is short, or if the log that is retained
        // for lagging members is already long: both get worse while the stream lasts. It is also urgent if too few
        // voters can acknowledge entries.
        let is_urgent = context.log.space_level() > SpaceLevel::Free
            || self.lag(context) > Lag::Normal
            || lacks_replicating_quorum(&self.replica);
        let class = io_class_for(&self.replica, to);
        let mut streams = self.state.streams.outgoing.iter_mut();
        let Some(stream) = streams.find(|it| it.to == to && is_reachable) else {
            return;
        };
        let Some(number) = stream.next_chunk() else {
            return;
        };
        let Some(checkpoint) = &stream.checkpoint else {
            return;
        };
        stream.is_waiting = true;
        self.state.lag_watch.on_waiting(to, context.now_ns);
        let background = context.log.disk().background();
        let charged = match background.try_begin(class, is_urgent) {
            Ok(charged) => charged,
            Err(delay) => return context.queue_transfer(id, class, delay),
        };
        if !context.loads.try_begin_for_follower() {
            context.loads.queue_transfer(id);
            return;
        }
        let chunk_bytes = usize::try_from(stream.chunk_bytes()).expect("a chunk fits into memory");
        background.charge(charged, chunk_bytes);
        let (load, last) = (context.log.load_pinned(checkpoint, number), stream.at.index);
        let (inbox, replica) = (context.cold.clone(), self.replica.number());
        context.log.disk().spawn(Box::pin(async move {
            let result = load.await.map(|bytes| LoadedEntries { bytes, last });
            let purpose = LoadPurpose::Stream { to, number };
            inbox.push(ColdResult::Loaded {
                group,
                replica,
                purpose,
                result,
            });
        }));
    }

    /// Sends a chunk that was read from disk, if the member still wants it, and continues with the next chunk.
    /// `loaded.last` is the index of the checkpoint that the chunk belongs to.
    fn send_chunk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        number: u32,
        loaded: &LoadedEntries,
    ) {
        let Some(stream) = self.stream_to(to) else {
            return;
        };
        let at = stream.at;
        if loaded.last == at.index && stream.next_chunk() == Some(number) {
            stream.on_sent(number);
            self.watch_lag(context, to, loaded.bytes.len());
            let bytes = &loaded.bytes;
            self.routing()
                .send_stream(context, to, at, StreamBody::Chunk { number, bytes });
        }
        self.continue_stream(context, to);
    }
}

/// Returns whether this replica is the leader, and too few voters can acknowledge entries to form a majority. Nothing
/// can be committed then, so streams are urgent.
///
/// A voter does not count if the leader has discarded its next entries, if it is silent, or if it is *fenced* (excluded
/// from quorums after a data loss).
pub(crate) fn lacks_replicating_quorum(replica: &Replica) -> bool {
    let can_acknowledge = |voter: &&Member| {
        let progress = replica.progress().find(|it| it.number == voter.number);
        // The leader has no progress record for itself, so `None` stands for the leader.
        progress.is_none_or(|it| {
            it.mode != ReplicationMode::Stream
                && !it.is_fenced
                && it.silent < replica.election_timeout()
        })
    };
    let lacks_majority = |voters: &[Member]| {
        !voters.is_empty() && 2 * voters.iter().filter(can_acknowledge).count() <= voters.len()
    };
    let members = replica.configuration();
    replica.is_leader()
        && (lacks_majority(&members.voters) || lacks_majority(&members.outgoing_voters))
}

/// Returns whether a member needs a checkpoint. It does if the leader's log lacks its next entries, or if it has
/// reported that its machine is not applying entries. `sticky_ticks` serves as a sign that the member has reported at
/// all.
fn needs_checkpoint(member: &MemberProgress) -> bool {
    member.mode == ReplicationMode::Stream || (!member.applies && member.sticky_ticks.is_some())
}

/// Records the member's progress, and returns whether its stream should end.
///
/// Unpins the checkpoint once the member has installed it. The stream itself lasts longer, so that the log is retained
/// until the member has nearly caught up.
fn update_and_check_end<S: Environment>(
    stream: &mut OutgoingStream,
    member: &MemberProgress,
    commit: Index,
    context: &mut ShardContext<S>,
) -> bool {
    if stream.checkpoint.is_none() && member.match_index == Index::ZERO && !needs_checkpoint(member)
    {
        // The member has reconnected, and its match index is unknown until it responds.
        return stream.has_timed_out(context.now_ns);
    }
    let is_up_to_date = stream.note_progress(member.match_index, commit, context.now_ns);
    let has_installed = member.match_index >= stream.at.index && !needs_checkpoint(member);
    // The member had installed this checkpoint, but needs a checkpoint again.
    let needs_another = stream.checkpoint.is_none() && !has_installed;
    if has_installed && let Some(checkpoint) = stream.checkpoint.take() {
        context.log.unpin_checkpoint(checkpoint);
    }
    (has_installed && is_up_to_date) || needs_another || stream.has_timed_out(context.now_ns)
}

impl Routing<'_> {
    /// Sends the member `to` an offer, a request or a chunk for the checkpoint at `at`.
    pub(super) fn send_stream<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        at: Position,
        content: StreamBody<'_>,
    ) {
        let message = StreamMessage {
            envelope: self.envelope(to),
            term: self.term(),
            at,
            content,
        };
        if let Some(node) = self.node_of(to) {
            context
                .peers
                .send_checkpoint(node, &message, &mut context.outbox);
        }
    }
}
