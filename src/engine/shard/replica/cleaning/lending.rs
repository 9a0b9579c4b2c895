//! Members send each other kept entries: for a state that comes in, and in the place of damaged ones.

use crate::limits::{KEPT_IDS_MAX, KEPT_READS_MAX, KEPT_REQUESTS_WAITING_MAX, LAG_SEGMENTS_MIN};
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::checkpoint::waits_for_stream;
use crate::shard::replica::cleaning::Next;
use crate::shard::replica::cold::Cleaned;
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::{EntryId, LoadedKeptEntries, SpaceLevel};
use margay_types::ReplicaNumber;
use margay_wire::peer::{self, Envelope, KeptSays, Repack};
use std::collections::VecDeque;

/// What members have asked of a shard.
#[derive(Debug, Default)]
pub(super) struct Lendings {
    /// With the envelope for the answer.
    waiting: VecDeque<((PeerId, Envelope), Vec<EntryId>)>,
    reads: usize,
}

impl Lendings {
    /// Members cannot make a shard hold or read without bounds.
    pub(super) fn check_invariants(&self) {
        let (waiting, reads) = (self.waiting.len(), self.reads);
        assert!(
            waiting <= KEPT_REQUESTS_WAITING_MAX,
            "{waiting} requests for kept entries wait"
        );
        assert!(
            reads <= KEPT_READS_MAX,
            "{reads} reads of kept entries for members are under way"
        );
    }
}

impl Group {
    pub(crate) fn send_kept<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        says: &KeptSays<'_>,
    ) {
        let routing = self.routing();
        if let Some(node) = routing.node_of(to).filter(|_| to != self.replica.number()) {
            let to = (context.peers.peer_of(node, self.id()), routing.envelope(to));
            context.peers.send_kept(to, says, &mut context.outbox);
        }
    }
}

/// A member wants kept entries, or sends some. Returns a word that is for `repacking`.
pub(crate) fn on_kept_word<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) -> Option<(Envelope, Repack)> {
    let (envelope, says) = peer::kept(body).ok()?;
    let group = groups.receiver_of(context, peer, &envelope)?;
    match says {
        KeptSays::Repack(word) => return Some((envelope, word)),
        KeptSays::Sends(records) => group.on_kept_entries(context, records),
        KeptSays::Rebuilds(bytes) if let Some(leader) = group.as_leader() => {
            leader
                .state
                .kept
                .on_rebuilding(envelope.from, bytes, context.now_ns);
        }
        KeptSays::Wants(ids)
            if context.cleaner.lendings.waiting.len() < KEPT_REQUESTS_WAITING_MAX =>
        {
            let ids = ids.into_iter().take(KEPT_IDS_MAX);
            let ids = ids.map(|(index, checksum)| EntryId { index, checksum });
            let to = (peer, group.routing().envelope(envelope.from));
            context
                .cleaner
                .lendings
                .waiting
                .push_back((to, ids.collect()));
            context.plan_cleaning(Next::Now);
        }
        // The member asks again.
        KeptSays::Wants(_) | KeptSays::Rebuilds(_) | _ => {}
    }
    None
}

/// Reads what members have asked for, at the pace of other catch-ups.
pub(super) fn step_lending<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) -> Next {
    while context.cleaner.lendings.reads < KEPT_READS_MAX
        && let Some((to, ids)) = context.cleaner.lendings.waiting.pop_front()
    {
        let (group, log, now_ns) = (to.1.group, &context.log, context.now_ns);
        let Some(lender) = groups.get(&group) else {
            continue;
        };
        // Behind a state, the log is kept and grows.
        let is_hurried = log.space_level() > SpaceLevel::Free
            || log.segments_for_members(group) > LAG_SEGMENTS_MIN
            || waits_for_stream(&lender.replica);
        context.pacer.on_durable(log.durable(), now_ns);
        let is_paced = !is_hurried && !context.pacer.is_idle(now_ns);
        if is_paced && !context.pacer.try_take(now_ns) {
            context.cleaner.lendings.waiting.push_front((to, ids));
            return Next::Soon;
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for id in ids.into_iter().filter(|id| !lender.kept.lacking.has(*id)) {
            match log.kept_bytes(group, id) {
                Some(more) if bytes > 0 && bytes + more > log.kept_piece_bytes() => break,
                Some(more) => {
                    found.push(id);
                    bytes += more;
                }
                None => {}
            }
        }
        let load = log.load_kept(group, &found);
        context.pacer.on_piece_sent();
        if is_paced {
            context.on_paced_piece(bytes);
        }
        context.cleaner.lendings.reads += 1;
        context.for_cleaning(async move { Some(Cleaned::ToLend(to, load.await.ok()?)) });
    }
    Next::Never
}

pub(super) fn on_read_for_member<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    to: (PeerId, Envelope),
    loaded: LoadedKeptEntries,
) {
    context.doubt_segments(&loaded.damaged);
    context.cleaner.lendings.reads -= 1;
    if let Some(leader) = groups.get_mut(&to.1.group).and_then(|it| it.as_leader()) {
        leader.state.kept.on_sent(to.1.to, loaded.bytes.len());
    }
    let says = KeptSays::Sends(&loaded.bytes);
    context.peers.send_kept(to, &says, &mut context.outbox);
}
