//! Runs the periodic work of a shard: timeouts, retries, checks and cleanups that no message triggers.
//!
//! This file only fixes the order of the work. Each component decides for itself which of its tasks are due.

use crate::limits::{HOUSEKEEPING_TICKS, TICK_NS};
use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::replica::group::cleanup;
use crate::shard::replica::housekeeping::visit;
use crate::shard::replica::journal::{self, FlushMode};
use crate::shard::replica::{checkpoint, cleaning, disk_rollback, divergence};
use crate::shard::turn::shard::Shard;
use std::time::Duration;

impl<S: Environment> Shard<S> {
    /// Runs the periodic work of the shard and of its groups. Called on every tick, but acts only once in
    /// `HOUSEKEEPING_TICKS`.
    pub(crate) fn run_housekeeping(&mut self) {
        if !self
            .context
            .alarms
            .tick()
            .is_multiple_of(HOUSEKEEPING_TICKS)
        {
            return;
        }
        let may_repack = !self.is_stopping() && self.health.headroom().is_ample(&self.context.log);
        let Self {
            groups,
            context,
            repairs,
            manifest,
            ..
        } = self;

        self.stop.advance(groups, context, repairs);
        self.space.check(groups, context, repairs.damaged());
        cleanup::clean_up_full_groups(groups, context);
        self.health.run_checks(groups, context, repairs);
        let have_all_started = self.siblings.ready_count() == context.siblings().count();
        disk_rollback::maintain(groups, context, have_all_started);
        self.audit.record_from(context, |context, records| {
            journal::write(groups, context, records, FlushMode::Periodic);
        });
        self.audit.send(&mut SystemGroup::of(groups, context));
        self.access.refresh_grants(groups, context);
        repairs.request_repairs_if_due(context);
        self.tombstones.ask_about_removals(groups, context, repairs);
        manifest.persist_peers(&SystemGroup::of(groups, context));
        self.timeouts.poll(groups, context, manifest);
        self.nodes.persist(context);
        let (system, changes) = (&mut SystemGroup::of(groups, context), &mut self.changes);
        self.nodes.commit_addresses(system, changes, manifest);
        self.leaving.drain_or_leave(
            groups,
            context,
            &self.nodes,
            repairs,
            self.membership.has_invited(),
        );
        changes.drive(&mut SystemGroup::of(groups, context));
        repairs.scrub_if_due(context);
        self.repacking
            .maintain(groups, context, &mut self.builds, may_repack);
        self.builds.maintain(groups, context);
        checkpoint::expire_pins(groups, context);
        cleaning::maintain_kept_entries(groups, context);
        self.visit_groups();
        self.retry_removals();
        let elapsed = Duration::from_nanos(HOUSEKEEPING_TICKS * TICK_NS);
        self.context.log.on_time(elapsed);
        self.context.log.reclaim_segments();
        self.retry_creations();
        self.expire_gathers();
        self.maintain_map_fallback();
        divergence::fail_if_outvoted(&self.groups, &mut self.context);
    }

    /// Runs the periodic tasks of the groups that have a task due. Also runs them for each *holder*: a group that
    /// should take a checkpoint to free disk space, for example because its records are in the log's oldest segment
    /// file.
    ///
    /// A holder may have no replica here any more, only a tombstone (the record of the replica's removal). The
    /// tombstone is then written again at the end of the log, so that it no longer holds the old segment.
    fn visit_groups(&mut self) {
        let holders = checkpoint::flag_groups_for_checkpoint(
            &mut self.groups,
            &mut self.context,
            (&self.space, self.health.headroom()),
            |id| self.tombstones.has(id),
        );
        for id in holders.iter().filter(|id| !self.groups.contains_key(id)) {
            self.tombstones.rewrite(&mut self.context, *id);
        }
        visit(&mut self.groups, &mut self.context, holders);
    }

    /// Starts to check the next segment of the log for damage, ahead of the regular schedule. If the segment is
    /// damaged, its contents are written again elsewhere. Starts no check while another segment is being checked.
    pub fn scrub_next_segment(&mut self) {
        self.repairs.scrub_next(&self.context);
    }
}
