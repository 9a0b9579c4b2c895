//! Releases the entries that a checkpoint covers.
//!
//! Entries are kept until they are durable on every member, unless they take more space than the state: then members
//! that lack them get the state as a stream.

use crate::limits::{LAG_CHECKPOINT_FACTOR, LAG_KEPT_SHARE, LAG_SEGMENTS_MIN, LAG_STREAMED_FACTOR};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::Checkpoints;
use crate::shard::replica::cleaning::{self, KeptEntries};
use crate::shard::replica::pressure::headroom::Headroom;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Group, Groups, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::Position;
use margay_types::{GroupId, Index, Rules};

/// How much of a log is there only for members that lack it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lag {
    /// Not more than the state takes that they could get instead.
    Usual,
    /// More. It is only kept for a member that just got the state.
    Long,
    /// So much that not even such a member keeps it.
    TooLong,
}

impl Group {
    /// Does the log still hold entries that a checkpoint covers?
    pub(super) fn holds_covered_entries(&self) -> bool {
        self.checkpoints.newest > self.replica.log_floor().index
    }

    /// Releases the entries that a checkpoint covers and that no member needs any more.
    pub(super) fn release_entries<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        let covered = context.log.checkpoint_covered(group);
        let (stable, floor) = (self.replica.stable_index(), self.replica.log_floor());
        if covered <= floor.index {
            return;
        }
        let waited_for = match covered > stable && self.stops_waiting_for_members(context) {
            true => covered,
            false => stable,
        };
        // What is everywhere may still be missing on a member that is new, and receives the state.
        let streamed = self.oldest_streamed_index().unwrap_or(covered);
        let to = covered.min(waited_for).min(streamed);
        let to = to.min(self.machine.host.applied_index());
        if to <= floor.index {
            return;
        }
        let released = context.log.release(group, to);
        if let Some(term) = self.replica.term_at(released) {
            self.replica.on_log_floor(Position {
                term,
                index: released,
            });
        }
    }

    /// Does this replica no longer wait for members that lack old entries? The entries would take more space than the
    /// state that such a member gets instead, or there is no space left.
    fn stops_waiting_for_members<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        if context.versions.rules() < Rules::HEALING {
            return false;
        }
        let held = context.log.segments_for_members(self.id());
        let is_short =
            context.log.space_level() > SpaceLevel::Free || context.log.segments_left() < 2 * held;
        let is_needed = is_short || context.log.uses_damaged_segment(self.id());
        self.checkpoints.lag_of(context, &self.kept, held) > Lag::Usual || (held > 0 && is_needed)
    }
}

/// Tells the groups that keep the log from freeing a segment, and returns them. Their next visit acts on it.
pub(crate) fn mark_segment_holders<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    (space, headroom): (&SpaceStatus, &Headroom),
    has_tombstone: impl Fn(GroupId) -> bool,
) -> Vec<GroupId> {
    let mut holders = segment_holders(groups, context, space, has_tombstone);
    holders.extend(cleaning::groups_with_garbage(groups, context));
    holders.extend(headroom.early_holders(groups, &context.log));
    for id in &holders {
        if let Some(group) = groups.get_mut(id) {
            group.checkpoints.holds_space = true;
        }
    }
    holders
}

/// The groups that prevent segments from being freed and should take a checkpoint, ordered by id. While the log has
/// space, a checkpoint must not be larger than the entries in the log. Otherwise it must fit into the space that is
/// left.
fn segment_holders<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    space: &SpaceStatus,
    has_tombstone: impl Fn(GroupId) -> bool,
) -> Vec<GroupId> {
    let log = &context.log;
    let bytes_max = match space.is_free() {
        true => log.entry_bytes(),
        false => log.bytes_left_with_reserve(),
    };
    log.oldest_holders_for_checkpoint(|id| match groups.get(&id) {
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
    /// How much of the log is there only for members that lack it.
    pub(super) fn lag<S: Environment>(&self, context: &ShardContext<S>) -> Lag {
        self.checkpoints.lag_of(
            context,
            self.kept,
            context.log.segments_for_members(self.id()),
        )
    }
}

impl Checkpoints {
    fn lag_of<S: Environment>(
        &self,
        context: &ShardContext<S>,
        kept: &KeptEntries,
        held: usize,
    ) -> Lag {
        let segment_bytes = context.log.segment_bytes();
        // A member has most kept entries already, but it would have to reinstate them all.
        let kept_bytes = kept.live_at_checkpoint().bytes() / LAG_KEPT_SHARE;
        let state = (self.newest_bytes * LAG_CHECKPOINT_FACTOR + kept_bytes) / segment_bytes;
        let usual = LAG_SEGMENTS_MIN.saturating_add(usize::try_from(state).unwrap_or(usize::MAX));
        match held {
            _ if held <= usual => Lag::Usual,
            _ if held <= usual.saturating_mul(LAG_STREAMED_FACTOR) => Lag::Long,
            _ => Lag::TooLong,
        }
    }
}
