//! How a leader is heard. A round begins at least once in a heartbeat interval: with a heartbeat, or with an append
//! that goes to all members anyway.
//!
//! ```text
//!   idle      H─────H─────H─────H─────H─────H       H  a heartbeat
//!   appends   H··a··a··a··a··a··a··a··a··a··H       a  an append that begins a round
//! ```
//!
//! The answer to an append waits for the member's disk. So appends begin a round only when all have confirmed the one
//! before, and a member with a slow disk gets heartbeats again.

use crate::interface::effects::Effect;
use crate::interface::message::{Heartbeat, Message};
use crate::replica::Replica;
use crate::state::progress::ReplicationMode;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::ReplicaNumber;

/// One heartbeat in this many is always sent. Members of older versions ask for a checkpoint, and write down what they
/// remember, at no other message.
const HEARTBEAT_INTERVALS_MAX: u32 = 5;

impl Replica {
    /// Sends the next heartbeat earlier than it is due, if this replica leads and has not just sent one: a host gathers
    /// those of many groups into one frame. A group that appends waits, because it will probably need none.
    pub fn heartbeat_early(&mut self, effects: &mut Vec<Effect>) {
        if let RoleState::Leader(leader) = &self.role
            && leader.heartbeat_ticks > 0
            && !(leader.is_round_of_append && leader.append_rounds_ticks > 0)
        {
            self.send_heartbeats(effects);
            self.finish_input(effects);
        }
    }

    /// Begins a round without heartbeats, if one is due soon and each member is about to get an append.
    pub(crate) fn start_append_round(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let is_due_soon =
            leader.heartbeat_ticks >= self.options.heartbeat_ticks.number().div_ceil(2);
        if !is_due_soon || leader.append_rounds_ticks == 0 || leader.members.is_empty() {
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
            leader.is_round_of_append = true;
            self.write_memory_if_due(effects);
        }
    }

    /// A new round, to everybody.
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
        leader.is_round_of_append = false;
        leader.append_rounds_ticks =
            self.options.heartbeat_ticks.number() * HEARTBEAT_INTERVALS_MAX;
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
        self.write_memory_if_due(effects);
    }

    /// Tells one member the commit index now, because clients read there. It repeats the last round's heartbeat.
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
