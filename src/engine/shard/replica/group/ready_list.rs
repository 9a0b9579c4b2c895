//! Tracks which groups have work at the end of the *turn* (one iteration of the shard's event loop). The *send list*
//! has the groups that may have messages to send. The *apply list* has the groups whose state machines may have work.
//!
//! With a thousand groups, each visit to a group causes cache misses. But most heartbeats, acknowledgements and
//! completed writes leave nothing to do. So a group enters a list only if an input requires it. These are the common
//! cases:
//!
//! ```text
//!   input                                               send list    apply list
//!   a command is appended                               yes          no
//!   an acknowledgement arrives, or a write completes    if needed    if it commits entries
//!   an append arrives from the leader                   if needed    if it commits entries
//!   the role or the configuration changes               yes          yes
//!   committed entries have been read from disk          yes          yes
//! ```
//!
//! "If needed" means that the Raft core reports unsent messages.
//!
//! A single command thus usually costs two visits on the leader (to send and to apply), and one on each follower (to
//! apply). The module `prefetching` makes these visits cheaper.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Effect;
use margay_types::GroupId;

/// The groups of a shard that have work to do, in the order in which they will be served. Each list contains a group at
/// most once.
#[derive(Debug, Default)]
pub(crate) struct ReadyList {
    to_send: Vec<GroupId>,
    to_apply: Vec<GroupId>,
    /// An empty vector whose allocation is reused for the next list.
    spare: Vec<GroupId>,
}

/// A group's own record of which lists contain it, so that it is not added twice.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadyFlags {
    sends: bool,
    applies: bool,
}

impl ReadyFlags {
    /// Adds `group` to the send list, unless it is already there.
    pub(super) fn schedule_send(&mut self, group: GroupId, ready_list: &mut ReadyList) {
        if !self.sends {
            self.sends = true;
            ready_list.to_send.push(group);
        }
    }

    /// Returns whether the group is in the send list.
    pub(crate) const fn sends(self) -> bool {
        self.sends
    }

    /// Returns whether the group is in the apply list.
    pub(crate) const fn applies(self) -> bool {
        self.applies
    }
}

impl ReadyList {
    /// Returns whether both lists are empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.to_send.is_empty() && self.to_apply.is_empty()
    }

    /// Returns the lengths of the send list and of the apply list.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.to_send.len(), self.to_apply.len())
    }

    /// Takes the send list. The caller must call [`Group::clear_send_flag`] for each of its groups.
    pub(crate) fn take_to_send(&mut self) -> Vec<GroupId> {
        let next = std::mem::take(&mut self.spare);
        std::mem::replace(&mut self.to_send, next)
    }

    /// Takes the apply list. For each of its groups, the caller must call [`Group::clear_apply_flag`], or put the group
    /// back with `put_first`.
    pub(crate) fn take_to_apply(&mut self) -> Vec<GroupId> {
        let next = std::mem::take(&mut self.spare);
        std::mem::replace(&mut self.to_apply, next)
    }

    /// Removes a group from both lists, because its replica is no longer active.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.to_send.retain(|listed| *listed != group);
        self.to_apply.retain(|listed| *listed != group);
    }

    /// Takes back a list that has been processed, in order to reuse its allocation.
    pub(crate) fn recycle(&mut self, mut list: Vec<GroupId>) {
        list.clear();
        self.spare = list;
    }

    /// Puts `unserved`, the groups that were not served in this turn, at the front of the apply list. They then precede
    /// the groups that were served and have more work.
    pub(crate) fn put_first(&mut self, unserved: &[GroupId]) {
        self.to_apply.splice(..0, unserved.iter().copied());
    }
}

impl Group {
    /// Returns which of the two lists contain this group.
    pub(crate) fn ready_flags(&self) -> ReadyFlags {
        self.ready_flags
    }

    /// Adds the group to both the send list and the apply list.
    pub(crate) fn mark_ready<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.schedule_send(context);
        self.schedule_apply(context);
    }

    /// Adds the group to the send list, because its Raft core may have messages to send.
    pub(crate) fn schedule_send<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.ready_flags
            .schedule_send(self.id, &mut context.ready_list);
    }

    /// Adds the group to the apply list. When the shard visits the group, it also answers queries and continues to
    /// write a checkpoint.
    pub(crate) fn schedule_apply<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.ready_flags.applies {
            self.ready_flags.applies = true;
            context.ready_list.to_apply.push(self.id());
        }
    }

    /// Marks the group as no longer in the send list. Called just before the group sends, so that later inputs add it
    /// again.
    pub(crate) fn clear_send_flag(&mut self) {
        self.ready_flags.sends = false;
    }

    /// Marks the group as no longer in the apply list. Called just before the group applies entries.
    pub(crate) fn clear_apply_flag(&mut self) {
        self.ready_flags.applies = false;
    }

    /// Adds the group to the send list, the apply list or both, depending on `effects` and on whether the Raft core has
    /// unsent messages. Returns whether the group has to send.
    pub(super) fn schedule_for_effects<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        effects: &[Effect],
    ) -> bool {
        let (mut sends, mut applies) = (self.replica.needs_flush(), false);
        for effect in effects {
            match effect {
                Effect::Send { .. }
                | Effect::SendAppend { .. }
                | Effect::SendLineage { .. }
                | Effect::SaveHardState { .. }
                | Effect::SaveMemory { .. }
                | Effect::Truncate { .. }
                | Effect::Store { .. }
                | Effect::StoreInternal { .. } => {}
                Effect::Commit { .. } | Effect::ReadReady { .. } | Effect::ReadRefused { .. } => {
                    applies = true;
                }
                Effect::RoleChanged { .. }
                | Effect::ConfigurationChanged { .. }
                | Effect::StandingChanged { .. } => {
                    (sends, applies) = (true, true);
                }
            }
        }
        if sends {
            self.schedule_send(context);
        }
        if applies {
            self.schedule_apply(context);
        }
        sends
    }
}
