//! Sends the leader's heartbeats, and omits them when appends can do their job.
//!
//! A *round* is a sequence number that the leader puts in its requests and the members echo. By echoing a new round, a
//! member confirms that it still follows the leader. The leader starts a round at least once per heartbeat interval,
//! unless the group has stopped its heartbeats (see `quiescence`). An idle leader starts rounds with heartbeats. A busy
//! leader saves these messages by starting the round with an append that goes to all members anyway:
//!
//! ```text
//!   idle   H─────H─────H─────H─────H─────H       H  a heartbeat
//!   busy   H··a··a··a··a··a··a··a··a··a··H       a  an append that starts a round
//! ```
//!
//! Unlike a heartbeat response, an append response waits until the member has written the entries. So an append starts
//! a round only if all members have confirmed the previous round. If a member's disk is slow, the leader falls back to
//! heartbeats.

use crate::interface::effects::Effect;
use crate::interface::message::{Heartbeat, Message};
use crate::replica::Replica;
use crate::state::progress::ReplicationMode;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::ReplicaNumber;

/// The number of heartbeat intervals after which the leader sends real heartbeats, even if appends could replace them.
/// Members that run older releases do some periodic work only when a heartbeat arrives: they request a snapshot, and
/// save their record of the other members' acknowledgements.
const HEARTBEAT_INTERVALS_MAX: u32 = 5;

impl Replica {
    /// Sends heartbeats before they are due, so that the caller can combine the heartbeats of many groups in one
    /// network frame.
    ///
    /// Does nothing if this replica is not the leader, or has already started a round of heartbeats or appends in this
    /// tick. Also does nothing while appends are replacing heartbeats, because the group will probably not need one.
    pub fn heartbeat_early(&mut self, effects: &mut Vec<Effect>) {
        if let RoleState::Leader(leader) = &self.role
            && leader.ticks_since_round > 0
            && !(leader.is_round_of_append && leader.append_rounds_left_ticks > 0)
        {
            self.send_heartbeats(effects);
            self.finish_input(effects);
        }
    }

    /// Starts a round without sending heartbeats, if a round is due soon and every member is about to be sent an
    /// append.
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
            leader.is_round_of_append = true;
            self.write_memory_if_due(effects);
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
        leader.is_round_of_append = false;
        leader.append_rounds_left_ticks =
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

    /// Sends the commit index to one member immediately, because clients read from that member. The message is a
    /// heartbeat that repeats the latest round. Does nothing unless this replica is the leader.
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
