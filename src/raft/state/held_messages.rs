//! Messages that promise something wait for the write that makes it true (thesis 3.8).

use crate::interface::effects::WriteId;
use crate::interface::message::Message;
use crate::state::durability::Durability;
use crate::state::queue::Queue;
use margay_types::ReplicaNumber;

/// The maximum number of messages that wait for writes. Newer answers replace older ones, so this is reached only while
/// the disk hangs. Further messages are dropped, as a network may drop them.
/// Tests: `answers_that_wait_for_a_write_are_bounded`,
/// `answers_do_not_pile_up_behind_a_hard_state_that_is_not_durable`.
pub(crate) const HELD_MESSAGES_MAX: usize = 4_096;

/// A message that waits for a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldMessage {
    pub(crate) write: WriteId,
    pub(crate) to: ReplicaNumber,
    pub(crate) message: Message,
}

impl HeldMessage {
    pub(crate) fn is_vote(&self) -> bool {
        matches!(
            self.message,
            Message::RequestVote(_) | Message::RequestVoteResponse(_)
        )
    }
}

/// The messages of a replica that wait for a write, in the order of the writes.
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

    /// Adds a message, or drops it if too many are waiting already.
    pub(crate) fn push(&mut self, held: HeldMessage) {
        if self.replace(&held) || self.len() >= HELD_MESSAGES_MAX {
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

    /// Takes the place of an earlier answer that waits for the same write, if there is one. While a disk hangs, others
    /// go on asking, and only the newest answer to each of them is worth a place.
    fn replace(&mut self, held: &HeldMessage) -> bool {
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

    /// Takes the next message whose write is durable. Of several answers to appends, only the last is sent, because it
    /// covers the others.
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
