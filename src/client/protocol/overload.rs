//! Lets the sessions of a group send in turns while its leader is overloaded. See `overload_queue` for the reason.

use super::Protocol;
use crate::protocol::keys::SessionKey;
use crate::protocol::state::overload_queue::{OverloadQueue, TOP_UP_NS};
use crate::protocol::state::timer::Timer;
use margay_types::{GroupId, OperationId, SequenceNumber};
use margay_wire::{Code, Refusal};

/// The most that a session sends again because one command is given up.
const RESENT_COMMANDS_MAX: usize = 16;
const RESENT_BYTES_MAX: usize = 64 << 10;

impl Protocol {
    /// Gives a command up if the disks of its group are full and no leader can have it. It is then never applied, so
    /// the refusal that is returned is its outcome. Its number is skipped when the session next sends.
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

    /// A command was submitted behind one that waits for space. If it is of another kind it may free some, so the first
    /// is skipped now. Others wait for the next refusal, or two producers would fill the log with skips.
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

    /// A skip makes the session send all later commands again. With many of those, each of which may be given up next,
    /// the command only becomes a skip: its first sending is answered, or else repeated as one.
    pub(super) fn cancel(&mut self, key: SessionKey, sequence: SequenceNumber) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_busy = session.sequencer.len() > RESENT_COMMANDS_MAX
            || session.sequencer.bytes() > RESENT_BYTES_MAX;
        match session.identity.filter(|_| is_busy) {
            Some(identity) => {
                _ = session
                    .sequencer
                    .replace_by_skip(identity.session, sequence, Refusal::Skipped)
            }
            None => self.skip(key, sequence, Refusal::Skipped),
        }
    }

    /// The leader of a group has refused a request because it has too many.
    pub(super) fn on_overloaded(&mut self, group: GroupId) {
        let queue = self.overload_queues.entry(group).or_insert_with(|| {
            let due_ns = self.now_ns + TOP_UP_NS;
            self.timers.insert((due_ns, Timer::TopUp(group)));
            OverloadQueue::new()
        });
        queue.on_refused(self.now_ns);
    }

    /// Sends what a session has to send, at once or in its turn.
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

    /// Whether the session is in the waiting room of its group.
    pub(super) fn awaits_turn(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|session| {
            let queue = self.overload_queues.get(&session.group);
            queue
                .zip(session.identity)
                .is_some_and(|(queue, identity)| queue.has(identity.session, key))
        })
    }

    /// The leader has answered a request, so it has room for another one.
    pub(super) fn on_leader_capacity_freed(&mut self, group: GroupId) {
        if let Some(queue) = self.overload_queues.get_mut(&group) {
            queue.on_answered();
            self.give_turns(group);
        }
    }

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
