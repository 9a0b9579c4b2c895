//! Asks the other members for the kept entries that a replica cannot read, and reports which of them are lost.
//!
//! A *kept entry* is a log entry that the state machine retains as part of its state. A checkpoint (a snapshot) only
//! lists these entries, in its *live set*. After a restart, a *rebuild* reads them from the log and passes them to the
//! machine again. The rebuild cannot finish if one of them is damaged.
//!
//! An entry that cannot be read is *missing*. Any member may have an intact copy, so all members are asked repeatedly,
//! even if there is no leader. A copy that arrives is written to the log. If none arrives within a timeout, the entry
//! counts as *lost*, but it is still requested for as long as it is needed.

use crate::limits::{
    HOUSEKEEPING_TICKS, KEPT_IDS_MAX, KEPT_REPAIR_TIMEOUT_NS, RELOCATION_SLOTS_PER_STEP,
    STREAM_REPEAT_NS, TICK_NS,
};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::cleaning::{StepTiming, id_of};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record::{self, RecordKind, RecordView};
use crate::storage::{EntryId, LoadedKeptEntries, RelocationReason};
use margay_raft::EntryKind;
use margay_types::{Index, ReplicaNumber};
use margay_wire::peer::KeptBody;
use std::collections::BTreeSet;

/// The kept entries that a replica cannot read. A request holds a limited number of entries, so one pass over the whole
/// set, called a *round*, may take several requests.
#[derive(Debug, Default)]
pub(super) struct MissingKept {
    ids: BTreeSet<EntryId>,
    /// The start of the timeout after which the missing entries count as lost. The timeout starts when a read finds the
    /// first missing entry. It restarts:
    /// * when a member sends a missing entry,
    /// * when `search_missing` finds another missing entry,
    /// * whenever a request leaves part of a round to do, while `rounds` is below 2. This ensures that every entry is
    ///   requested before any counts as lost.
    timeout_start_ns: u64,
    /// The earliest time of the next request.
    next_request_ns: u64,
    /// The entry with which the current round continues.
    next: EntryId,
    /// The number of rounds that have ended since the last time that a missing entry arrived or `search_missing` added
    /// one. The first of these rounds may be partial, so it takes two to cover the whole set.
    rounds: u32,
    /// The index up to which `search_missing` has checked the live set for entries that the log lacks.
    searched_up_to: Index,
}

impl MissingKept {
    pub(super) fn contains(&self, id: EntryId) -> bool {
        self.ids.contains(&id)
    }
}

impl Group {
    /// Updates the set of missing entries after a disk read: removes those that were read, and adds those that were
    /// unreadable.
    pub(super) fn on_kept_read<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        loaded: &LoadedKeptEntries,
    ) {
        let missing = &mut self.kept.missing;
        if missing.ids.is_empty() {
            missing.timeout_start_ns = context.now_ns;
        } else {
            for record in record::trusted_records(&loaded.bytes) {
                missing.ids.remove(&EntryId::of(&record));
            }
        }
        missing.ids.extend(&loaded.missing);
        if !loaded.missing.is_empty() {
            context.queue_cleaning(self.id());
        }
    }

    /// Marks entries that a backup could not read as missing, so that they are requested from the other members.
    pub(crate) fn fetch_unreadable<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        ids: Vec<EntryId>,
    ) {
        let loaded = LoadedKeptEntries {
            missing: ids,
            ..LoadedKeptEntries::default()
        };
        self.on_kept_read(context, &loaded);
    }

    /// Returns whether this entry is missing, and is still being requested from the other members.
    pub(crate) fn is_kept_missing(&self, id: EntryId) -> bool {
        self.kept.missing.contains(id)
    }

    /// Returns the indexes of the lost entries, up to `KEPT_IDS_MAX` of them. The missing entries count as lost once no
    /// member has sent any of them for `KEPT_REPAIR_TIMEOUT_NS`. During a rebuild, `search_missing` must also have
    /// checked the whole live set.
    pub(crate) fn lost_entries(&self, now_ns: u64) -> Vec<Index> {
        let missing = &self.kept.missing;
        let has_timed_out = now_ns - missing.timeout_start_ns >= KEPT_REPAIR_TIMEOUT_NS;
        let are_lost = has_timed_out && !self.must_search_missing();
        let lost = missing.ids.iter().filter(|_| are_lost);
        lost.take(KEPT_IDS_MAX).map(|id| id.index).collect()
    }

    /// Returns whether this replica has the entry at `index` in its log, or has a running machine that has applied it.
    pub(crate) fn has_entry_or_effect<S: Environment>(
        &self,
        context: &ShardContext<S>,
        index: Index,
    ) -> bool {
        let live = self.kept.live_at_checkpoint().get(index).map(id_of);
        let is_readable = |id: EntryId| {
            context.log.kept_entry_bytes(self.id(), id).is_some()
                && !self.kept.missing.ids.contains(&id)
        };
        let is_applied =
            self.machine.state.is_running() && index <= self.machine.host.applied_index();
        let is_in_tail = self.checkpoints.index() < index && index <= self.replica.last_index();
        is_applied || is_in_tail || live.is_some_and(is_readable)
    }

    /// Returns whether a rebuild is in progress, and `search_missing` has not checked the whole live set yet.
    fn must_search_missing(&self) -> bool {
        let missing = &self.kept.missing;
        let mut remaining = self
            .kept
            .live_at_checkpoint()
            .from(missing.searched_up_to.next());
        self.is_rebuilding() && remaining.next().is_some()
    }

    /// Checks the next part of the live set, and marks the entries that the log lacks as missing.
    ///
    /// A rebuild stops at the first missing entry, and so does not discover the later ones. Those must be requested
    /// too, so that an operator who is asked to accept a loss sees its full extent.
    fn search_missing<S: Environment>(&mut self, context: &ShardContext<S>) {
        let (group, mut missing) = (self.id(), std::mem::take(&mut self.kept.missing));
        let remaining = self
            .kept
            .live_at_checkpoint()
            .from(missing.searched_up_to.next());
        for id in remaining.take(RELOCATION_SLOTS_PER_STEP / 8).map(id_of) {
            if context.log.kept_entry_bytes(group, id).is_none() && missing.ids.insert(id) {
                (missing.timeout_start_ns, missing.rounds) = (context.now_ns, 0);
            }
            missing.searched_up_to = id.index;
        }
        self.kept.missing = missing;
    }

    /// Returns a warning if kept entries are lost and no rebuild is in progress. The machine's state then depends on
    /// entries that it could not get back after a restart.
    pub(crate) fn lost_entries_notice(&self, now_ns: u64) -> Option<Notice> {
        let lost = self.lost_entries(now_ns);
        (!lost.is_empty() && !self.is_rebuilding())
            .then(|| Notice::of_lost_entries(self.id(), &lost))
    }

    /// Sends the next request for missing entries to the other members, if one is due. Entries that are no longer
    /// needed are forgotten rather than requested. Returns when to call this again.
    pub(super) fn ask_for_missing_kept<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> StepTiming {
        if self.kept.missing.ids.is_empty() {
            return StepTiming::Never;
        }
        let mut next = StepTiming::Later;
        if self.must_search_missing() {
            self.search_missing(context);
            next = StepTiming::Soon;
        }
        let (group, now_ns) = (self.id(), context.now_ns);
        let (missing, sweeps) = (&mut self.kept.missing, &self.kept.sweeps);
        if missing.next_request_ns > now_ns {
            return next;
        }
        let mut part = missing.ids.range(missing.next..).copied();
        let mut ids: Vec<EntryId> = part.by_ref().take(KEPT_IDS_MAX).collect();
        match part.next() {
            Some(first) if missing.rounds < 2 => {
                (missing.next, missing.timeout_start_ns) = (first, now_ns)
            }
            Some(first) => missing.next = first,
            None => {
                (missing.next, missing.next_request_ns) =
                    (EntryId::default(), now_ns + STREAM_REPEAT_NS);
                missing.rounds = missing.rounds.saturating_add(1);
            }
        }
        missing.next_request_ns = missing
            .next_request_ns
            .max(now_ns + HOUSEKEEPING_TICKS * TICK_NS / 2);
        let is_needed =
            |id: EntryId| sweeps.is_live(id) || context.log.kept_entry_bytes(group, id).is_some();
        for id in ids.extract_if(.., |id| !is_needed(*id)) {
            missing.ids.remove(&id);
        }
        self.ask_for_kept(context, None, &ids);
        next
    }

    /// Requests entries from `member`, or from all other members if `member` is `None`.
    pub(crate) fn ask_for_kept<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        member: Option<ReplicaNumber>,
        ids: &[EntryId],
    ) {
        let content = KeptBody::Wants(ids.iter().map(|id| (id.index, id.checksum)).collect());
        let all = self.replica.configuration().members().map(|it| it.number);
        let others = all.filter(|it| member.is_none() && *it != self.replica.number());
        // Add the leader explicitly, because a new replica may not yet have a configuration that includes its leader.
        let mut recipients: Vec<ReplicaNumber> =
            others.chain(member.or(self.replica.leader())).collect();
        recipients.sort_unstable();
        recipients.dedup();
        for to in recipients {
            self.send_kept(context, to, &content);
        }
    }

    /// Handles entries that a member has sent. Those in the missing set are written to the log. The rest may belong to
    /// a checkpoint that this replica is receiving, so they are passed to `on_fetched`.
    pub(super) fn on_kept_entries<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        records: &[u8],
    ) {
        let (group, kind) = (self.id(), RecordKind::Entry(EntryKind::CommandKeeping));
        let entries = record::records(records).map_while(Result::ok);
        let entries = entries.filter(|it| it.group() == group && it.kind() == kind);
        let (repaired, others): (Vec<RecordView<'_>>, _) =
            entries.partition(|it| self.kept.missing.ids.contains(&EntryId::of(it)));
        self.on_fetched(context, others);
        let written = context
            .log
            .write_relocated(group, &repaired, RelocationReason::Repair);
        let count = *written.as_ref().unwrap_or(&0);
        context.fail_on_error(written);
        let missing = &mut self.kept.missing;
        for entry in &repaired[..count] {
            missing.ids.remove(&EntryId::of(entry));
        }
        if count > 0 {
            (missing.timeout_start_ns, missing.next_request_ns) = (context.now_ns, context.now_ns);
            (missing.next, missing.rounds) = (EntryId::of(&repaired[0]), 0);
            self.retry_rebuild(context);
            // A repaired entry may have become unnecessary while it was being fetched. A sweep reclaims such entries.
            self.request_sweep(context);
        }
    }
}
