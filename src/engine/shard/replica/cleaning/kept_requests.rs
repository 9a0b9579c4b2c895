//! Sends kept entries to other members that request them, and dispatches incoming messages about kept entries.
//!
//! A kept entry is a log entry that a state machine retains as part of its state. A member requests such entries when
//! it receives a checkpoint that refers to them, or when its own copies are damaged. The requests wait in a bounded
//! queue, and the shard runs a limited number of disk reads for them at a time.

use crate::limits::{
    KEPT_IDS_MAX, KEPT_READS_MAX, KEPT_REPAIR_TIMEOUT_NS, KEPT_REQUESTS_WAITING_MAX,
    LAG_SEGMENTS_MIN,
};
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::catch_up::io_class_for;
use crate::shard::replica::checkpoint::lacks_replicating_quorum;
use crate::shard::replica::cleaning::StepTiming;
use crate::shard::replica::cold::CleaningResult;
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::{Disk, EntryId, LoadedKeptEntries, SpaceLevel};
use margay_types::ReplicaNumber;
use margay_wire::peer::{self, Envelope, KeptBody, Repack};
use std::collections::VecDeque;

/// The requests for kept entries that other members have sent to this shard (the event loop of one core).
#[derive(Debug, Default)]
pub(super) struct KeptRequests {
    /// The requests whose reads have not started. Each consists of the address for the response, the requested
    /// entries, and the time of its arrival.
    waiting: VecDeque<((PeerId, Envelope), Vec<EntryId>, u64)>,
    /// The number of disk reads in flight.
    reads_in_flight: usize,
}

impl KeptRequests {
    /// Asserts that the queue and the reads stay within their limits, however many requests the members send.
    pub(super) fn check_invariants(&self) {
        let (waiting, reads_in_flight) = (self.waiting.len(), self.reads_in_flight);
        assert!(
            waiting <= KEPT_REQUESTS_WAITING_MAX,
            "{waiting} requests for kept entries wait"
        );
        assert!(
            reads_in_flight <= KEPT_READS_MAX,
            "{reads_in_flight} reads of kept entries for members are under way"
        );
    }
}

impl Group {
    /// Sends a message about kept entries to the member `to`. Does nothing if `to` is this replica, or its node is
    /// unknown.
    pub(crate) fn send_kept<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        content: &KeptBody<'_>,
    ) {
        let routing = self.routing();
        if let Some(node) = routing.node_of(to).filter(|_| to != self.replica.number()) {
            let to = (context.peers.peer_of(node, self.id()), routing.envelope(to));
            context.peers.send_kept(to, content, &mut context.outbox);
        }
    }
}

/// Handles a peer's message about kept entries. The message is a request, a response, or a report of how many bytes of
/// kept entries the peer has loaded into its state machine.
///
/// Messages about *repacking* (rebuilding a machine to defragment its memory) arrive in the same kind of frame. They
/// are not handled here, but returned to the caller.
pub(crate) fn on_kept_message<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) -> Option<(Envelope, Repack)> {
    let (envelope, content) = peer::kept(body).ok()?;
    let group = groups.receiver_of(context, peer, &envelope)?;
    match content {
        KeptBody::Repack(message) => return Some((envelope, message)),
        KeptBody::Sends(records) => group.on_kept_entries(context, records),
        KeptBody::Rebuilds(bytes) if let Some(leader) = group.as_leader() => {
            leader
                .state
                .kept
                .on_rebuild_report(envelope.from, bytes, context.now_ns);
        }
        KeptBody::Wants(ids)
            if context.cleaner.requests.waiting.len() < KEPT_REQUESTS_WAITING_MAX =>
        {
            let ids = ids.into_iter().take(KEPT_IDS_MAX);
            let ids = ids.map(|(index, checksum)| EntryId { index, checksum });
            let to = (peer, group.routing().envelope(envelope.from));
            context
                .cleaner
                .requests
                .waiting
                .push_back((to, ids.collect(), context.now_ns));
            context.schedule_cleaning(StepTiming::Now);
        }
        // A request that finds the queue full is dropped. The member will repeat it.
        KeptBody::Wants(_) | KeptBody::Rebuilds(_) | _ => {}
    }
    None
}

/// Starts the disk reads for queued requests, and returns when to call this again. The reads normally wait for the
/// allowance for background I/O.
pub(super) fn step_kept_requests<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
) -> StepTiming {
    while context.cleaner.requests.reads_in_flight < KEPT_READS_MAX
        && let Some((to, ids, arrived_ns)) = context.cleaner.requests.waiting.pop_front()
    {
        let (group, log) = (to.1.group, &context.log);
        let Some(local_group) = groups.get(&group) else {
            continue;
        };
        // A request is urgent, and bypasses the allowance, in four cases. The first two matter because the log after
        // a checkpoint is retained, and grows, while a member is fetching the kept entries of that checkpoint.
        // * The log is short of space.
        // * The group already retains many log files for members that lag behind.
        // * Too few voters can acknowledge entries, for example because one must first receive a checkpoint.
        // * The request has waited so long that a member which repairs an entry would soon count that entry as lost.
        let is_urgent = log.space_level() > SpaceLevel::Free
            || log.segments_for_laggards(group) > LAG_SEGMENTS_MIN
            || lacks_replicating_quorum(&local_group.replica)
            || context.now_ns - arrived_ns > KEPT_REPAIR_TIMEOUT_NS / 4;
        let background = log.disk().background();
        let class = io_class_for(&local_group.replica, to.1.to);
        let Ok(charged) = background.try_begin(class, is_urgent) else {
            context
                .cleaner
                .requests
                .waiting
                .push_front((to, ids, arrived_ns));
            return StepTiming::Soon;
        };
        let (mut found, mut bytes) = (Vec::new(), 0);
        for id in ids
            .into_iter()
            .filter(|id| !local_group.kept.missing.contains(*id))
        {
            match log.kept_entry_bytes(group, id) {
                Some(entry_bytes) if bytes > 0 && bytes + entry_bytes > log.kept_piece_bytes() => {
                    break;
                }
                Some(entry_bytes) => {
                    found.push(id);
                    bytes += entry_bytes;
                }
                None => {}
            }
        }
        let load = log.load_kept(group, &found);
        background.charge(charged, bytes);
        context.cleaner.requests.reads_in_flight += 1;
        context.spawn_cleaning(async move { Some(CleaningResult::ToSend(to, load.await.ok()?)) });
    }
    StepTiming::Never
}

/// Sends the entries that were read from disk to the member that requested them.
pub(super) fn on_read_for_member<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    to: (PeerId, Envelope),
    loaded: LoadedKeptEntries,
) {
    context.mark_damaged_segments(&loaded.damaged);
    context.cleaner.requests.reads_in_flight -= 1;
    if let Some(leader) = groups.get_mut(&to.1.group).and_then(|it| it.as_leader()) {
        leader.state.kept.on_sent(to.1.to, loaded.bytes.len());
    }
    let content = KeptBody::Sends(&loaded.bytes);
    context.peers.send_kept(to, &content, &mut context.outbox);
}
