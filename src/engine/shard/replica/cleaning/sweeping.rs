//! Determines which kept entries the log may reclaim.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state, until the machine *releases* it.
//! Each checkpoint (snapshot) lists the entries that are kept at its index, in its *live set*.
//!
//! A *sweep* goes through a group's kept entries in the log, and reclaims all except these:
//!
//! * The entries in the live set of the newest checkpoint.
//! * The entries in the live set of a *pinned* checkpoint: one that is retained for a backup, or for a transfer to
//!   another member.
//! * The entries between the newest checkpoint and the end of the log.
//!
//! The log is written in batches. A batch is *covered* once a later durable batch confirms that it is durable. A sweep
//! waits until the newest checkpoint is covered. It also waits while the replica is receiving a checkpoint.

use crate::limits::{CHECKPOINT_TRIGGER_FACTOR, STREAM_RESUME_NS, SWEEP_PAGES_PER_STEP};
use crate::shard::parts::Environment;
use crate::shard::replica::cleaning::{KeptEntries, StepTiming, id_of};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::{EntryId, Sequence, SpaceLevel};
use margay_machine::LiveSet;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};

/// The approximate memory that one entry takes in a live set.
const SET_BYTES_PER_ENTRY: u64 = 16;

/// The state of one replica's sweeps.
#[derive(Debug, Default)]
pub(super) struct Sweeps {
    /// The live set of the newest checkpoint.
    live: LiveSet,
    /// Whether the live set is unknown, for example because this binary cannot decode it. All kept entries then count
    /// as live.
    is_live_set_unknown: bool,
    /// The total bytes that the machine had released when the newest checkpoint was taken.
    released_bytes: u64,
    /// The log batch that must be covered before sweeping continues.
    awaited_batch: Option<Sequence>,
    /// The entry with which the current sweep continues. `None` if no sweep is in progress.
    next: Option<EntryId>,
    /// Whether a new sweep has been requested, and has not started yet.
    is_requested: bool,
    /// The indexes of the older checkpoints that were pinned when `sweep_if_unpinned` last ran.
    pinned: Vec<Index>,
    /// The time until which an interrupted incoming transfer of a checkpoint may resume. Until then, sweeps wait if the
    /// log holds entries that the transfer has fetched, so that they need not be fetched again. Sweeps do not wait if
    /// the log is short of space.
    resume_until_ns: u64,
}

impl Sweeps {
    /// Returns whether the entry is in the live set of the newest checkpoint.
    pub(super) fn is_live(&self, id: EntryId) -> bool {
        self.live.get(id.index).map(id_of) == Some(id)
    }

    /// Returns whether a sweep is requested or in progress, and the live set is known.
    pub(super) fn are_pending(&self) -> bool {
        !self.is_live_set_unknown && (self.is_requested || self.next.is_some())
    }

    /// Resets `released_bytes`, because a new machine counts its released bytes from zero.
    pub(super) fn on_new_machine(&mut self) {
        self.released_bytes = 0;
    }
}

impl KeptEntries {
    /// Returns the live set of the newest checkpoint.
    pub(crate) fn live_at_checkpoint(&self) -> &LiveSet {
        &self.sweeps.live
    }
}

impl Group {
    /// Returns whether the newest checkpoint keeps entries from an older machine version than the current state needs.
    /// Until the next checkpoint, binaries must keep supporting that old version.
    fn keeps_old_version(&self) -> bool {
        let oldest = |live: &LiveSet| live.operations().map(|it| it.oldest_version).min();
        let (_, in_force) = self.machine.host.machine();
        let needed = self.machine.host.live().and_then(oldest);
        oldest(&self.kept.sweeps.live).is_some_and(|it| it < needed.unwrap_or(in_force))
    }

    /// Records the live set of the checkpoint from which the replica starts, and requests a sweep. `live` is `None` if
    /// the set is unknown.
    pub(crate) fn on_live_set_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        live: Option<LiveSet>,
    ) {
        let sweeps = &mut self.kept.sweeps;
        sweeps.is_live_set_unknown = live.is_none();
        sweeps.live = live.unwrap_or_default();
        sweeps.resume_until_ns = context.now_ns + STREAM_RESUME_NS;
        self.request_sweep(context);
    }

    /// Records the live set of a new checkpoint, and requests a sweep. Called when the record that completes the
    /// checkpoint has been appended to the log. `released_bytes` is the total that the machine had released when the
    /// checkpoint was taken.
    pub(crate) fn on_live_set_written<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        live: LiveSet,
        released_bytes: u64,
    ) {
        let sweeps = &mut self.kept.sweeps;
        let before = std::mem::replace(&mut sweeps.live, live);
        (sweeps.is_live_set_unknown, sweeps.released_bytes) = (false, released_bytes);
        sweeps.resume_until_ns = 0;
        context.drop_live_set(before);
        self.request_sweep(context);
    }

    /// Requests a sweep, if the group has kept entries in the log or the replica is receiving a checkpoint. The sweep
    /// first waits until the newest checkpoint is covered, and also any kept entries that were rewritten elsewhere in
    /// the log.
    pub(crate) fn request_sweep<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let has_any = context.log.last_kept(self.id()).is_some();
        if has_any || self.is_receiving_state() {
            self.kept.sweeps.awaited_batch = Some(context.log.kept_barrier_batch(self.id()));
            self.kept.sweeps.is_requested = true;
            context.queue_cleaning(self.id());
        }
    }

    /// Requests a sweep if an older checkpoint is no longer pinned. The entries that only that checkpoint needed can
    /// then be reclaimed.
    pub(super) fn sweep_if_unpinned<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let newest = self.checkpoints.index();
        let pinned = self.pinned_live_sets(&context.pins).map(|(at, _)| at);
        let pinned: Vec<Index> = pinned.filter(|at| *at < newest).collect();
        let before = std::mem::replace(&mut self.kept.sweeps.pinned, pinned);
        if before
            .iter()
            .any(|at| !self.kept.sweeps.pinned.contains(at))
        {
            self.request_sweep(context);
        }
    }

    /// Continues a pending sweep by a limited number of entries, and returns when to call this again. The groups of a
    /// shard share `may_sweep`. The first one that sweeps clears it, so that only one group sweeps per step.
    pub(super) fn step_sweep<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        may_sweep: &mut bool,
    ) -> StepTiming {
        let (group, log) = (self.id(), &context.log);
        let is_receiving = self.is_receiving_state();
        let sweeps = &mut self.kept.sweeps;
        if !sweeps.are_pending() {
            return StepTiming::Never;
        }
        if is_receiving {
            sweeps.resume_until_ns = context.now_ns + STREAM_RESUME_NS;
            return StepTiming::Later;
        }
        let may_resume = context.now_ns < sweeps.resume_until_ns
            && log.last_kept(group) > Some(log.last(group).index)
            && log.space_level() == SpaceLevel::Free;
        if may_resume {
            return StepTiming::Later;
        }
        if sweeps.awaited_batch <= Some(log.covered()) && std::mem::take(may_sweep) {
            let first = sweeps.next.unwrap_or_else(|| {
                sweeps.is_requested = false;
                EntryId::default()
            });
            self.sweep_if_unpinned(context);
            if self.kept.sweeps.awaited_batch <= Some(context.log.covered()) {
                self.kept.sweeps.next = self.sweep_from(context, first);
            }
        }
        StepTiming::Soon
    }

    /// Sweeps a limited number of entries, beginning at `first`. Returns the entry to continue with, or `None` if the
    /// sweep is complete.
    fn sweep_from<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        first: EntryId,
    ) -> Option<EntryId> {
        let (group, newest) = (self.id(), &self.kept.sweeps.live);
        let empty = LiveSet::default();
        let newest = match self.machine.host.live() {
            Some(now) if mutant::is(Mutant::ReleaseActedOnEarly) => now,
            Some(_) if mutant::is(Mutant::KeptEntryReclaimed) => &empty,
            Some(_) | None => newest,
        };
        let tail = self.checkpoints.index().next()..=context.log.last(group).index;
        let needed = self
            .pinned_live_sets(&context.pins)
            .map(|(_, live)| live)
            .chain([newest]);
        let needed = needed.map(|live| live.from(first.index).map(id_of).peekable());
        let mut needed: Vec<_> = needed.collect();
        let mut is_needed = |id: EntryId| {
            tail.contains(&id.index)
                || needed.iter_mut().any(|live| {
                    while live.next_if(|it| *it < id).is_some() {}
                    live.peek() == Some(&id)
                })
        };
        (0..SWEEP_PAGES_PER_STEP)
            .try_fold(first, |at, _| context.log.sweep(group, at, &mut is_needed))
    }

    /// Returns the bytes that the machine has released since the newest checkpoint. They cannot be reclaimed before the
    /// next checkpoint.
    pub(super) fn released_since_checkpoint_bytes(&self) -> u64 {
        let released = self.machine.host.released_bytes();
        released.saturating_sub(self.kept.sweeps.released_bytes)
    }
}

impl<S: Environment> ShardContext<S> {
    /// Drops a live set, on another thread if it is large.
    pub(crate) fn drop_live_set(&self, live: LiveSet) {
        let bytes = live.count() * SET_BYTES_PER_ENTRY;
        self.drop_in_background(live, bytes);
    }
}

/// Returns the groups that should take a checkpoint, so that their released entries can be reclaimed. A group must be
/// able to start a checkpoint now, and one of these must hold:
/// * This shard leads the group, and the group has released many bytes.
/// * This shard leads the group, and the group has released its last entry from an old machine version.
/// * The log is short of space, and the released entries amount to at least a quarter of a segment (log file).
/// * The group has released entries, and `relocation` is waiting for its checkpoint.
///
/// The usual trigger for a checkpoint counts appended bytes. That is not enough here, because one small command can
/// release gigabytes.
pub(crate) fn groups_with_garbage<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
) -> impl Iterator<Item = GroupId> {
    let log = &context.log;
    let is_short = log.space_level() > SpaceLevel::Free;
    log.groups_with_kept().filter(move |id| {
        let group = groups.get(id).filter(|it| !it.is_writing_checkpoint());
        let group = group.filter(|it| it.can_take_checkpoint(log.bytes_left_with_reserve()));
        group.is_some_and(|group| {
            let bytes = group.released_since_checkpoint_bytes();
            let cost = group.checkpoints.bytes() * CHECKPOINT_TRIGGER_FACTOR;
            (group.is_leading() && bytes > log.segment_bytes().max(cost))
                || (group.is_leading() && group.keeps_old_version())
                || (is_short && bytes >= log.segment_bytes() / 4)
                || (bytes > 0 && context.cleaner.relocator.waits_for(*id))
        })
    })
}

/// Returns the entries that are in the live set of a group's newest checkpoint, but not in the log. Used by the
/// simulator.
pub(crate) fn absent_entries<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    group: GroupId,
) -> Vec<Index> {
    let live = groups.get(&group).into_iter();
    let live = live.flat_map(|it| it.kept.live_at_checkpoint().from(Index::ZERO));
    let absent = live.filter(|it| context.log.kept_entry_bytes(group, id_of(*it)).is_none());
    absent.map(|it| it.index).collect()
}
