//! Sends the leader's heartbeats, and omits them when append requests can replace them.
//!
//! A *round* is a sequence number that the leader puts in its requests. By echoing a new round, a member confirms that
//! it still follows the leader. The leader starts a round at least once per heartbeat interval, unless the group has
//! stopped its heartbeats (see `quiescence`).
//!
//! An idle leader starts each round by sending heartbeats. A busy leader is sending appends to all members anyway, so
//! it can put the new round in those appends instead.
//!
//! However, a member responds to an append only after it has written the entries, so a slow disk delays the
//! confirmation. An append therefore starts a round only if all members have confirmed the previous round. Otherwise
//! the leader falls back to heartbeats.

use crate::interface::effects::Effect;
use crate::interface::message::{Heartbeat, Message};
use crate::replica::Replica;
use crate::state::progress::ReplicationMode;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::ReplicaNumber;

/// For how many heartbeat intervals appends may replace heartbeats. After that, the leader sends real heartbeats for
/// the sake of members that run older releases. Those members do some periodic work, such as requesting a snapshot,
/// only when a heartbeat arrives.
const SKIPPED_INTERVALS_MAX: u32 = 5;

impl Replica {
    /// Sends heartbeats before they are due, so that the caller can combine the heartbeats of many groups in one
    /// network frame.
    ///
    /// Does nothing in these cases:
    /// * This replica is not the leader.
    /// * It has already started a round in this tick.
    /// * Appends are currently replacing heartbeats, so the next heartbeat will probably not be needed.
    pub fn heartbeat_early(&mut self, effects: &mut Vec<Effect>) {
        if let RoleState::Leader(leader) = &self.role
            && leader.ticks_since_round > 0
            && !(leader.is_append_round && leader.append_rounds_left_ticks > 0)
        {
            self.send_heartbeats(effects);
            self.finish_input(effects);
        }
    }

    /// Starts a new round for the next appends to carry, instead of heartbeats. Does nothing unless half of the
    /// heartbeat interval has passed, and real heartbeats were sent within the last `SKIPPED_INTERVALS_MAX` intervals.
    /// Each member must also have confirmed the previous round, have a running state machine, and be about to be sent
    /// an append.
    pub(crate) fn start_append_round(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let is_due_soon =
            leader.ticks_since_round >= self.options.heartbeat_ticks.number().div_ceil(2);
        if !is_due_soon || leader.append_rounds_left_ticks == 0 || leader.members.is_empty() {
            return;
        }
        let sendable = self.log.tail_first()..=self.log.last_index();
        let reaches_all = leader.members.iter().all(|(_, member)| {
            member.counted_round() == leader.round
                && member.applies
                && member.mode() == ReplicationMode::Replicate
                && sendable.contains(&member.next_index())
                && member.can_send(self.options.window)
        });
        if reaches_all {
            leader.start_round();
            leader.is_append_round = true;
            self.save_memory_if_due(effects);
        }
    }

    /// Starts a new round, and sends a heartbeat to every other member.
    pub(crate) fn send_heartbeats(&mut self, effects: &mut Vec<Effect>) {
        let (term, commit_index) = (self.hard_state.term, self.commit_index);
        let stable_index = self.stable_index;
        let is_durable = self.is_hard_state_durable();
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        assert!(
            is_durable,
            "a heartbeat leaves in term {term}, which is not durable"
        );
        assert!(
            stable_index <= commit_index,
            "stable {stable_index} > commit {commit_index}"
        );
        leader.start_round();
        leader.is_append_round = false;
        leader.append_rounds_left_ticks =
            self.options.heartbeat_ticks.number() * SKIPPED_INTERVALS_MAX;
        let round = leader.round;
        let heartbeat = Heartbeat {
            term,
            commit_index,
            stable_index,
            round,
        };
        for (to, _) in &leader.members {
            effects.push(Effect::Send {
                to: *to,
                message: Message::Heartbeat(heartbeat),
            });
        }
        self.save_memory_if_due(effects);
    }

    /// Sends the commit index to one member immediately. Use this for a member that serves reads, and so needs a fresh
    /// commit index. The message is a heartbeat that repeats the latest round. Does nothing on a non-leader.
    pub fn send_commit_index(&mut self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        if leader.progress(to).is_some() {
            let message = Message::Heartbeat(Heartbeat {
                term: self.hard_state.term,
                commit_index: self.commit_index,
                stable_index: self.stable_index,
                round: leader.round,
            });
            effects.push(Effect::Send { to, message });
        }
    }
}
