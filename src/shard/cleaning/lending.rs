//! Members send each other kept entries: for a state that comes in, and in the place of damaged ones.
//!
//! ```text
//!   cannot be read ──> lacking ── asks all members, again and again ──> one sends it ──> a copy in the log
//! ```
//!
//! No leader is needed. An entry that nobody has stays lacking until the machine releases it.

use crate::limits::{
    HOUSE_TICKS, KEPT_IDS_MAX, KEPT_LENDINGS_MAX, KEPT_READS_MAX, LAG_SEGMENTS_MIN,
    MENDING_PATIENCE_NS, SOURCE_LOOKS_PER_STEP, STREAM_REPEAT_NS, TICK_NS,
};
use crate::shard::cleaning::{Next, id_of};
use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::health::News;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::Cleaned;
use crate::shard::shard::Shard;
use crate::storage::record::{self, RecordKind, RecordView};
use crate::storage::{Copied, EntryId, LoadedKept, Room};
use margay_raft::EntryKind;
use margay_types::{Index, ReplicaNumber};
use margay_wire::peer::{self, Envelope, KeptSays};
use std::collections::{BTreeSet, VecDeque};

/// The kept entries that a replica cannot read. Members are asked for them in rounds, a part at a time.
#[derive(Debug, Default)]
pub(super) struct Lacking {
    ids: BTreeSet<EntryId>,
    /// Since when none has arrived.
    since_ns: u64,
    /// When the members are asked next.
    ask_ns: u64,
    /// Where the round goes on.
    next: EntryId,
    /// The rounds that have ended since one arrived or was added. The first may have begun before that.
    rounds: u32,
    /// A rebuild has listed what the log lacks of its live set up to here.
    searched: Index,
}

/// What members have asked of a shard.
#[derive(Debug, Default)]
pub(super) struct Lendings {
    /// With the envelope for the answer.
    waiting: VecDeque<((PeerId, Envelope), Vec<EntryId>)>,
    reads: usize,
}

impl Group {
    /// Some kept entries were read, or could not be.
    pub(super) fn on_kept_read<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        loaded: &LoadedKept,
    ) {
        let lacking = &mut self.kept.lacking;
        if lacking.ids.is_empty() {
            lacking.since_ns = context.now_ns;
        } else {
            for record in record::lent_records(&loaded.bytes) {
                lacking.ids.remove(&EntryId::of(&record));
            }
        }
        lacking.ids.extend(&loaded.lacking);
        if !loaded.lacking.is_empty() {
            context.clean(self.id());
        }
    }

    /// The first of the entries that no member has sent, although all were asked for a while.
    pub(crate) fn lost_entries(&self, now_ns: u64) -> Vec<Index> {
        let lacking = &self.kept.lacking;
        let is_late = now_ns - lacking.since_ns >= MENDING_PATIENCE_NS;
        let is_known = is_late && !self.has_to_search();
        let lost = lacking.ids.iter().filter(|_| is_known);
        lost.take(KEPT_IDS_MAX).map(|id| id.index).collect()
    }

    /// Has the log this entry, or a machine that has not stopped its effect?
    pub(crate) fn holds<S: Seams>(&self, context: &ShardContext<S>, index: Index) -> bool {
        let live = self.kept.live_at_checkpoint().get(index).map(id_of);
        let is_readable = |id: EntryId| {
            context.log.kept_bytes(self.id(), id).is_some() && !self.kept.lacking.ids.contains(&id)
        };
        let is_applied =
            self.machine.stopped.is_none() && index <= self.machine.host.applied_index();
        let is_in_tail = self.checkpoints.index() < index && index <= self.replica.last_index();
        is_applied || is_in_tail || live.is_some_and(is_readable)
    }

    fn has_to_search(&self) -> bool {
        let lacking = &self.kept.lacking;
        let mut rest = self.kept.live_at_checkpoint().from(lacking.searched.next());
        self.is_rebuilding() && rest.next().is_some()
    }

    /// A rebuild does not read past an entry that it lacks. Members must be asked for later ones, too, before an
    /// operator gives any up.
    fn search_lacking<S: Seams>(&mut self, context: &ShardContext<S>) {
        let (group, mut lacking) = (self.id(), std::mem::take(&mut self.kept.lacking));
        let rest = self.kept.live_at_checkpoint().from(lacking.searched.next());
        for id in rest.take(SOURCE_LOOKS_PER_STEP / 8).map(id_of) {
            if context.log.kept_bytes(group, id).is_none() && lacking.ids.insert(id) {
                (lacking.since_ns, lacking.rounds) = (context.now_ns, 0);
            }
            lacking.searched = id.index;
        }
        self.kept.lacking = lacking;
    }

    /// Says that the machine runs on entries that a restart would not find.
    pub(crate) fn news_of_lost_entries(&self, now_ns: u64) -> Option<News> {
        let lost = self.lost_entries(now_ns);
        (!lost.is_empty() && !self.is_rebuilding()).then(|| News::of_lost_entries(self.id(), &lost))
    }

    pub(super) fn ask_for_lacking<S: Seams>(&mut self, context: &mut ShardContext<S>) -> Next {
        if self.kept.lacking.ids.is_empty() {
            return Next::Never;
        }
        let mut next = Next::Later;
        if self.has_to_search() {
            self.search_lacking(context);
            next = Next::Soon;
        }
        let (group, now_ns) = (self.id(), context.now_ns);
        let (lacking, sweeps) = (&mut self.kept.lacking, &self.kept.sweeps);
        if lacking.ask_ns > now_ns {
            return next;
        }
        let mut part = lacking.ids.range(lacking.next..).copied();
        let mut ids: Vec<EntryId> = part.by_ref().take(KEPT_IDS_MAX).collect();
        match part.next() {
            Some(first) if lacking.rounds < 2 => (lacking.next, lacking.since_ns) = (first, now_ns),
            Some(first) => lacking.next = first,
            None => {
                (lacking.next, lacking.ask_ns) = (EntryId::default(), now_ns + STREAM_REPEAT_NS);
                lacking.rounds = lacking.rounds.saturating_add(1);
            }
        }
        lacking.ask_ns = lacking.ask_ns.max(now_ns + HOUSE_TICKS * TICK_NS / 2);
        let is_needed = |id: EntryId| sweeps.has(id) || context.log.kept_bytes(group, id).is_some();
        for id in ids.extract_if(.., |id| !is_needed(*id)) {
            lacking.ids.remove(&id);
        }
        self.ask_for_kept(context, None, &ids);
        next
    }

    /// Asks one member for entries, or else all.
    pub(crate) fn ask_for_kept<S: Seams>(
        &self,
        context: &mut ShardContext<S>,
        member: Option<ReplicaNumber>,
        ids: &[EntryId],
    ) {
        let says = KeptSays::Wants(ids.iter().map(|id| (id.index, id.checksum)).collect());
        let all = self.replica.configuration().members().map(|it| it.number);
        let others = all.filter(|it| member.is_none() && *it != self.replica.number());
        // A new replica may not have the configuration that names its leader.
        let mut asked: Vec<ReplicaNumber> =
            others.chain(member.or(self.replica.leader())).collect();
        asked.sort_unstable();
        asked.dedup();
        for to in asked {
            self.send_kept(context, to, &says);
        }
    }

    pub(super) fn send_kept<S: Seams>(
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

    fn on_kept_entries<S: Seams>(&mut self, context: &mut ShardContext<S>, records: &[u8]) {
        let (group, kind) = (self.id(), RecordKind::Entry(EntryKind::CommandKeeping));
        let entries = record::records(records).map_while(Result::ok);
        let entries = entries.filter(|it| it.group() == group && it.kind() == kind);
        let (mended, others): (Vec<RecordView<'_>>, _) =
            entries.partition(|it| self.kept.lacking.ids.contains(&EntryId::of(it)));
        self.on_fetched(context, others);
        let written = context.log.write_copies(group, &mended, Copied::ForRepair);
        let count = *written.as_ref().unwrap_or(&0);
        context.note(written);
        let lacking = &mut self.kept.lacking;
        for entry in &mended[..count] {
            lacking.ids.remove(&EntryId::of(entry));
        }
        if count > 0 {
            (lacking.since_ns, lacking.ask_ns) = (context.now_ns, context.now_ns);
            (lacking.next, lacking.rounds) = (EntryId::of(&mended[0]), 0);
            self.retry_rebuild(context);
            // It may have died meanwhile.
            self.sweep_again(context);
        }
    }
}

impl<S: Seams> Shard<S> {
    /// A member wants kept entries, or sends some.
    pub(crate) fn on_kept_word(&mut self, peer: PeerId, body: &[u8]) {
        let Ok((envelope, says)) = peer::kept(body) else {
            return;
        };
        let context = &mut self.context;
        let Some(group) = self.groups.get_mut(&envelope.group) else {
            return;
        };
        let is_its_way = context.peers.peer_of(peer.node, envelope.group) == peer;
        if !is_its_way || !group.accepts(&envelope, peer.node) {
            return;
        }
        match says {
            KeptSays::Sends(records) => group.on_kept_entries(context, records),
            KeptSays::Rebuilds(bytes) if let Some(leader) = group.as_leader() => {
                leader
                    .state
                    .kept
                    .on_rebuilding(envelope.from, bytes, context.now_ns);
            }
            KeptSays::Wants(ids) if context.cleaner.lendings.waiting.len() < KEPT_LENDINGS_MAX => {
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
    }

    /// Reads what members have asked for, at the pace of other catch-ups.
    pub(super) fn step_lending(&mut self) -> Next {
        let context = &mut self.context;
        while context.cleaner.lendings.reads < KEPT_READS_MAX
            && let Some((to, ids)) = context.cleaner.lendings.waiting.pop_front()
        {
            let (group, log, now_ns) = (to.1.group, &context.log, context.now_ns);
            let Some(damaged) = self.groups.get(&group).map(|it| &it.kept.lacking.ids) else {
                continue;
            };
            // Behind a state, the log is kept and grows.
            let is_hurried =
                log.room() > Room::Free || log.segments_for_members(group) > LAG_SEGMENTS_MIN;
            context.pacer.on_durable(log.durable(), now_ns);
            let is_paced = !is_hurried && !context.pacer.is_idle(now_ns);
            if is_paced && !context.pacer.try_take(now_ns) {
                context.cleaner.lendings.waiting.push_front((to, ids));
                return Next::Soon;
            }
            let (mut found, mut bytes) = (Vec::new(), 0);
            for id in ids.into_iter().filter(|id| !damaged.contains(id)) {
                match log.kept_bytes(group, id) {
                    Some(more) if bytes > 0 && bytes + more > log.kept_piece_bytes() => break,
                    Some(more) => {
                        found.push(id);
                        bytes += more;
                    }
                    None => {}
                }
            }
            context.pacer.on_piece_sent();
            if is_paced {
                context.pacer.on_sent(bytes);
            }
            let load = log.load_kept(group, &found);
            context.cleaner.lendings.reads += 1;
            context.for_cleaning(async move { Some(Cleaned::ToLend(to, load.await.ok()?)) });
        }
        Next::Never
    }

    pub(super) fn on_read_for_member(&mut self, to: (PeerId, Envelope), loaded: LoadedKept) {
        self.doubt_segments(&loaded.damaged);
        let context = &mut self.context;
        context.cleaner.lendings.reads -= 1;
        if let Some(leader) = self
            .groups
            .get_mut(&to.1.group)
            .and_then(|it| it.as_leader())
        {
            leader.state.kept.on_sent(to.1.to, loaded.bytes.len());
        }
        let says = KeptSays::Sends(&loaded.bytes);
        context.peers.send_kept(to, &says, &mut context.outbox);
    }
}
