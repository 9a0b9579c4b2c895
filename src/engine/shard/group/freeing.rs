//! What a leader appends by itself while it refuses commands for lack of room, so that they can go on.
//!
//! ```text
//!   a command that frees room is admitted ─────────────────────────┬──> timers get some ticks
//!   no room for three seconds ──> the machine's cleanup, every 2 s ┘
//! ```
//!
//! Machines finish a large deletion in timers. But timers could also go on for ever, so their ticks are counted.

use crate::limits::{CLEANUP_PATIENCE_TICKS, CLEANUP_TICKS, HOUSE_TICKS};
use crate::shard::context::ShardContext;
use crate::shard::group::leader::Leader;
use crate::shard::group::{Group, Groups};
use crate::shard::links::seams::Seams;
use crate::storage::Room;
use margay_raft::EntryKind;

/// A tick that is alone in its batch takes this much of the log.
const TICK_BYTES_MAX: u64 = 4096;

/// What a leader knows of the present lack of room.
#[derive(Debug, Default)]
pub(super) struct Freeing {
    /// The ticks that timers may still have. `None` until they are earned.
    spare_ticks: Option<u64>,
    /// The ticks of the first and the last of the looks in a row that have found no room.
    looks: Option<(u64, u64)>,
    /// No cleanup comes before this tick.
    cleanup_tick: u64,
}

impl Freeing {
    /// Earns ticks that fit into a quarter of a segment, once in a shortage: clients can send any number of deletions.
    pub(super) fn on_deletion(&mut self, segment_bytes: u64) {
        self.spare_ticks
            .get_or_insert(segment_bytes / 4 / TICK_BYTES_MAX);
    }

    /// The machine itself says when it needs no more ticks.
    fn on_cleanup(&mut self, tick: u64, segment_bytes: u64) {
        self.cleanup_tick = tick + CLEANUP_TICKS;
        self.spare_ticks = None;
        self.on_deletion(segment_bytes);
    }

    /// Returns whether a timer gets its tick.
    fn take_tick(&mut self, has_space: bool) -> bool {
        let is_allowed = has_space || self.spare_ticks > Some(0);
        self.spare_ticks = self
            .spare_ticks
            .filter(|_| !has_space)
            .map(|it| it.saturating_sub(1));
        is_allowed
    }

    /// A look has found no room. Returns whether it is time for a cleanup.
    fn on_full(&mut self, tick: u64, is_urgent: bool) -> bool {
        let before = self.looks.filter(|(_, last)| tick - last <= HOUSE_TICKS);
        if before.is_none() {
            // The last shortage may have used them up.
            self.spare_ticks.take_if(|it| *it == 0);
        }
        let first = before.map_or(tick, |(first, _)| first);
        self.looks = Some((first, tick));
        // A log is full for a moment whenever it reuses a segment. Nothing is given up for that.
        (is_urgent || tick - first >= CLEANUP_PATIENCE_TICKS) && tick >= self.cleanup_tick
    }
}

/// Periodic: lets the machines free room where there is none.
pub(crate) fn clean_up_full_groups<S: Seams>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let may_lack_room = context.log.room() > Room::Free
        || context.memory.holds_up_a_group()
        || context.peers.is_any_full();
    if may_lack_room {
        groups
            .values_mut()
            .for_each(|group| clean_up(group, context));
    }
}

fn clean_up<S: Seams>(group: &mut Group, context: &mut ShardContext<S>) {
    let may_append = group.may_maintain() && context.log.room() < Room::Hard;
    let Some(mut leader) = group
        .as_leader()
        .filter(|it| !it.has_space_for_commands(context))
    else {
        return;
    };
    let tick = context.alarms.tick();
    if leader
        .state
        .freeing
        .on_full(tick, context.memory.is_tight())
        && may_append
        && let Some(payload) = leader.machine.host.cleanup()
        && leader.admit_upkeep(context, payload.len()).is_ok()
        && leader
            .append(context, EntryKind::CommandPlain, &payload)
            .is_ok()
    {
        leader
            .state
            .freeing
            .on_cleanup(tick, context.log.segment_bytes());
    }
}

impl Leader<'_> {
    /// Returns whether a timer that is due gets its tick.
    pub(super) fn take_tick_for_timer<S: Seams>(&mut self, context: &ShardContext<S>) -> bool {
        let has_space = self.has_space_for_commands(context);
        context.log.room() < Room::Hard && self.state.freeing.take_tick(has_space)
    }
}
