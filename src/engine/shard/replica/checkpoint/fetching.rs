//! The second half of a stream: the kept entries in the live set of its checkpoint.
//!
//! ```text
//!   state is read ──> pass over its live set: ask for what the log lacks ──> copies ──> covered ──> next pass
//!                                                                  a pass that finds nothing lacking ──> install
//! ```
//!
//! The member asks only for what it does not have. So one that was merely behind gets little, and a stream goes on
//! where it was after a restart of either side, even with a newer checkpoint.

use crate::limits::{KEPT_IDS_MAX, KEPT_READS_MAX, STREAM_REPEAT_NS, STREAM_TIMEOUT_NS};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::incoming_stream::{ReceiveStage, StreamSource};
use crate::shard::replica::cleaning::{StepTiming, id_of};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::record::RecordView;
use crate::storage::{Disk, EntryId, Log, RelocationReason, Sequence};
use margay_machine::LiveSet;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};

/// How far one pass over the live set is.
#[derive(Clone, Copy, Debug)]
enum FetchPass {
    /// The log has all entries before `next`.
    Checking { next: Index },
    /// Some entries before `next` were lacking, and were asked for.
    Asking { next: Index, has_received: bool },
    /// All lacking entries were asked for. Another pass follows when the answers are in, or late.
    Waiting { has_received: bool },
    /// The log has all entries, so the state can be installed.
    Complete,
}

impl FetchPass {
    const BEGINNING: Self = Self::Checking { next: Index::ZERO };

    /// Whether entries have arrived in this pass. `None` if it has asked for none.
    fn has_received(self) -> Option<bool> {
        match self {
            Self::Asking { has_received, .. } | Self::Waiting { has_received } => {
                Some(has_received)
            }
            Self::Checking { .. } | Self::Complete => None,
        }
    }

    fn on_received(&mut self) {
        if let Self::Asking { has_received, .. } | Self::Waiting { has_received } = self {
            *has_received = true;
        }
    }
}

/// The live entries of an incoming state, on their way here.
#[derive(Debug)]
pub(super) struct EntryFetch {
    live: LiveSet,
    pass: FetchPass,
    /// Did the pass before bring nothing? Then all members are asked.
    asks_all: bool,
    /// Questions without an answer.
    in_flight: usize,
    asked_ns: u64,
    /// When entries last arrived, or the first pass last went on.
    pub(super) advanced_ns: u64,
    /// The batch with the last copies.
    pub(super) stored: Sequence,
}

impl EntryFetch {
    /// `None` if there is nothing to fetch.
    pub(super) fn of(live: &LiveSet, now_ns: u64) -> Option<Self> {
        if mutant::is(Mutant::StreamWithoutEntries) {
            return None;
        }
        (live.count() > 0).then(|| Self {
            live: live.clone(),
            pass: FetchPass::BEGINNING,
            asks_all: false,
            in_flight: 0,
            asked_ns: now_ns,
            advanced_ns: now_ns,
            stored: Sequence(0),
        })
    }

    /// Is this entry in the live set of the incoming state?
    pub(super) fn contains(&self, entry: &RecordView<'_>) -> bool {
        self.live.get(entry.index()).map(id_of) == Some(EntryId::of(entry))
    }

    /// An operator has sent the entries unasked. That counts as the first pass.
    pub(super) fn on_all_sent(&mut self, now_ns: u64) {
        self.pass = FetchPass::Waiting { has_received: true };
        (self.asked_ns, self.advanced_ns) = (now_ns, now_ns);
    }

    /// Goes on with the pass from `first`, and returns the entries to ask for.
    fn take_wanted<D: Disk>(&mut self, log: &Log<D>, group: GroupId, first: Index) -> Vec<EntryId> {
        let (mut wanted, mut bytes, mut next) = (Vec::new(), 0, None);
        for (count, entry) in self.live.from(first).enumerate() {
            let is_full = bytes > 0 && bytes + entry.bytes as usize > log.kept_piece_bytes();
            if is_full || count == KEPT_IDS_MAX {
                next = Some(entry.index);
                break;
            }
            if log.kept_bytes(group, id_of(entry)).is_none() {
                wanted.push(id_of(entry));
                bytes += entry.bytes as usize;
            }
        }
        let has_any_arrived = self
            .pass
            .has_received()
            .or((!wanted.is_empty()).then_some(false));
        self.pass = match (next, has_any_arrived) {
            (Some(next), None) => FetchPass::Checking { next },
            (Some(next), Some(has_received)) => FetchPass::Asking { next, has_received },
            (None, Some(has_received)) => FetchPass::Waiting { has_received },
            (None, None) => FetchPass::Complete,
        };
        wanted
    }
}

impl Group {
    /// Asks for the next entries of the state that comes in, or installs it when all are here.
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
        if now_ns - fetch.advanced_ns > STREAM_TIMEOUT_NS {
            // The sender offers another checkpoint when it has not heard of this one for as long.
            self.checkpoints.refill_after_ns = now_ns + STREAM_TIMEOUT_NS + 2 * STREAM_REPEAT_NS;
            self.drop_incoming(context);
            return StepTiming::Never;
        }
        let is_late = now_ns - fetch.asked_ns > STREAM_REPEAT_NS;
        fetch.in_flight = if is_late { 0 } else { fetch.in_flight };
        // An older binary must not find copies.
        if !context.format.request(decoded.rules()) || fetch.in_flight >= KEPT_READS_MAX {
            return StepTiming::Later;
        }
        match fetch.pass {
            FetchPass::Checking { next } | FetchPass::Asking { next, .. } => {
                let wanted = fetch.take_wanted(&context.log, group, next);
                if !wanted.is_empty() {
                    fetch.asked_ns = now_ns;
                    fetch.in_flight += 1;
                    let member = self.replica.leader().filter(|_| !fetch.asks_all);
                    self.ask_for_kept(context, member, &wanted);
                } else if !fetch.asks_all {
                    fetch.advanced_ns = now_ns;
                }
            }
            FetchPass::Waiting { has_received } => {
                if fetch.in_flight > 0 || !(has_received || is_late) {
                    return StepTiming::Later;
                }
                if fetch.stored <= context.log.covered() {
                    (fetch.pass, fetch.asks_all) = (FetchPass::BEGINNING, !has_received);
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

    /// A member has answered. Without space its entries are dropped, and asked for again in the next pass.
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
            fetch.contains(entry) && context.log.kept_bytes(group, EntryId::of(entry)).is_none()
        });
        let written = context.log.write_relocated(group, &entries, reason);
        let count = *written.as_ref().unwrap_or(&0);
        context.fail_on_error(written);
        if count > 0 {
            fetch.pass.on_received();
            fetch.advanced_ns = now_ns;
            fetch.stored = context.log.newest();
            incoming.without_space_ns = None;
        }
        if count < entries.len() {
            incoming.without_space_ns.get_or_insert(now_ns);
        }
        // If the stream is dropped, nothing needs these copies.
        self.request_sweep(context);
    }
}
