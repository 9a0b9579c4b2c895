//! Handles backpressure from a group's leader, and cancels commands.
//!
//! While a leader is overloaded, the sessions of its group wait in a queue and send in turns. Otherwise the leader
//! would spend its time refusing commands. `state::overload_queue` decides whose turn it is.
//!
//! While the group's disks are full, a refused command blocks the later commands of its session, although these might
//! free space. The client can then replace the command by a *skip*, a no-op with the same sequence number. A command
//! that the application cancels is replaced in the same way.

use super::Protocol;
use crate::protocol::keys::SessionKey;
use crate::protocol::state::overload_queue::{OverloadQueue, TOP_UP_NS};
use crate::protocol::state::timer::Timer;
use margay_types::{GroupId, OperationId, SequenceNumber};
use margay_wire::{Code, Refusal};

/// The most commands in flight with which `cancel` still makes a session resend immediately.
const RESENT_COMMANDS_MAX: usize = 16;
/// The most bytes in flight with which `cancel` still makes a session resend immediately.
const RESENT_BYTES_MAX: usize = 64 << 10;

impl Protocol {
    /// Gives up a command if the session's last refusal was `NoSpace`, and no leader can have accepted the command.
    /// Returns that refusal, which is the command's outcome.
    ///
    /// The command is replaced by a skip, which goes out when the session next sends. A session that was opened for an
    /// idempotency key sends no skip. The client detaches from that session instead.
    pub(crate) fn give_up_for_space(
        &mut self,
        key: SessionKey,
        sequence: SequenceNumber,
    ) -> Option<Refusal> {
        let session = self.sessions.get_mut(key)?;
        let refusal = session.obstacle.filter(|it| it.code() == Code::NoSpace)?;
        if session.is_keyed() && session.sequencer.is_untaken(sequence) {
            self.leave_keyed(key, refusal);
            return Some(refusal);
        }
        let id = session.identity?.session;
        session.sequencer.is_untaken(sequence).then(|| {
            session.sequencer.skip(id, sequence, refusal);
            refusal
        })
    }

    /// Called when `operation` is submitted to a paused session. If the session has lacked disk space for a while,
    /// skips its first unsent command, because the new operation may free space.
    ///
    /// Does nothing if both commands have the same operation. Otherwise two producers that share the session would keep
    /// displacing each other's commands, and fill the log with skips.
    #[cold]
    pub(super) fn skip_blocker_of(&mut self, key: SessionKey, operation: OperationId) {
        let Some(session) = self
            .sessions
            .get_mut(key)
            .filter(|it| it.shortage.is_lasting(self.now_ns))
        else {
            return;
        };
        let refusal = session.obstacle.filter(|it| it.code() == Code::NoSpace);
        let waiting = session
            .sequencer
            .first_unsent()
            .filter(|(_, waiting)| *waiting != operation);
        if let Some((refusal, (sequence, _))) = refusal.zip(waiting) {
            session.paused_until_ns = None;
            self.skip(key, sequence, refusal);
        }
    }

    /// Cancels a command by replacing it with a skip.
    ///
    /// Sending the skip immediately also resends all later commands. That is expensive if there are many, and each of
    /// them may be cancelled next. So a busy session only replaces the stored command. Either the original transmission
    /// is answered, or a later resend carries the skip.
    pub(super) fn cancel(&mut self, key: SessionKey, sequence: SequenceNumber) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_busy = session.sequencer.len() > RESENT_COMMANDS_MAX
            || session.sequencer.bytes() > RESENT_BYTES_MAX;
        // A skip would use up an idempotency key. So for the session of such a key, `skip` detaches from the session
        // instead.
        match session.identity.filter(|_| is_busy && !session.is_keyed()) {
            Some(identity) => {
                _ = session
                    .sequencer
                    .replace_by_skip(identity.session, sequence, Refusal::Skipped)
            }
            None => self.skip(key, sequence, Refusal::Skipped),
        }
    }

    /// Called when the leader of a group has refused a request with `Overloaded`. Creates the group's queue if it has
    /// none.
    pub(super) fn on_overloaded(&mut self, group: GroupId) {
        let queue = self.overload_queues.entry(group).or_insert_with(|| {
            let due_ns = self.now_ns + TOP_UP_NS;
            self.timers.insert((due_ns, Timer::TopUp(group)));
            OverloadQueue::new()
        });
        queue.on_refused(self.now_ns);
    }

    /// Sends a session's pending requests immediately, or queues the session if it must wait for its turn at an
    /// overloaded leader.
    pub(super) fn transmit(&mut self, key: SessionKey) {
        if self.overload_queues.is_empty() {
            self.transmit_now(key);
            return;
        }
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let queue = self.overload_queues.get_mut(&session.group);
        let (Some(queue), Some(identity)) = (queue.filter(|it| !it.is_free()), session.identity)
        else {
            return self.take_turn(key);
        };
        if session.can_send(self.now_ns) {
            queue.push(identity.session, key);
        }
    }

    /// Returns whether the session is waiting in the overload queue of its group.
    pub(super) fn awaits_turn(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|session| {
            let queue = self.overload_queues.get(&session.group);
            queue
                .zip(session.identity)
                .is_some_and(|(queue, identity)| queue.has(identity.session, key))
        })
    }

    /// Called when the leader has answered a command or a close request, and so has capacity for another. Lets queued
    /// sessions send.
    pub(super) fn on_leader_capacity_freed(&mut self, group: GroupId) {
        if let Some(queue) = self.overload_queues.get_mut(&group) {
            queue.on_answered();
            self.give_turns(group);
        }
    }

    /// Periodically allows the queued sessions a few more commands (a *top-up*), so that they proceed even if no
    /// answers arrive. Removes the queue once the overload has passed.
    pub(super) fn on_top_up_timer(&mut self, group: GroupId) {
        let queue = self.overload_queues.get_mut(&group);
        let queue = queue.expect("only its timer closes a waiting room");
        if queue.is_over(self.now_ns) {
            self.overload_queues.remove(&group);
            return;
        }
        queue.top_up(self.now_ns);
        let due_ns = self.now_ns + TOP_UP_NS;
        self.timers.insert((due_ns, Timer::TopUp(group)));
        self.give_turns(group);
    }

    fn give_turns(&mut self, group: GroupId) {
        while let Some(queue) = self.overload_queues.get_mut(&group)
            && let Some(key) = queue.pop_due()
        {
            self.take_turn(key);
            self.send_queries_of(key);
        }
    }

    fn take_turn(&mut self, key: SessionKey) {
        let sent = self.transmit_now(key);
        let group = self.sessions.get(key).map(|session| session.group);
        if let Some(queue) = group.and_then(|group| self.overload_queues.get_mut(&group)) {
            queue.on_sent(sent);
        }
    }
}
