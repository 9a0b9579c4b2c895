//! Manages kept entries: reclaims their disk space, and passes them back to restored state machines. This work is
//! collectively called *cleaning*.
//!
//! A *kept entry* is a log entry that a machine retains as part of its state, until the machine *releases* it. A
//! checkpoint (a snapshot) does not contain such entries. It only lists them, in its *live set*. So the log must retain
//! them after the checkpoint, and a machine that is restored from the checkpoint must read them again.
//!
//! | module | its job |
//! | --- | --- |
//! | `sweeping` | marks entries as garbage once no retained checkpoint lists them (a *sweep*) |
//! | `relocation` | copies the live entries out of segments (log files) that are mostly garbage |
//! | `rebuilding` | reads the live entries, and passes them to a restored machine (a *rebuild*) |
//! | `missing_kept` | requests unreadable entries from the other members |
//! | `kept_requests` | answers the requests of other members for entries |
//! | `progress` | lets the leader track the members' progress in fetching and rebuilding |
//!
//! Releasing an entry does not make it garbage until the next checkpoint. After a restart, the machine is restored from
//! the newest checkpoint, and needs all entries in that live set. The replay that follows may not even release the
//! entry again: an operator can order it to skip the failed callback that had released the entry.
//!
//! Cleaning may involve millions of entries, so it runs in small steps. Between the steps, the shard (the event loop of
//! one core) serves its groups. This file schedules the steps.

mod kept_requests;
mod missing_kept;
mod progress;
mod rebuilding;
mod relocation;
mod sweeping;

use crate::limits::{DROPPED_VALUES_PER_STEP, REBUILDS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::cold::CleaningResult;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::{Disk, EntryId};
use kept_requests::KeptRequests;
use margay_machine::{Host, LiveEntry, Remains};
use margay_types::GroupId;
use missing_kept::MissingKept;
use rebuilding::Rebuild;
use relocation::Relocator;
use std::collections::BTreeSet;
use std::time::Duration;
use sweeping::Sweeps;

pub(crate) use kept_requests::on_kept_message;
pub(crate) use progress::KeptProgress;
pub(crate) use sweeping::{absent_entries, groups_with_garbage};

/// The pause between two steps, which leaves the disk and the CPU to other work.
const STEP_PAUSE: Duration = Duration::from_millis(1);

/// How soon a piece of work needs its next step. The variants are ordered from least to most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepTiming {
    /// No further step is needed.
    Never,
    /// The next step is due when a read or a message arrives, or at the next periodic housekeeping.
    Later,
    /// The next step is due after `STEP_PAUSE`.
    Soon,
    /// The next step is due without a pause.
    Now,
}

/// One replica's bookkeeping for its kept entries.
#[derive(Debug, Default)]
pub(crate) struct KeptEntries {
    sweeps: Sweeps,
    rebuild: Option<Box<Rebuild>>,
    missing: MissingKept,
}

/// The shard-wide state of the work on kept entries.
#[derive(Default)]
pub(crate) struct Cleaner {
    /// The groups that need further steps.
    busy_groups: BTreeSet<GroupId>,
    relocator: Relocator,
    requests: KeptRequests,
    /// The large collections of discarded machines. Each step drops a part of them, so that the shard does not stall.
    remains: Vec<Remains>,
    /// The number of the latest rebuild attempt on this shard. Each read is tagged with its attempt's number, so that
    /// the results for an earlier attempt can be ignored.
    last_attempt: u64,
    is_step_queued: bool,
    is_pausing: bool,
}

impl Cleaner {
    pub(crate) fn check_invariants(&self) {
        self.relocator.check_invariants();
        self.requests.check_invariants();
    }
}

/// Returns the id under which the log stores an entry of a live set.
pub(crate) fn id_of(entry: LiveEntry) -> EntryId {
    EntryId {
        index: entry.index,
        checksum: entry.checksum,
    }
}

impl<S: Environment> ShardContext<S> {
    /// Schedules a step for a group that has work to do on its kept entries.
    pub(crate) fn queue_cleaning(&mut self, group: GroupId) {
        self.cleaner.busy_groups.insert(group);
        self.schedule_cleaning(StepTiming::Now);
    }

    /// Discards the machine of `host`, and schedules its large collections to be dropped in steps. Does nothing for a
    /// type of machine that cannot keep entries.
    pub(crate) fn dismantle(&mut self, host: &mut Host) {
        if let Some(remains) = host.dismantle() {
            self.cleaner.remains.push(remains);
            self.schedule_cleaning(StepTiming::Soon);
        }
    }

    /// Arranges for the next step to run as soon as `next` asks, unless that is arranged already. `Later` needs no
    /// arrangement, because `maintain_kept_entries` runs a step periodically.
    fn schedule_cleaning(&mut self, next: StepTiming) {
        match next {
            StepTiming::Now if !std::mem::replace(&mut self.cleaner.is_step_queued, true) => {
                self.cold.push(ColdResult::Cleaning(CleaningResult::Step));
            }
            StepTiming::Soon if !std::mem::replace(&mut self.cleaner.is_pausing, true) => {
                let disk = self.log.disk().clone();
                self.spawn_cleaning(async move {
                    disk.pause(STEP_PAUSE)
                        .await
                        .ok()
                        .map(|()| CleaningResult::Pause)
                });
            }
            StepTiming::Never | StepTiming::Later | StepTiming::Soon | StepTiming::Now => {}
        }
    }

    /// Runs `task` in the background, and queues its result for `on_cleaning_result`. The task returns `None` if the
    /// shard is stopping.
    fn spawn_cleaning(&self, task: impl Future<Output = Option<CleaningResult>> + 'static) {
        let inbox = self.cold.clone();
        self.log.disk().spawn(Box::pin(async move {
            if let Some(done) = task.await {
                inbox.push(ColdResult::Cleaning(done));
            }
        }));
    }
}

/// Called periodically to do the work that no event triggers:
///
/// * Requests a sweep if an old checkpoint is no longer retained for a transfer or a backup.
/// * Makes each replica that is rebuilding its machine report its progress, and try to hand over leadership.
/// * Chooses a segment whose live entries are to be copied out.
pub(crate) fn maintain_kept_entries<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    let keeping_groups: Vec<GroupId> = context.log.groups_with_kept().collect();
    for id in keeping_groups {
        if let Some(group) = groups.get_mut(&id) {
            group.sweep_if_unpinned(context);
        }
    }
    for id in context.cleaner.busy_groups.clone() {
        if let Some(group) = groups.get_mut(&id).filter(|it| it.is_rebuilding()) {
            group.hand_over(context, |member| member.applies);
            group.report_rebuild(context);
        }
    }
    relocation::choose_source(groups, context);
    step_cleaning(groups, context);
}

/// Handles a finished background read or pause, or runs a step that was scheduled.
pub(crate) fn on_cleaning_result<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    done: CleaningResult,
) {
    match done {
        CleaningResult::Step => {
            context.cleaner.is_step_queued = false;
            return step_cleaning(groups, context);
        }
        CleaningResult::Pause => context.cleaner.is_pausing = false,
        CleaningResult::ToRelocate(loaded) => relocation::on_source_read(groups, context, loaded),
        CleaningResult::ToSend(to, loaded) => {
            kept_requests::on_read_for_member(groups, context, to, loaded)
        }
        CleaningResult::ToReinstate(group, piece, loaded) => {
            context.mark_damaged_segments(&loaded.damaged);
            if let Some(group) = groups.get_mut(&group) {
                group.on_piece_read(piece, loaded);
            }
        }
    }
    context.schedule_cleaning(StepTiming::Now);
}

/// Runs one step of each kind of work, and schedules the next step.
fn step_cleaning<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let mut next = relocation::step_relocation(groups, context)
        .max(kept_requests::step_kept_requests(groups, context));
    let (mut rebuilds_left, mut may_sweep) = (REBUILDS_MAX, true);
    for id in std::mem::take(&mut context.cleaner.busy_groups) {
        let Some(group) = groups.get_mut(&id).filter(|it| !it.is_set_aside()) else {
            continue;
        };
        let timing = group.step_kept(context, &mut rebuilds_left, &mut may_sweep);
        if timing > StepTiming::Never {
            context.cleaner.busy_groups.insert(id);
        }
        next = next.max(timing);
    }
    let remains = &mut context.cleaner.remains;
    remains.pop_if(|last| !last.drop_some(DROPPED_VALUES_PER_STEP));
    if !remains.is_empty() {
        next = next.max(StepTiming::Soon);
    }
    context.schedule_cleaning(next);
}

impl Group {
    /// Runs one step of each kind of this group's work, and returns when the next step is due. All groups share the
    /// limits `rebuilds_left` and `may_sweep`, which say how many of them may still rebuild or sweep in this step.
    fn step_kept<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuilds_left: &mut usize,
        may_sweep: &mut bool,
    ) -> StepTiming {
        let fetch = self.step_fetch(context);
        let rebuild = self.step_rebuild(context, rebuilds_left);
        let sweep = self.step_sweep(context, may_sweep);
        fetch
            .max(rebuild)
            .max(sweep)
            .max(self.ask_for_missing_kept(context))
    }

    /// Asserts that:
    ///
    /// * The live set has no entry after its checkpoint.
    /// * Pending sweeps and rebuilds are scheduled.
    /// * A running machine that lacks kept entries is being rebuilt.
    ///
    /// The last two are not checked for a replica that is set aside (quarantined).
    pub(crate) fn check_cleaning<S: Environment>(&self, context: &ShardContext<S>) {
        let (group, checkpoint) = (self.id(), self.checkpoints.index());
        let beyond = self
            .kept
            .live_at_checkpoint()
            .from(checkpoint.next())
            .next()
            .map(|it| it.index);
        assert!(
            beyond.is_none(),
            "entry {beyond:?} of group {group} is in the live set of the earlier checkpoint {checkpoint}"
        );
        if self.is_set_aside() {
            return;
        }
        let is_busy = context.cleaner.busy_groups.contains(&group);
        assert!(
            is_busy || !self.kept.sweeps.are_pending(),
            "group {group} waits for a sweep, and gets no steps"
        );
        if let Some(rebuild) = &self.kept.rebuild {
            assert!(is_busy, "group {group} is being rebuilt, and gets no steps");
            rebuild.check_invariants(group);
        } else {
            assert!(
                !self.machine.state.is_running() || self.machine.host.next_to_reinstate().is_none(),
                "the machine of group {group} lacks kept entries, and is not being rebuilt"
            );
        }
    }
}
