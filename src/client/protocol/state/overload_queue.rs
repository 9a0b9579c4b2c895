//! The sessions of one group that wait for their turn, while its leader is overloaded.
//!
//! A session's `allowance` never falls below one command. With tens of thousands of sessions that is still too much,
//! and the leader would spend its time refusing them. So the sessions of a group then send in turns: one command for
//! each answer, and a few more as time passes. Those few find out whether the leader can take more, and keep the
//! sessions going when no answers come.
//!
//! After each refusal, a few answers let no session send. That leaves room at the leader for other clients.
//!
//! A round gives one turn to each session that waited at its start, in the order of their ids. The servers store
//! sessions in that order, so this saves cache misses.

use crate::protocol::keys::SessionKey;
use margay_types::SessionId;
use std::collections::BTreeSet;

/// Time between two top-ups.
pub(crate) const TOP_UP_NS: u64 = 10_000_000;
/// Commands that each top-up allows. Test: `without_answers_a_few_go_on_as_time_passes`.
pub(crate) const TOP_UP_COMMANDS: u32 = 32;
/// Answers that give no turn after a refusal. Test: `a_refusal_costs_the_turns_of_a_few_answers`.
pub(crate) const FORFEITS_PER_REFUSAL: u32 = 8;
/// Upper limit of `forfeits`: an eighth of the leader's queue.
const FORFEITS_MAX: u32 = 2_048;
/// Forfeits end this long after a refusal. A client with few commands under way would pay for too long otherwise.
const FORFEITS_NS_MAX: u64 = 100_000_000;
/// The room stays open at least this long after a refusal, so that refused sessions can retry.
const OPEN_NS_MIN: u64 = 1_000_000_000;

/// The waiting sessions of one group. Each is in one of the two rounds.
#[derive(Debug)]
pub(crate) struct OverloadQueue {
    round: BTreeSet<(SessionId, SessionKey)>,
    next_round: BTreeSet<(SessionId, SessionKey)>,
    /// Commands that may be sent. A session sends all that it has in its turn, so this may be negative.
    credit: i64,
    /// So many of the next answers give no turn.
    forfeits: u32,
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

    /// Whether a session may send without waiting.
    pub(crate) fn is_free(&self) -> bool {
        self.credit > 0 && self.is_empty()
    }

    /// Whether the overload has passed.
    pub(crate) fn is_over(&self, now_ns: u64) -> bool {
        self.is_empty() && now_ns - self.refused_ns >= OPEN_NS_MIN
    }

    pub(crate) fn has(&self, id: SessionId, key: SessionKey) -> bool {
        self.round.contains(&(id, key)) || self.next_round.contains(&(id, key))
    }

    pub(crate) fn push(&mut self, id: SessionId, key: SessionKey) {
        if !self.round.contains(&(id, key)) {
            self.next_round.insert((id, key));
        }
    }

    /// Takes the session whose turn is next, if it may send now.
    pub(crate) fn pop_due(&mut self) -> Option<SessionKey> {
        if self.credit <= 0 {
            return None;
        }
        if self.round.is_empty() {
            core::mem::swap(&mut self.round, &mut self.next_round);
        }
        self.round.pop_first().map(|(_, key)| key)
    }

    /// Drops saved credit, which would allow another burst.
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

    /// Adds credit. Negative credit is reset first, because refused commands earn none.
    pub(crate) fn top_up(&mut self, now_ns: u64) {
        if now_ns - self.refused_ns >= FORFEITS_NS_MAX {
            self.forfeits = 0;
        }
        self.credit = self.credit.max(0) + i64::from(TOP_UP_COMMANDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(room: &mut OverloadQueue, slot: u32) {
        let key = SessionKey {
            slot,
            generation: 0,
        };
        room.push(SessionId::new(u64::from(slot)), key);
    }

    /// New sessions have the highest ids, so a round that took them in would never end.
    #[test]
    fn new_sessions_do_not_keep_an_old_one_waiting() {
        let mut room = OverloadQueue::new();
        push(&mut room, 3);
        push(&mut room, 2);
        let mut turns = Vec::new();
        for newcomer in [1, 4, 5, 6, 7] {
            turns.extend(room.pop_due().map(|key| key.slot));
            push(&mut room, newcomer);
        }
        assert_eq!(turns, [2, 3, 1, 4, 5]);
    }

    #[test]
    fn a_storm_of_refusals_costs_the_saved_credit_and_a_bounded_number_of_turns() {
        let mut room = OverloadQueue::new();
        (0..50).for_each(|_| room.top_up(0));
        (0..50_000).for_each(|_| room.on_refused(0));
        room.on_sent(TOP_UP_COMMANDS);
        (0..FORFEITS_MAX).for_each(|_| room.on_answered());
        assert!(!room.is_free());
        room.on_answered();
        assert!(room.is_free());
    }

    #[test]
    fn answers_give_turns_again_soon_after_the_last_refusal() {
        let mut room = OverloadQueue::new();
        (0..500).for_each(|_| room.on_refused(0));
        for (now_ns, is_free) in [(FORFEITS_NS_MAX - 1, false), (FORFEITS_NS_MAX, true)] {
            room.on_sent(1_000);
            room.top_up(now_ns);
            room.on_sent(TOP_UP_COMMANDS);
            room.on_answered();
            assert_eq!(room.is_free(), is_free);
        }
    }
}
