//! Entries that machines keep: what the log may reclaim of them, and how a machine gets them back.
//!
//! ```text
//!   checkpoint with its live set ── covered ──> sweeping ──> segments that are mostly garbage ──> copying
//!   restored machine ──> rebuilding: reads the live entries ── some are lacking ──> lending: any member sends them
//! ```
//!
//! Only the live set of a checkpoint decides what is reclaimed. What is released above it comes again by replay, and a
//! skip may take it back.
//!
//! All of this may concern millions of entries, so it goes in steps between which the shard serves its groups.

mod copying;
mod lacking;
mod lending;
mod progress;
mod rebuilding;
mod sweeping;

use crate::limits::{DROPPED_VALUES_PER_STEP, REBUILDS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::cold::Cleaned;
use crate::shard::replica::{ColdDone, Group, Groups, ShardContext};
use crate::storage::{Disk, EntryId};
use copying::Copier;
use lacking::Lacking;
use lending::Lendings;
use margay_machine::{Host, LiveEntry, Remains};
use margay_types::GroupId;
use rebuilding::Rebuild;
use std::collections::BTreeSet;
use std::time::Duration;
use sweeping::Sweeps;

pub(crate) use lending::on_kept_word;
pub(crate) use progress::KeptProgress;
pub(crate) use sweeping::{absent_entries, releasers};

/// The pause between two steps that leave the disk and the processor to others.
const STEP_PAUSE: Duration = Duration::from_millis(1);

/// When some work wants its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Next {
    /// It is done.
    Never,
    /// When something arrives, or with the next upkeep.
    Later,
    /// After a pause.
    Soon,
    /// In the next turn.
    Now,
}

/// What a replica knows of its kept entries.
#[derive(Debug, Default)]
pub(crate) struct KeptEntries {
    sweeps: Sweeps,
    rebuild: Option<Box<Rebuild>>,
    lacking: Lacking,
}

/// The work of a shard on kept entries.
#[derive(Default)]
pub(crate) struct Cleaner {
    /// The groups that have work.
    busy: BTreeSet<GroupId>,
    copier: Copier,
    lendings: Lendings,
    /// What is left of machines that were thrown away.
    remains: Vec<Remains>,
    /// Counts the rebuilds, so that none takes what was read for an earlier one.
    rebuilds: u64,
    is_step_queued: bool,
    is_pausing: bool,
}

impl Cleaner {
    pub(crate) fn check_invariants(&self) {
        self.copier.check_invariants();
        self.lendings.check_invariants();
    }
}

/// How the log names a live entry.
pub(crate) fn id_of(entry: LiveEntry) -> EntryId {
    EntryId {
        index: entry.index,
        checksum: entry.checksum,
    }
}

impl<S: Environment> ShardContext<S> {
    /// A group has work on its kept entries.
    pub(crate) fn clean(&mut self, group: GroupId) {
        self.cleaner.busy.insert(group);
        self.plan_cleaning(Next::Now);
    }

    /// Throws a machine away, if it keeps entries. What takes long to drop is dropped in steps.
    pub(crate) fn dismantle(&mut self, host: &mut Host) {
        if let Some(remains) = host.dismantle() {
            self.cleaner.remains.push(remains);
            self.plan_cleaning(Next::Soon);
        }
    }

    fn plan_cleaning(&mut self, next: Next) {
        match next {
            Next::Now if !std::mem::replace(&mut self.cleaner.is_step_queued, true) => {
                self.cold.push(ColdDone::Cleaning(Cleaned::Step));
            }
            Next::Soon if !std::mem::replace(&mut self.cleaner.is_pausing, true) => {
                let disk = self.log.disk().clone();
                self.for_cleaning(async move {
                    disk.pause(STEP_PAUSE).await.ok().map(|()| Cleaned::Pause)
                });
            }
            Next::Never | Next::Later | Next::Soon | Next::Now => {}
        }
    }

    /// Runs a cold task. It has no result if the shard stops.
    fn for_cleaning(&self, task: impl Future<Output = Option<Cleaned>> + 'static) {
        let inbox = self.cold.clone();
        self.log.disk().spawn(Box::pin(async move {
            if let Some(done) = task.await {
                inbox.push(ColdDone::Cleaning(done));
            }
        }));
    }
}

/// Periodic: looks for work that nothing else announces.
pub(crate) fn look_at_kept_entries<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    let keeping: Vec<GroupId> = context.log.keeping_groups().collect();
    for id in keeping {
        if let Some(group) = groups.get_mut(&id) {
            group.look_at_pins(context);
        }
    }
    for id in context.cleaner.busy.clone() {
        if let Some(group) = groups.get_mut(&id).filter(|it| it.is_rebuilding()) {
            group.hand_over(context, |member| member.applies);
            group.report_rebuild(context);
        }
    }
    copying::choose_source(groups, context);
    step_cleaning(groups, context);
}

/// A cold task has ended.
pub(crate) fn on_cleaned<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    done: Cleaned,
) {
    match done {
        Cleaned::Step => {
            context.cleaner.is_step_queued = false;
            return step_cleaning(groups, context);
        }
        Cleaned::Pause => context.cleaner.is_pausing = false,
        Cleaned::ToCopy(loaded) => copying::on_source_read(groups, context, loaded),
        Cleaned::ToLend(to, loaded) => lending::on_read_for_member(groups, context, to, loaded),
        Cleaned::ToReinstate(group, piece, loaded) => {
            context.doubt_segments(&loaded.damaged);
            if let Some(group) = groups.get_mut(&group) {
                group.on_piece_to_reinstate(piece, loaded);
            }
        }
    }
    context.plan_cleaning(Next::Now);
}

/// Takes one step of each kind of work.
fn step_cleaning<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let mut next =
        copying::step_copying(groups, context).max(lending::step_lending(groups, context));
    let (mut rebuilds_left, mut may_sweep) = (REBUILDS_MAX, true);
    for id in std::mem::take(&mut context.cleaner.busy) {
        let Some(group) = groups.get_mut(&id).filter(|it| !it.is_set_aside()) else {
            continue;
        };
        let wanted = group.step_kept(context, &mut rebuilds_left, &mut may_sweep);
        if wanted > Next::Never {
            context.cleaner.busy.insert(id);
        }
        next = next.max(wanted);
    }
    let remains = &mut context.cleaner.remains;
    remains.pop_if(|last| !last.drop_some(DROPPED_VALUES_PER_STEP));
    if !remains.is_empty() {
        next = next.max(Next::Soon);
    }
    context.plan_cleaning(next);
}

impl Group {
    fn step_kept<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        rebuilds_left: &mut usize,
        may_sweep: &mut bool,
    ) -> Next {
        let fetch = self.step_fetch(context);
        let rebuild = self.step_rebuild(context, rebuilds_left);
        let sweep = self.step_sweep(context, may_sweep);
        fetch
            .max(rebuild)
            .max(sweep)
            .max(self.ask_for_lacking(context))
    }

    /// Work on kept entries is scheduled, and fits the checkpoint and the machine.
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
        let is_busy = context.cleaner.busy.contains(&group);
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
