//! Queues the sessions of one group, so that they send in turns while the group's leader is overloaded.
//!
//! Each session limits its own load, but may always send at least one command. With tens of thousands of sessions that
//! is still too much, and the leader would spend its time refusing commands. So the sessions share a *credit*: the
//! number of commands that they may send. An answer adds 1 to the credit, and a periodic *top-up* adds a fixed amount.
//! The top-ups test whether the leader can take more load, and keep the sessions going when no answers arrive.
//!
//! After each refusal, a few answers are *forfeited*: they add no credit. That leaves capacity at the leader for other
//! clients.
//!
//! A *round* gives one turn to each session that was waiting at its start, in the order of the session ids. The servers
//! store sessions in that order, so this saves cache misses.

use crate::protocol::keys::SessionKey;
use margay_types::SessionId;
use std::collections::BTreeSet;

/// Time between two top-ups.
pub(crate) const TOP_UP_NS: u64 = 10_000_000;
/// The credit that each top-up adds, in commands. Test: `without_answers_a_few_go_on_as_time_passes`.
pub(crate) const TOP_UP_COMMANDS: u32 = 32;
/// The number of answers that earn no credit after a refusal. Test: `a_refusal_costs_the_turns_of_a_few_answers`.
pub(crate) const FORFEITS_PER_REFUSAL: u32 = 8;
/// The upper limit of `forfeits`. It is an eighth of the size of the leader's queue.
const FORFEITS_MAX: u32 = 2_048;
/// Remaining forfeits are cancelled this long after the last refusal. Otherwise a client with few commands in flight
/// would be slowed down for too long.
const FORFEITS_EXPIRY_NS: u64 = 100_000_000;
/// The queue exists at least this long after the last refusal, so that it is still there when the refused sessions
/// retry.
const LIFETIME_NS_MIN: u64 = 1_000_000_000;

/// The waiting sessions of one group. Each session is in either the current or the next round.
#[derive(Debug)]
pub(crate) struct OverloadQueue {
    round: BTreeSet<(SessionId, SessionKey)>,
    next_round: BTreeSet<(SessionId, SessionKey)>,
    /// The number of commands that may be sent. It can become negative, because a session may send several commands in
    /// its turn.
    credit: i64,
    /// The number of upcoming answers that earn no credit.
    forfeits: u32,
    /// The time of the last refusal.
    refused_ns: u64,
}

impl OverloadQueue {
    pub(crate) fn new() -> Self {
        Self {
            round: BTreeSet::new(),
            next_round: BTreeSet::new(),
            credit: i64::from(TOP_UP_COMMANDS),
            forfeits: 0,
            refused_ns: 0,
        }
    }

    fn is_empty(&self) -> bool {
        self.round.is_empty() && self.next_round.is_empty()
    }

    /// Returns whether a session may send without waiting.
    pub(crate) fn may_send_now(&self) -> bool {
        self.credit > 0 && self.is_empty()
    }

    /// Returns whether the overload has passed, so that the queue can be removed.
    pub(crate) fn has_overload_ended(&self, now_ns: u64) -> bool {
        self.is_empty() && now_ns - self.refused_ns >= LIFETIME_NS_MIN
    }

    pub(crate) fn contains(&self, id: SessionId, key: SessionKey) -> bool {
        self.round.contains(&(id, key)) || self.next_round.contains(&(id, key))
    }

    pub(crate) fn push(&mut self, id: SessionId, key: SessionKey) {
        if !self.round.contains(&(id, key)) {
            self.next_round.insert((id, key));
        }
    }

    /// Removes and returns the session whose turn is next, if there is credit left.
    pub(crate) fn pop_due(&mut self) -> Option<SessionKey> {
        if self.credit <= 0 {
            return None;
        }
        if self.round.is_empty() {
            core::mem::swap(&mut self.round, &mut self.next_round);
        }
        self.round.pop_first().map(|(_, key)| key)
    }

    /// Records a refusal. Adds forfeits, and cuts the credit to at most one top-up, because saved credit would allow
    /// another burst.
    pub(crate) fn on_refused(&mut self, now_ns: u64) {
        self.refused_ns = now_ns;
        self.credit = self.credit.min(i64::from(TOP_UP_COMMANDS));
        self.forfeits = (self.forfeits + FORFEITS_PER_REFUSAL).min(FORFEITS_MAX);
    }

    pub(crate) fn on_sent(&mut self, commands: u32) {
        self.credit -= i64::from(commands);
    }

    pub(crate) const fn on_answered(&mut self) {
        match self.forfeits {
            0 => self.credit += 1,
            _ => self.forfeits -= 1,
        }
    }

    /// Adds the periodic credit, and cancels old forfeits. Negative credit is first reset to 0: refused commands get no
    /// answers that would repay it.
    pub(crate) fn top_up(&mut self, now_ns: u64) {
        if now_ns - self.refused_ns >= FORFEITS_EXPIRY_NS {
            self.forfeits = 0;
        }
        self.credit = self.credit.max(0) + i64::from(TOP_UP_COMMANDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &mut OverloadQueue, slot: u32) {
        let key = SessionKey {
            slot,
            generation: 0,
        };
        queue.push(SessionId::new(u64::from(slot)), key);
    }

    /// New sessions have the highest ids. If they could join the current round, it would never end.
    #[test]
    fn new_sessions_do_not_keep_an_old_one_waiting() {
        let mut queue = OverloadQueue::new();
        push(&mut queue, 3);
        push(&mut queue, 2);
        let mut turns = Vec::new();
        for newcomer in [1, 4, 5, 6, 7] {
            turns.extend(queue.pop_due().map(|key| key.slot));
            push(&mut queue, newcomer);
        }
        assert_eq!(turns, [2, 3, 1, 4, 5]);
    }

    #[test]
    fn many_refusals_drop_the_saved_credit_and_forfeits_are_bounded() {
        let mut queue = OverloadQueue::new();
        (0..50).for_each(|_| queue.top_up(0));
        (0..50_000).for_each(|_| queue.on_refused(0));
        queue.on_sent(TOP_UP_COMMANDS);
        (0..FORFEITS_MAX).for_each(|_| queue.on_answered());
        assert!(!queue.may_send_now());
        queue.on_answered();
        assert!(queue.may_send_now());
    }

    #[test]
    fn forfeits_expire_soon_after_the_last_refusal() {
        let mut queue = OverloadQueue::new();
        (0..500).for_each(|_| queue.on_refused(0));
        for (now_ns, is_free) in [(FORFEITS_EXPIRY_NS - 1, false), (FORFEITS_EXPIRY_NS, true)] {
            queue.on_sent(1_000);
            queue.top_up(now_ns);
            queue.on_sent(TOP_UP_COMMANDS);
            queue.on_answered();
            assert_eq!(queue.may_send_now(), is_free);
        }
    }
}
