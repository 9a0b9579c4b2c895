//! Releases (discards) the log entries that a checkpoint has replaced, and finds the groups that should take a
//! checkpoint to free disk space.
//!
//! A member that is behind still needs old entries, so they are normally retained until the other members have them on
//! disk. But an absent member must not fill the disks of the others. So the entries are released anyway if they take
//! much more space than the checkpoint, or if disk space is short. The leader then sends that member the checkpoint
//! instead.

use crate::limits::{
    LAG_CHECKPOINT_FACTOR, LAG_KEPT_DIVISOR, LAG_SEGMENTS_MIN, LAG_STREAMED_FACTOR,
};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::Checkpoints;
use crate::shard::replica::cleaning::{self, KeptEntries};
use crate::shard::replica::pressure::headroom::Headroom;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Group, Groups, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::Position;
use margay_types::{GroupId, Index};

/// Classifies the amount of log that a replica retains for members that are behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lag {
    /// The retained log is within the normal allowance, which grows with the size of the state.
    Normal,
    /// The retained log exceeds the normal allowance. It is now only retained for a member that is receiving a
    /// checkpoint, or catching up after one.
    Long,
    /// The retained log exceeds `LAG_STREAMED_FACTOR` times the normal allowance. The leader now also gives up on a
    /// member that has installed a checkpoint, if that member's lag is not shrinking.
    TooLong,
}

impl Group {
    /// Returns whether the log still holds entries at or below the index of the newest checkpoint.
    pub(super) fn has_entries_below_checkpoint(&self) -> bool {
        self.checkpoints.newest > self.replica.log_floor().index
    }

    /// Releases the entries that a checkpoint has replaced, except those that are retained for other members.
    pub(super) fn release_entries<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        let checkpoint_index = context.log.checkpoint_covered(group);
        let (stored_by_members, floor) = (self.replica.stable_index(), self.replica.log_floor());
        if checkpoint_index <= floor.index {
            return;
        }
        let member_limit =
            match checkpoint_index > stored_by_members && self.stops_waiting_for_members(context) {
                true => checkpoint_index,
                false => stored_by_members,
            };
        // A member that was added recently may lack entries even below `stored_by_members`. Retain those that it needs
        // while it receives a checkpoint, or catches up after one.
        let stream_limit = self.log_needed_by_streams().unwrap_or(checkpoint_index);
        let release_to = checkpoint_index.min(member_limit).min(stream_limit);
        let release_to = release_to.min(self.machine.host.applied_index());
        if release_to <= floor.index {
            return;
        }
        let released = context.log.release(group, release_to);
        if let Some(term) = self.replica.term_at(released) {
            self.replica.on_log_floor(Position {
                term,
                index: released,
            });
        }
    }

    /// Returns whether this replica should release entries although some members lack them. It should in two cases:
    ///
    /// * The log segments that hold the group's entries exceed the normal allowance.
    /// * Disk space is short, or the group uses a damaged segment. Space also counts as short if fewer segments are
    ///   left than twice the number that the group's entries occupy.
    ///
    /// Returns `false` if the group's oldest entries must stay anyway, because no checkpoint replaces them yet.
    fn stops_waiting_for_members<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let lag_segments = context.log.segments_for_laggards(self.id());
        let is_space_short = context.log.space_level() > SpaceLevel::Free
            || context.log.segments_left() < 2 * lag_segments;
        let must_free_segments = is_space_short || context.log.uses_damaged_segment(self.id());
        self.checkpoints
            .classify_lag(context, &self.kept, lag_segments)
            > Lag::Normal
            || (lag_segments > 0 && must_free_segments)
    }
}

/// Flags and returns the groups that should take a checkpoint to free disk space. Each group acts on the flag in its
/// next housekeeping run.
///
/// `has_tombstone` returns whether a group has a *tombstone*: a record that this node's replica of it was removed.
pub(crate) fn flag_groups_for_checkpoint<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    (space, headroom): (&SpaceStatus, &Headroom),
    has_tombstone: impl Fn(GroupId) -> bool,
) -> Vec<GroupId> {
    let mut holders = segment_holders(groups, context, space, has_tombstone);
    holders.extend(cleaning::groups_with_garbage(groups, context));
    if !space.has_log_space() {
        holders.extend(shrunken_groups(groups, context));
    }
    holders.extend(headroom.groups_for_early_checkpoint(groups, &context.log));
    for id in &holders {
        if let Some(group) = groups.get_mut(id) {
            group.checkpoints.is_checkpoint_requested = true;
        }
    }
    holders
}

/// Returns the groups whose large checkpoints hold mostly deleted data, and whose next checkpoints fit into the log.
///
/// `segment_holders` misses such a group while its deletions are all in the current segment. On a full disk that
/// segment fills very slowly, because ordinary commands are refused. So the disk would stay full although its data is
/// gone.
fn shrunken_groups<S: Environment>(groups: &Groups, context: &ShardContext<S>) -> Vec<GroupId> {
    let log = &context.log;
    let shrunken = groups.values().filter(|it| {
        it.has_halved_since_checkpoint(log.segment_bytes() / 2)
            && it.can_take_checkpoint(log.bytes_left_with_reserve())
    });
    shrunken.map(|it| it.id()).collect()
}

/// Returns the groups that prevent log segments from being freed and should take a checkpoint, ordered by id.
///
/// While the log has space, a group qualifies only if its checkpoint is expected to be no larger than the total size of
/// the log's entries. If space is short, or the group uses a damaged segment, the checkpoint must instead fit into the
/// remaining space.
///
/// The closure gives the log each group's applied index. Zero stands for a group that cannot take a checkpoint. A
/// removed replica has no applied index, so it reports 1 if it has a tombstone.
fn segment_holders<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    space: &SpaceStatus,
    has_tombstone: impl Fn(GroupId) -> bool,
) -> Vec<GroupId> {
    let log = &context.log;
    let bytes_max = match space.has_log_space() {
        true => log.entry_bytes(),
        false => log.bytes_left_with_reserve(),
    };
    log.groups_to_checkpoint(|id| match groups.get(&id) {
        Some(group)
            if group.can_take_checkpoint(match log.uses_damaged_segment(id) {
                true => log.bytes_left_with_reserve(),
                false => bytes_max,
            }) =>
        {
            group.machine.host.applied_index()
        }
        None if has_tombstone(id) => Index::ZERO.next(),
        Some(_) | None => Index::ZERO,
    })
}

impl Leader<'_> {
    /// Classifies how much log this leader retains for members that are behind.
    pub(super) fn lag<S: Environment>(&self, context: &ShardContext<S>) -> Lag {
        self.checkpoints.classify_lag(
            context,
            self.kept,
            context.log.segments_for_laggards(self.id()),
        )
    }
}

impl Checkpoints {
    /// Classifies the lag, given that `lag_segments` log segments are retained for members that are behind.
    fn classify_lag<S: Environment>(
        &self,
        context: &ShardContext<S>,
        kept: &KeptEntries,
        lag_segments: usize,
    ) -> Lag {
        let segment_bytes = context.log.segment_bytes();
        // The allowance grows with the cost of sending the state instead. Log entries that the machine keeps as part of
        // its state count only in part, because a lagging member already has most of them. They still have a cost:
        // after installing a checkpoint, the member must pass them all to its machine again.
        let kept_bytes = kept.live_at_checkpoint().bytes() / LAG_KEPT_DIVISOR;
        let state_segments =
            (self.newest_bytes * LAG_CHECKPOINT_FACTOR + kept_bytes) / segment_bytes;
        let allowance =
            LAG_SEGMENTS_MIN.saturating_add(usize::try_from(state_segments).unwrap_or(usize::MAX));
        match lag_segments {
            _ if lag_segments <= allowance => Lag::Normal,
            _ if lag_segments <= allowance.saturating_mul(LAG_STREAMED_FACTOR) => Lag::Long,
            _ => Lag::TooLong,
        }
    }
}
