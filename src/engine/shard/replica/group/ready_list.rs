//! The work for the end of a turn: the groups that may send, and the groups whose machines may continue.
//!
//! ```text
//!   input                                            sends   applies
//!   a command is appended                              x
//!   an acknowledgement, or a finished write                       when it commits something
//!   an append of the leader                                       when it commits something
//!   a role or a configuration changes                  x          x
//!   entries arrive from disk, or a piece of a checkpoint          x
//! ```
//!
//! Most heartbeats, acknowledgements and finished writes leave nothing to do. With a thousand groups, each visit to a
//! group reads cold memory, so no group is visited without need: a single command of a group costs two visits at its
//! leader and one at each follower. `prefetching.rs` makes the visits that remain cheaper.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Effect;
use margay_types::GroupId;

/// The groups of a shard that have work to do. Each is at most once in a list, in the order in which it was added.
#[derive(Debug, Default)]
pub(crate) struct ReadyList {
    to_send: Vec<GroupId>,
    to_apply: Vec<GroupId>,
    /// The memory of the list that was finished last, for reuse.
    spare: Vec<GroupId>,
}

/// The lists that contain a group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadyFlags {
    sends: bool,
    applies: bool,
}

impl ReadyFlags {
    /// Enters the list of groups that may send.
    pub(super) fn schedule_send(&mut self, group: GroupId, ready_list: &mut ReadyList) {
        if !self.sends {
            self.sends = true;
            ready_list.to_send.push(group);
        }
    }

    /// Whether it is in the list of groups that may send.
    pub(crate) const fn sends(self) -> bool {
        self.sends
    }

    /// Whether it is in the list of groups whose machines may continue.
    pub(crate) const fn applies(self) -> bool {
        self.applies
    }
}

impl ReadyList {
    /// Whether no group has work to do.
    pub(crate) fn is_empty(&self) -> bool {
        self.to_send.is_empty() && self.to_apply.is_empty()
    }

    /// The number of groups that may send, and the number of groups whose machines may continue.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.to_send.len(), self.to_apply.len())
    }

    /// Takes the groups that may send. The caller must call [`Group::clear_send_flag`] for each of them.
    pub(crate) fn take_to_send(&mut self) -> Vec<GroupId> {
        let next = std::mem::take(&mut self.spare);
        std::mem::replace(&mut self.to_send, next)
    }

    /// Takes the groups whose machines may continue. The caller must call [`Group::clear_apply_flag`] for each of them.
    pub(crate) fn take_to_apply(&mut self) -> Vec<GroupId> {
        let next = std::mem::take(&mut self.spare);
        std::mem::replace(&mut self.to_apply, next)
    }

    /// The replica of this group ended, and has no more work.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.to_send.retain(|listed| *listed != group);
        self.to_apply.retain(|listed| *listed != group);
    }

    /// Returns a finished list, whose memory is reused.
    pub(crate) fn recycle(&mut self, mut list: Vec<GroupId>) {
        list.clear();
        self.spare = list;
    }

    /// Puts groups that had no share in this turn first in the next one, before those that had a share and want more.
    pub(crate) fn put_first(&mut self, left: &[GroupId]) {
        self.to_apply.splice(..0, left.iter().copied());
    }
}

impl Group {
    /// The lists that contain this group.
    pub(crate) fn ready_flags(&self) -> ReadyFlags {
        self.ready_flags
    }

    /// Puts the group on the agenda for both sending and applying.
    pub(crate) fn mark_ready<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.schedule_send(context);
        self.schedule_apply(context);
    }

    /// Puts the group on the agenda for sending, because its core may have messages to send.
    pub(crate) fn schedule_send<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.ready_flags
            .schedule_send(self.id, &mut context.ready_list);
    }

    /// Puts the group on the agenda for applying. This includes answering queries and continuing a checkpoint.
    pub(crate) fn schedule_apply<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.ready_flags.applies {
            self.ready_flags.applies = true;
            context.ready_list.to_apply.push(self.id());
        }
    }

    /// Takes the group off the agenda for sending, just before it sends. Later events put it back.
    pub(crate) fn clear_send_flag(&mut self) {
        self.ready_flags.sends = false;
    }

    /// Takes the group off the agenda for applying, just before it applies.
    pub(crate) fn clear_apply_flag(&mut self) {
        self.ready_flags.applies = false;
    }

    /// Puts the group on the agenda that the effects of an input require. Returns whether they require sending.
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
                | Effect::StoreOwn { .. } => {}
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
