//! Queues outgoing messages until the disk writes on which they depend are durable (thesis 3.8).
//!
//! If a vote or an acknowledgement were sent earlier, a crash could make the replica forget something that another
//! replica already relies on.

use crate::interface::effects::WriteId;
use crate::interface::message::Message;
use crate::state::durability::Durability;
use crate::state::queue::Queue;
use margay_types::ReplicaNumber;

/// The maximum number of held messages. Further messages are dropped, which is safe because Raft tolerates message
/// loss. The queue normally gets this long only while the disk is stalled.
/// Tests: `answers_that_wait_for_a_write_are_bounded`,
/// `answers_do_not_pile_up_behind_a_hard_state_that_is_not_durable`.
pub(crate) const HELD_MESSAGES_MAX: usize = 4_096;

/// A message that is held back until `write` is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldMessage {
    pub(crate) write: WriteId,
    pub(crate) to: ReplicaNumber,
    pub(crate) message: Message,
}

impl HeldMessage {
    /// Returns whether this is a `RequestVote` or a response to one.
    pub(crate) fn is_vote(&self) -> bool {
        matches!(
            self.message,
            Message::RequestVote(_) | Message::RequestVoteResponse(_)
        )
    }
}

/// The held messages of a replica, sorted by the write for which they wait.
#[derive(Clone, Debug)]
pub(crate) struct HeldMessages(Queue<HeldMessage>);

impl HeldMessages {
    pub(crate) const fn new() -> Self {
        Self(Queue::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &HeldMessage> {
        self.0.iter()
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&HeldMessage) -> bool) {
        self.0.retain(is_kept);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Adds a message. If it makes a queued message redundant, it takes that message's place. Otherwise, it is dropped
    /// if the queue is full.
    pub(crate) fn push(&mut self, held: HeldMessage) {
        if self.replace_superseded(&held) || self.len() >= HELD_MESSAGES_MAX {
            return;
        }
        let write = held.write;
        match self.0.back() {
            Some(back) if back.write > write => {
                self.0.insert_after(held, |it| it.write <= write);
            }
            Some(_) | None => self.0.push_back(held),
        }
    }

    /// Looks for a queued message that `held` makes redundant, and overwrites it. Only messages with the same receiver
    /// and the same write qualify. Returns whether a message was overwritten.
    ///
    /// While the disk is stalled, peers keep sending requests, and a newer response often makes an older one
    /// unnecessary.
    fn replace_superseded(&mut self, held: &HeldMessage) -> bool {
        let newest_first = self.0.iter_mut_from_back();
        let mut same_write = newest_first
            .skip_while(|it| it.write > held.write)
            .take_while(|it| it.write == held.write);
        let earlier =
            same_write.find(|it| it.to == held.to && held.message.supersedes(&it.message));
        let is_replaced = earlier.is_some();
        if let Some(earlier) = earlier {
            earlier.message = held.message;
        }
        is_replaced
    }

    /// Removes and returns the next message whose write is durable.
    ///
    /// A message is discarded if its successor in the queue is ready too and makes it redundant. For example, several
    /// consecutive acknowledgements to the leader are reduced to the last one.
    pub(crate) fn pop_durable(&mut self, durability: &Durability) -> Option<HeldMessage> {
        loop {
            let first = self.0.pop_front_if(|it| durability.is_durable(it.write))?;
            let is_superseded = self.0.front().is_some_and(|next| {
                durability.is_durable(next.write)
                    && next.to == first.to
                    && next.message.supersedes(&first.message)
            });
            if !is_superseded {
                return Some(first);
            }
        }
    }
}
