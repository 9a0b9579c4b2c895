//! Handles backpressure from the leader of a Raft group, and cancels commands.
//!
//! While a leader is overloaded, the sessions of its group wait in a queue and send in turns. Otherwise the leader
//! would spend its time refusing commands. `state::overload_queue` decides whose turn it is.
//!
//! To cancel a command, the client replaces it by a *skip*, a no-op with the same sequence number. The application can
//! ask for that. The client may also do it by itself, for example while the group's disks are full, because a refused
//! command would block later commands that might free space.
//!
//! A *keyed* session serves a single idempotency key. A skip would use up that key, so the client detaches from such a
//! session instead.

use super::Protocol;
use crate::protocol::keys::SessionKey;
use crate::protocol::state::overload_queue::{OverloadQueue, TOP_UP_NS};
use crate::protocol::state::timer::Timer;
use margay_types::{GroupId, OperationId, SequenceNumber};
use margay_wire::{Code, Refusal};

/// `cancel` sends a skip immediately only if the session has at most this many commands in flight.
const EAGER_SKIP_COMMANDS_MAX: usize = 16;
/// `cancel` sends a skip immediately only if the session has at most this many bytes in flight.
const EAGER_SKIP_BYTES_MAX: usize = 64 << 10;

impl Protocol {
    /// Gives up a command that waits for disk space, and returns the refusal `NoSpace` as its outcome. The skip is sent
    /// with the session's next transmission. For a keyed session, the client detaches instead.
    ///
    /// Does nothing and returns `None` if the session's last refusal was not `NoSpace`, or if a leader may have
    /// accepted the command.
    pub(crate) fn give_up_for_space(
        &mut self,
        key: SessionKey,
        sequence: SequenceNumber,
    ) -> Option<Refusal> {
        let session = self.sessions.get_mut(key)?;
        let refusal = session
            .last_refusal
            .filter(|it| it.code() == Code::NoSpace)?;
        if session.is_keyed() && session.sequencer.is_surely_unapplied(sequence) {
            self.leave_keyed(key, refusal);
            return Some(refusal);
        }
        let id = session.identity?.session;
        session.sequencer.is_surely_unapplied(sequence).then(|| {
            session.sequencer.skip(id, sequence, refusal);
            refusal
        })
    }

    /// Called when a command of the type `operation` is submitted to a session that is backing off. If the session has
    /// lacked disk space for a while, skips its first unsent command, because the new command may free space.
    ///
    /// Does nothing if both commands have the same type. Otherwise two producers that share the session would keep
    /// displacing each other's commands, and fill the log with skips.
    #[cold]
    pub(super) fn skip_blocking_command(&mut self, key: SessionKey, operation: OperationId) {
        let Some(session) = self
            .sessions
            .get_mut(key)
            .filter(|it| it.shortage.is_lasting(self.now_ns))
        else {
            return;
        };
        let refusal = session.last_refusal.filter(|it| it.code() == Code::NoSpace);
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
    /// Sending the skip immediately also resends all later commands, which is expensive if the session has many in
    /// flight. It would also be repeated if those commands are cancelled next. So such a busy session only replaces its
    /// stored copy of the command. The skip is then sent only if the command has to be sent or resent anyway.
    pub(super) fn cancel(&mut self, key: SessionKey, sequence: SequenceNumber) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_busy = session.sequencer.len() > EAGER_SKIP_COMMANDS_MAX
            || session.sequencer.bytes() > EAGER_SKIP_BYTES_MAX;
        // A keyed session always takes the `None` arm, in which `skip` detaches from the session.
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
        let (Some(queue), Some(identity)) =
            (queue.filter(|it| !it.may_send_now()), session.identity)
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
                .is_some_and(|(queue, identity)| queue.contains(identity.session, key))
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

    /// Lets the queued sessions send a few more commands (a *top-up*), so that they proceed even if no answers arrive.
    /// Runs periodically, and removes the queue once the overload has passed.
    pub(super) fn on_top_up_timer(&mut self, group: GroupId) {
        let queue = self.overload_queues.get_mut(&group);
        let queue = queue.expect("only its timer closes a waiting room");
        if queue.has_overload_ended(self.now_ns) {
            self.overload_queues.remove(&group);
            return;
        }
        queue.top_up(self.now_ns);
        let due_ns = self.now_ns + TOP_UP_NS;
        self.timers.insert((due_ns, Timer::TopUp(group)));
        self.give_turns(group);
    }

    /// Lets queued sessions send their commands and queries, for as long as the group's queue permits.
    fn give_turns(&mut self, group: GroupId) {
        while let Some(queue) = self.overload_queues.get_mut(&group)
            && let Some(key) = queue.pop_due()
        {
            self.take_turn(key);
            self.send_queries_of(key);
        }
    }

    /// Sends a session's pending requests. If the group has an overload queue, subtracts their number from the queue's
    /// *credit*, the number of commands that may still be sent.
    fn take_turn(&mut self, key: SessionKey) {
        let sent = self.transmit_now(key);
        let group = self.sessions.get(key).map(|session| session.group);
        if let Some(queue) = group.and_then(|group| self.overload_queues.get_mut(&group)) {
            queue.on_sent(sent);
        }
    }
}
