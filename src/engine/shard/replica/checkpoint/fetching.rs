//! Fetches the kept entries of a checkpoint that this replica is receiving.
//!
//! A state machine may keep log entries as part of its state. A checkpoint does not contain these *kept entries*, but
//! only lists them in its *live set*. So after a replica has received and decoded a checkpoint, it must get a copy of
//! each listed entry before it can install the state.
//!
//! The replica scans the live set in passes. Each pass requests the entries that the local log lacks, and writes the
//! received copies to the log. The next pass waits until the copies are *covered*: they are durable, and a later
//! durable write records that fact. When a pass finds no entry missing, the state can be installed.
//!
//! Because only missing entries are requested, a replica that was merely behind fetches little. For the same reason, a
//! transfer resumes after either side has restarted, even with a newer checkpoint.

use crate::limits::{KEPT_IDS_MAX, KEPT_READS_MAX, STREAM_REPEAT_NS, STREAM_TIMEOUT_NS};
use crate::shard::parts::Environment;
use crate::shard::replica::catch_up::charge_received;
use crate::shard::replica::checkpoint::incoming_stream::{ReceiveStage, StreamSource};
use crate::shard::replica::cleaning::{StepTiming, id_of};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record::RecordView;
use crate::storage::{Disk, EntryId, Log, RelocationReason, Sequence};
use margay_machine::LiveSet;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};

/// The progress of one pass over the live set.
#[derive(Clone, Copy, Debug)]
enum FetchPass {
    /// The pass has found no entry missing so far, and continues at `next`.
    Checking { next: Index },
    /// The pass has requested missing entries, and continues at `next`. `has_received` is whether any have been stored.
    Requesting { next: Index, has_received: bool },
    /// All missing entries have been requested. Another pass follows once no request is in flight, and the stored
    /// copies are covered (see the file header). If this pass has stored nothing, the next also waits until the latest
    /// request has timed out.
    Waiting { has_received: bool },
    /// The log has all entries of the live set, so the state can be installed.
    Complete,
}

impl FetchPass {
    const BEGINNING: Self = Self::Checking { next: Index::ZERO };

    /// Returns whether any entries have been stored in this pass, or `None` if the pass has requested none.
    fn has_received(self) -> Option<bool> {
        match self {
            Self::Requesting { has_received, .. } | Self::Waiting { has_received } => {
                Some(has_received)
            }
            Self::Checking { .. } | Self::Complete => None,
        }
    }

    fn on_received(&mut self) {
        if let Self::Requesting { has_received, .. } | Self::Waiting { has_received } = self {
            *has_received = true;
        }
    }
}

/// The progress of fetching the kept entries of an incoming checkpoint.
#[derive(Debug)]
pub(super) struct EntryFetch {
    live: LiveSet,
    pass: FetchPass,
    /// Whether requests go to all members instead of only the leader. Set if the previous pass stored no entries.
    asks_all_members: bool,
    /// The number of unanswered requests. It is reset to 0 when the latest request times out.
    in_flight: usize,
    /// The time of the latest request.
    requested_ns: u64,
    /// The time of the latest progress, from which a stalled fetch is detected. Progress means that entries were
    /// stored. While only the leader is asked, a scan step that finds nothing missing also counts.
    pub(super) progress_ns: u64,
    /// The log batch that contains the most recently written copies.
    pub(super) last_batch: Sequence,
}

impl EntryFetch {
    /// Starts a fetch for the entries in `live`. Returns `None` if the set is empty.
    pub(super) fn start(live: &LiveSet, now_ns: u64) -> Option<Self> {
        if mutant::is(Mutant::StreamWithoutEntries) {
            return None;
        }
        (live.count() > 0).then(|| Self {
            live: live.clone(),
            pass: FetchPass::BEGINNING,
            asks_all_members: false,
            in_flight: 0,
            requested_ns: now_ns,
            progress_ns: now_ns,
            last_batch: Sequence(0),
        })
    }

    /// Returns whether `entry` is in the live set of the incoming checkpoint.
    pub(super) fn contains(&self, entry: &RecordView<'_>) -> bool {
        self.live.get(entry.index()).map(id_of) == Some(EntryId::of(entry))
    }

    /// Counts the first pass as done, for a restore from a backup. In a restore, the operator sends all entries without
    /// being asked.
    pub(super) fn on_all_sent(&mut self, now_ns: u64) {
        self.pass = FetchPass::Waiting { has_received: true };
        (self.requested_ns, self.progress_ns) = (now_ns, now_ns);
    }

    /// Scans the next part of the live set, from index `first` on, and advances the pass. Returns the missing entries
    /// of that part, which fit into one request.
    fn take_missing<D: Disk>(
        &mut self,
        log: &Log<D>,
        group: GroupId,
        first: Index,
    ) -> Vec<EntryId> {
        let (mut missing, mut bytes, mut next) = (Vec::new(), 0, None);
        for (count, entry) in self.live.from(first).enumerate() {
            let is_full = bytes > 0 && bytes + entry.bytes as usize > log.kept_piece_bytes();
            if is_full || count == KEPT_IDS_MAX {
                next = Some(entry.index);
                break;
            }
            if log.kept_entry_bytes(group, id_of(entry)).is_none() {
                missing.push(id_of(entry));
                bytes += entry.bytes as usize;
            }
        }
        let has_received_if_asked = self
            .pass
            .has_received()
            .or((!missing.is_empty()).then_some(false));
        self.pass = match (next, has_received_if_asked) {
            (Some(next), None) => FetchPass::Checking { next },
            (Some(next), Some(has_received)) => FetchPass::Requesting { next, has_received },
            (None, Some(has_received)) => FetchPass::Waiting { has_received },
            (None, None) => FetchPass::Complete,
        };
        missing
    }
}

impl Group {
    /// Advances the fetch by one step: requests the next missing entries, starts another pass, or tries to install the
    /// state if no entry is missing. The return value says how soon the next step is due.
    pub(crate) fn step_fetch<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> StepTiming {
        let (group, now_ns) = (self.id(), context.now_ns);
        let incoming = self.checkpoints.incoming.as_mut();
        let Some(incoming) = incoming.filter(|it| it.source != StreamSource::Operator) else {
            return StepTiming::Never;
        };
        let (ReceiveStage::Decoded(decoded), Some(fetch)) = (&incoming.stage, &mut incoming.fetch)
        else {
            return StepTiming::Never;
        };
        if now_ns - fetch.progress_ns > STREAM_TIMEOUT_NS {
            // The fetch has stalled. Ignore the leader's offers of a checkpoint until the transfer has timed out on the
            // leader too. The leader then starts over with its newest checkpoint.
            self.checkpoints.ignore_offers_until_ns =
                now_ns + STREAM_TIMEOUT_NS + 2 * STREAM_REPEAT_NS;
            self.drop_incoming(context);
            return StepTiming::Never;
        }
        let has_timed_out = now_ns - fetch.requested_ns > STREAM_REPEAT_NS;
        fetch.in_flight = if has_timed_out { 0 } else { fetch.in_flight };
        // Older binaries must not open a log that contains the fetched entries. So wait until the node's on-disk format
        // version has been raised, which locks those binaries out. Also wait if too many requests are in flight.
        if !context.format.request(decoded.required_version()) || fetch.in_flight >= KEPT_READS_MAX
        {
            return StepTiming::Later;
        }
        match fetch.pass {
            FetchPass::Checking { next } | FetchPass::Requesting { next, .. } => {
                let missing = fetch.take_missing(&context.log, group, next);
                if !missing.is_empty() {
                    fetch.requested_ns = now_ns;
                    fetch.in_flight += 1;
                    let member = self.replica.leader().filter(|_| !fetch.asks_all_members);
                    self.ask_for_kept(context, member, &missing);
                } else if !fetch.asks_all_members {
                    fetch.progress_ns = now_ns;
                }
            }
            FetchPass::Waiting { has_received } => {
                if fetch.in_flight > 0 || !(has_received || has_timed_out) {
                    return StepTiming::Later;
                }
                if fetch.last_batch <= context.log.covered() {
                    (fetch.pass, fetch.asks_all_members) = (FetchPass::BEGINNING, !has_received);
                }
            }
            FetchPass::Complete => {
                incoming.fetch = None;
                self.try_install(context);
                return StepTiming::Never;
            }
        }
        StepTiming::Soon
    }

    /// Writes the missing entries from a member's response to the log, and ignores the others. Entries that do not fit
    /// on the disk are dropped, and the next pass requests them again.
    pub(crate) fn on_fetched<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut entries: Vec<RecordView<'_>>,
    ) {
        let (group, now_ns) = (self.id(), context.now_ns);
        let fetch = self
            .checkpoints
            .incoming
            .as_ref()
            .and_then(|it| it.fetch.as_ref());
        let reason =
            match fetch.is_some_and(|it| self.may_use_reserve_for(context, it.live.bytes())) {
                true => RelocationReason::Repair,
                false => RelocationReason::Stream,
            };
        let Some(incoming) = &mut self.checkpoints.incoming else {
            return;
        };
        let Some(fetch) = incoming
            .fetch
            .as_mut()
            .filter(|it| it.pass.has_received().is_some())
        else {
            return;
        };
        fetch.in_flight = fetch.in_flight.saturating_sub(1);
        entries.retain(|entry| {
            fetch.contains(entry)
                && context
                    .log
                    .kept_entry_bytes(group, EntryId::of(entry))
                    .is_none()
        });
        let written = context.log.write_relocated(group, &entries, reason);
        let count = *written.as_ref().unwrap_or(&0);
        context.fail_on_error(written);
        let bytes = entries.iter().take(count).map(|it| it.bytes().len()).sum();
        charge_received(context, &self.replica, bytes);
        if count > 0 {
            fetch.pass.on_received();
            fetch.progress_ns = now_ns;
            fetch.last_batch = context.log.newest();
            incoming.without_space_ns = None;
        }
        if count < entries.len() {
            incoming.without_space_ns.get_or_insert(now_ns);
        }
        // If the transfer is abandoned, these copies become garbage. Request the cleanup that would reclaim them.
        self.request_sweep(context);
    }
}
