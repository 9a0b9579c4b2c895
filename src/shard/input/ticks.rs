//! What a shard does as time passes: alarms ring, sessions are refreshed or expire, and groups get their upkeep.

use crate::limits::{HOUSE_TICKS, TICK_NS};
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, Index};
use std::time::Duration;

impl<S: Seams> Shard<S> {
    /// A tick of 10 ms has passed. It takes effect when all input of the turn was handled, so that no client or member
    /// counts as silent if its message has already arrived.
    pub fn on_tick(&mut self) {
        self.ticks_to_tell += 1;
    }

    /// Carries out the ticks of this turn. Called when all its input was handled.
    pub(crate) fn tell_ticks(&mut self) {
        while self.ticks_to_tell > 0 {
            self.ticks_to_tell -= 1;
            self.tell_tick();
        }
    }

    fn tell_tick(&mut self) {
        for group in self.means.alarms.advance() {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.on_alarm(&mut self.means);
            }
        }
        self.beat();
        for group in std::mem::take(&mut self.means.unread) {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.will_apply(&mut self.means);
            }
        }
        for group in self.means.upkeep.take_due(self.means.observed.ns()) {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.keep_house(&mut self.means);
            }
        }
        let idle = Duration::from_nanos(TICK_NS);
        let told = self.means.log.on_idle(idle);
        self.means.note(told);
        if self.means.alarms.tick().is_multiple_of(HOUSE_TICKS) {
            self.look_after_groups();
        }
        if self.stop_by_ticks.is_none() {
            self.send_one_home();
        }
    }

    /// Does the periodic work for groups that need it, frees room in the log, and requests checkpoints of groups that
    /// prevent that.
    fn look_after_groups(&mut self) {
        if self.stop_by_ticks.is_some() {
            self.hand_over_all();
        }
        self.look_at_room();
        self.look_at_disk();
        self.look_at_room_left();
        self.look_at_laggards();
        self.plead();
        self.keep_nodes();
        self.look_at_segments();
        let holders = self.holders();
        let mut groups = self.means.upkeep.take_all();
        groups.extend(&holders);
        for group in &groups {
            if let Some(hosted) = self.groups.get_mut(group) {
                let holds_room = holders.binary_search(group).is_ok();
                hosted.look_after(&mut self.means, holds_room);
                hosted.arrange_upkeep(&mut self.means);
            }
        }
        if self.origins.is_behind {
            self.compare_all();
        }
        self.means.log.tend();
        if !self.births.waiting.is_empty() {
            self.bear_waiting();
        } else if self.births.is_stalled {
            self.carry_out_creations();
        }
        self.end_late_surveys();
        self.end_if_outvoted();
    }

    /// The groups that prevent segments from being freed and should take a checkpoint, ordered by id. While the log has
    /// room, a checkpoint must not be larger than the entries in the log. Otherwise it must fit into the room that is
    /// left.
    fn holders(&self) -> Vec<GroupId> {
        let log = &self.means.log;
        let bytes_max = match self.has_room {
            true => log.entry_bytes(),
            false => log.upkeep_bytes_left(),
        };
        log.oldest_holders_for_checkpoint(|group| match self.groups.get(&group) {
            Some(hosted)
                if hosted.can_take_checkpoint(match log.is_in_doubt(group) {
                    true => log.upkeep_bytes_left(),
                    false => bytes_max,
                }) =>
            {
                hosted.host.applied_index()
            }
            Some(_) | None => Index::ZERO,
        })
    }

    /// Hands over all leaderships of this shard, as far as other members can take them.
    pub(crate) fn hand_over_all(&mut self) {
        for hosted in self.groups.values_mut() {
            hosted.hand_over(&mut self.means, |_| true);
        }
    }
}
