//! How a follower handles appends and heartbeats from its leader.
//!
//! ```text
//!   log here      1 1 2 2 2 | 3 3          commit = 4
//!   append        previous = 5@2, entries 6@4 7@4
//!                   │              │
//!                   │              └─ first conflict: 6@3 is not 6@4. Truncate from 6, store 6..7.
//!                   └─ agrees, so everything up to 5 does (log matching, thesis 3.5)
//! ```
//!
//! Invariants:
//! * A follower deletes entries only if they conflict with an entry from the leader of this term. A short or late
//!   request deletes nothing.
//! * Entries that are committed, or proven to agree with the leader of this term, are never deleted. Only a faulty
//!   leader would ask for that.
//! * An answer reports what its own request proved, and is sent when that is durable.
//! * If there is no room for the entries of an append, the follower still answers at once and reports what it already
//!   has durably. The leader needs to know that, especially when the follower accepts nothing more.
//! * The commit index never exceeds the last entry that is proven to agree with the leader of this term.

use crate::interface::configuration::Configuration;
use crate::interface::effects::Effect;
use crate::interface::entry::{EntryKind, EntryView, Position};
use crate::interface::message::{
    AppendEntries, AppendOutcome, AppendResponse, Heartbeat, HeartbeatResponse, Message, Round,
};
use crate::replica::{ApplyStatus, Replica};
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Ticks};

/// The round in an answer to a request of an earlier term. Its sender may lead the present term, too, and must not take
/// the answer for one to a round of this term.
const NO_ROUND: Round = Round(0);

/// How the entries of an append relate to this log.
enum LogMatch {
    /// Entries before this place in the list are here already; the rest continues the log.
    Continues(usize),
    /// The entry at this place of the list contradicts the one here.
    Conflicts(usize),
}

/// Whether new entries are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppendMode {
    /// They are stored.
    Stores,
    /// They are dropped, as a network may drop them.
    Drops,
}

impl Replica {
    /// Handles an append with its entries. Like `step`, it never panics, whatever the input is.
    pub fn on_append(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        entries: &[EntryView<'_>],
        effects: &mut Vec<Effect>,
    ) {
        self.process_append(from, append, (entries, AppendMode::Stores), effects);
    }

    /// The same, when there is no room for entries: those that are here already are proven to agree, those that the
    /// first new one contradicts go, and nothing is stored.
    pub fn on_append_without_room(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        entries: &[EntryView<'_>],
        effects: &mut Vec<Effect>,
    ) {
        self.process_append(from, append, (entries, AppendMode::Drops), effects);
    }

    fn process_append(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        (entries, mode): (&[EntryView<'_>], AppendMode),
        effects: &mut Vec<Effect>,
    ) {
        if from == self.number || !is_well_formed(append, entries) {
            return;
        }
        let last_before = self.log.last_index();
        self.learn_term(append.term, effects);
        if append.term < self.hard_state.term {
            // The sender's reign is over; it learns so from the term.
            let round = NO_ROUND;
            self.refuse_append(from, &AppendEntries { round, ..*append }, effects);
        } else if self.follow(from, effects) {
            self.receive_entries(from, append, (entries, mode), effects);
            if matches!(&self.role, RoleState::Follower(it) if it.round < append.round) {
                // The answer to an append has no place for this wish, and a full disk cannot wait.
                if self.wants_checkpoint {
                    self.answer_heartbeat(from, append.round, self.proven(), effects);
                }
                self.on_round(from, append.round, effects);
            }
        }
        let last_index = self.log.last_index();
        assert!(
            mode == AppendMode::Stores || last_index <= last_before,
            "a log without room grew from {last_before} to {last_index}"
        );
        self.finish_input(effects);
    }

    pub(crate) fn on_heartbeat(
        &mut self,
        from: ReplicaNumber,
        heartbeat: Heartbeat,
        effects: &mut Vec<Effect>,
    ) {
        let (term, known) = (heartbeat.term, self.hard_state.term);
        assert!(
            term <= known,
            "term {term} of a heartbeat was not learnt, but {known}"
        );
        if term < known {
            // The sender's reign is over; it learns so from the term.
            self.answer_heartbeat(from, NO_ROUND, Index::ZERO, effects);
        } else if self.follow(from, effects) {
            self.commit_up_to(heartbeat.commit_index, effects);
            self.note_stable(heartbeat.stable_index);
            let proven = self.proven();
            self.answer_heartbeat(from, heartbeat.round, proven, effects);
            self.on_round(from, heartbeat.round, effects);
        }
    }

    /// The periodic work of a follower. Under load, rounds come with appends instead of heartbeats.
    #[inline(never)]
    fn on_round(&mut self, leader: ReplicaNumber, round: Round, effects: &mut Vec<Effect>) {
        if let RoleState::Follower(follower) = &mut self.role {
            follower.round = follower.round.max(round);
        }
        self.ask_for_lineage(leader, effects);
        self.write_memory_if_due(effects);
    }

    /// Last entry that is proven to agree with this term's leader.
    #[must_use]
    pub fn proven(&self) -> Index {
        let proven = match &self.role {
            RoleState::Follower(follower) => follower.proven,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => self.commit_index,
            RoleState::Leader(_) => self.log.last_index(),
        };
        let (commit, last) = (self.commit_index, self.log.last_index());
        assert!(
            commit <= proven,
            "{commit} is committed, but only {proven} is proven"
        );
        assert!(proven <= last, "{proven} is proven, but {last} is last");
        proven
    }

    /// Commits what the leader says is committed, as far as the logs are proven to agree.
    pub(crate) fn commit_up_to(&mut self, index: Index, effects: &mut Vec<Effect>) {
        let proven = self.proven();
        let proven = if mutant::is(Mutant::CommitPastProof) {
            self.log.last_index()
        } else {
            proven
        };
        let index = index.min(proven);
        if index > self.commit_index {
            self.advance_commit(index, effects);
        }
    }

    /// Accepts `from` as the leader of this term. Returns `false` if another leader of this term is known; a correct
    /// peer never causes that.
    pub(crate) fn follow(&mut self, from: ReplicaNumber, effects: &mut Vec<Effect>) -> bool {
        match &self.role {
            RoleState::Leader(_) => return false,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                self.become_follower(self.hard_state.term, effects);
            }
            RoleState::Follower(_) => {}
        }
        let RoleState::Follower(follower) = &mut self.role else {
            unreachable!("everybody but a leader follows by now")
        };
        let known = follower.leader;
        if known.is_some_and(|leader| leader != from) {
            return false;
        }
        follower.leader = Some(from);
        self.since_leader_ticks = 0;
        self.election_ticks = 0;
        if known.is_none() {
            self.memory.note_term(from, self.hard_state.term);
            self.memory.note_contact(from);
            self.memory.own_term_start = None;
            self.report_role(effects);
        }
        true
    }

    fn receive_entries(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        (entries, mode): (&[EntryView<'_>], AppendMode),
        effects: &mut Vec<Effect>,
    ) {
        assert!(
            append.term == self.hard_state.term,
            "entries of a leader of term {} are taken in term {}",
            append.term,
            self.hard_state.term
        );
        if self.is_set_aside() {
            return;
        }
        if !self.matches_at(append.previous) {
            let index = append.previous.index;
            if self.memory.healing_enabled && index <= self.commit_index {
                return self.report_contradiction(from, index, effects);
            }
            return self.refuse_append(from, append, effects);
        }
        let new = match self.match_entries(append.previous, entries) {
            LogMatch::Continues(at) => at,
            LogMatch::Conflicts(at) => {
                let index = entries
                    .get(at)
                    .map_or(Index::ZERO, |entry| entry.position.index);
                if self.memory.healing_enabled && index <= self.commit_index {
                    return self.report_contradiction(from, index, effects);
                }
                if index <= self.commit_index.max(self.proven()) {
                    return self.refuse_append(from, append, effects);
                }
                if !self.try_approve_truncation(index, effects) {
                    return;
                }
                self.truncate(index, effects);
                at
            }
        };
        let taken = match mode {
            AppendMode::Stores => entries.len(),
            AppendMode::Drops => new,
        };
        self.store(entries.get(new..taken).unwrap_or(&[]), effects);
        let last = append.previous.index.plus(taken as u64);
        self.truncate_after_if_mutant(last, effects);
        if let RoleState::Follower(follower) = &mut self.role {
            follower.proven = follower.proven.max(last);
        }
        self.commit_up_to(append.commit_index, effects);
        self.note_stable(append.stable_index);
        self.accept_append(from, append, (last, mode), effects);
    }

    /// Acknowledges the entries up to `last`, as soon as they are durable.
    #[inline]
    fn accept_append(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        (last, mode): (Index, AppendMode),
        effects: &mut Vec<Effect>,
    ) {
        let last = if mutant::is(Mutant::MatchFromLastIndex) {
            self.log.last_index()
        } else {
            last
        };
        assert!(
            last <= self.log.last_index(),
            "{last} is acknowledged, but {} is last",
            self.log.last_index()
        );
        let durable_index = self.durability.durable_index();
        // Its leader must not wait for the disk to learn that nothing was taken.
        let last = match mode {
            AppendMode::Stores => last,
            AppendMode::Drops => last.min(durable_index),
        };
        let accepted = AppendOutcome::Accepted { proven: last };
        let response = Message::AppendResponse(self.append_response(accepted, append.round));
        let is_durable = durable_index >= last;
        let is_durable = is_durable || mutant::is(Mutant::AcknowledgedBeforeWrite);
        if is_durable {
            self.send(from, response, effects);
        } else {
            self.send_after_writes(from, response, effects);
        }
    }

    /// Do the logs agree up to here? Entries below the floor are committed, so they agree with every leader that has
    /// the same history.
    fn matches_at(&self, previous: Position) -> bool {
        if mutant::is(Mutant::AppendWithoutCheck) && previous.index <= self.log.last_index() {
            return true;
        }
        previous.index < self.log.floor().index && self.matches_released_entry(previous)
            || self.log.term_at(previous.index) == Some(previous.term)
    }

    fn match_entries(&self, previous: Position, entries: &[EntryView<'_>]) -> LogMatch {
        if previous.index == self.log.last_index() {
            return LogMatch::Continues(0);
        }
        for (at, entry) in entries.iter().enumerate() {
            let Position { term, index } = entry.position;
            if index > self.log.last_index() {
                return LogMatch::Continues(at);
            }
            if index >= self.log.floor().index && self.log.term_at(index) != Some(term) {
                return LogMatch::Conflicts(at);
            }
        }
        LogMatch::Continues(entries.len())
    }

    fn store(&mut self, entries: &[EntryView<'_>], effects: &mut Vec<Effect>) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        let (first, last) = (first.position.index, last.position.index);
        let own_last = self.log.last_index();
        assert!(
            first == own_last.next(),
            "{first} does not follow {own_last}"
        );
        // The term before the entries of that term, in the same log.
        self.save_hard_state(effects);
        for entry in entries {
            let position = self.log.append(entry.position.term, entry.size_bytes);
            assert_eq!(position, entry.position, "entries continue the log");
        }
        let own_last = self.log.last_index();
        assert!(
            own_last == last,
            "entries up to {last} are stored, and {own_last} is last"
        );
        let write = self.durability.issue_entries(first, last);
        effects.push(Effect::Store { write, first, last });
        for entry in entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Configuration)
        {
            if let Ok(configuration) = Configuration::decode(entry.payload) {
                self.enter_configuration(entry.position.index, configuration, effects);
            }
        }
    }

    /// Deletes the entries from `from` on, with their configurations.
    pub(crate) fn truncate(&mut self, from: Index, effects: &mut Vec<Effect>) {
        assert!(
            from > self.commit_index,
            "{from} is committed, up to {}",
            self.commit_index
        );
        assert!(!self.is_leader(), "a leader takes {from} out of its log");
        self.save_hard_state(effects);
        self.log.truncate(from);
        let write = self.durability.truncate(from);
        effects.push(Effect::Truncate { write, from });
        self.roll_back_configurations(from, effects);
    }

    /// What no follower may do: an append of its leader's takes everything behind it away.
    fn truncate_after_if_mutant(&mut self, last: Index, effects: &mut Vec<Effect>) {
        let kept = last.max(self.commit_index);
        if !mutant::is(Mutant::StaleAppendTruncates) || kept >= self.log.last_index() {
            return;
        }
        self.truncate(kept.next(), effects);
        if let RoleState::Follower(follower) = &mut self.role {
            follower.proven = follower.proven.min(kept);
        }
    }

    /// Entries that all members have are committed, even if the leader has not said so.
    fn note_stable(&mut self, stable_index: Index) {
        self.stable_index = self.stable_index.max(stable_index.min(self.commit_index));
    }

    fn refuse_append(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        effects: &mut Vec<Effect>,
    ) {
        let hint = self.log.last_possible_match(append.previous);
        let limit = append.previous.index.max(self.log.floor().index);
        assert!(hint.index <= limit, "{hint:?} is hinted at, behind {limit}");
        let outcome = AppendOutcome::Refused {
            previous: append.previous.index,
            hint,
        };
        let response = self.append_response(outcome, append.round);
        self.send(from, Message::AppendResponse(response), effects);
    }

    fn answer_heartbeat(
        &mut self,
        from: ReplicaNumber,
        round: Round,
        proven: Index,
        effects: &mut Vec<Effect>,
    ) {
        let last_index = self.log.last_index();
        assert!(
            proven <= last_index,
            "{proven} is told as proven, but {last_index} is last"
        );
        let response = HeartbeatResponse {
            term: self.hard_state.term,
            round,
            proven,
            sticky_ticks: self.sticky_ticks(),
            applies: self.applies == ApplyStatus::Running,
            wants_checkpoint: self.wants_checkpoint,
            fenced: !self.is_intact(),
        };
        self.send(from, Message::HeartbeatResponse(response), effects);
    }

    fn append_response(&self, outcome: AppendOutcome, round: Round) -> AppendResponse {
        AppendResponse {
            term: self.hard_state.term,
            outcome,
            round,
            sticky_ticks: self.sticky_ticks(),
            applies: self.applies == ApplyStatus::Running,
            fenced: !self.is_intact(),
        }
    }

    /// How long this replica elects no other leader after it heard from one.
    fn sticky_ticks(&self) -> Ticks {
        let options = &self.options;
        options.election_ticks_min.min(options.sticky_ticks_max)
    }
}

/// Could a legal leader have sent this? Entries follow `previous` without gaps, terms never fall and never pass the
/// leader's, and configurations can be read.
fn is_well_formed(append: &AppendEntries, entries: &[EntryView<'_>]) -> bool {
    let previous = append.previous;
    let Some(announced) = append.last.number().checked_sub(previous.index.number()) else {
        return false;
    };
    let count = entries.len() as u64;
    let has_all = count == announced || (append.may_shorten && count < announced);
    let mut before = previous;
    let follows = |entry: &EntryView<'_>| {
        let position = entry.position;
        let in_order = position.index.previous() == before.index
            && position.index > before.index
            && position.term >= before.term;
        before = position;
        in_order
            && (entry.kind != EntryKind::Configuration
                || Configuration::decode(entry.payload).is_ok())
    };
    has_all && entries.iter().all(follows) && before.term <= append.term
}

#[cfg(test)]
#[path = "following_tests.rs"]
mod tests;
