//! Handles appends and heartbeats on a follower.
//!
//! A follower's log may end in entries of a former leader that were never committed. The follower checks each append
//! against its log, truncates at the first conflict, and stores the new entries. In this example, `5@2` is the entry
//! with index 5 and term 2:
//!
//! ```text
//!   local log   ... 5@2 6@3 7@3
//!   append          5@2 6@4 7@4   `previous` is 5@2 and matches; the first conflict is at index 6
//!   result      ... 5@2 6@4 7@4
//! ```
//!
//! Terms used in this file:
//! * An entry is *proven* once the follower knows that it matches the log of the current leader (log matching, thesis
//!   3.5).
//! * A *round* is a sequence number that the leader puts in its requests. The follower echoes it, so that the leader
//!   knows how recent a response is.
//! * The log's *floor* is the position just before its first entry. The entries up to there were compacted away.
//!
//! Invariants:
//! * An append deletes only the first conflicting entry and the entries after it. An append without a conflict deletes
//!   nothing, even if it is short or delayed.
//! * An append never deletes committed or proven entries.
//! * A successful append response acknowledges no entry beyond the end of its request. It is sent once the acknowledged
//!   entries are durable.
//! * A follower that has no space for new entries acknowledges only the entries that are already durable, and does not
//!   wait for pending entry writes. The leader thus still learns how much of the log the follower has.
//! * The commit index never exceeds the last proven entry.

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

/// The round that a follower reports when it responds to a request from an earlier term. Echoing the request's round
/// would be unsafe: the sender may have been elected again since, and would mistake the echo for a round of its new
/// term.
const NO_ROUND: Round = Round(0);

/// How the entries of an append relate to the local log.
enum LogMatch {
    /// There is no conflict. The value is the number of leading entries that the log already has. The rest are new.
    NoConflict(usize),
    /// The value is the offset, within the append, of the first entry that conflicts with the log.
    ConflictAt(usize),
}

/// Whether a follower stores the new entries of an append.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppendMode {
    /// The new entries are stored.
    Stores,
    /// The new entries are dropped for lack of space, as if the network had lost them.
    Drops,
}

impl Replica {
    /// Handles an append request and its entries. Like `step`, this never panics on malformed input.
    pub fn on_append(
        &mut self,
        from: ReplicaNumber,
        append: &AppendEntries,
        entries: &[EntryView<'_>],
        effects: &mut Vec<Effect>,
    ) {
        self.process_append(from, append, (entries, AppendMode::Stores), effects);
    }

    /// Handles an append request when there is no space for new entries.
    ///
    /// As in `on_append`, entries that the log already has are matched against the leader's, and conflicting entries
    /// are truncated. New entries are not stored.
    pub fn on_append_without_space(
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
            // The sender is a deposed leader. The term in the response makes it step down.
            let round = NO_ROUND;
            self.refuse_append(from, &AppendEntries { round, ..*append }, effects);
        } else if self.try_follow(from, effects) {
            self.receive_entries(from, append, (entries, mode), effects);
            if matches!(&self.role, RoleState::Follower(it) if it.round < append.round) {
                // This follower may need the leader to take a checkpoint (a snapshot, which frees log space). Only a
                // heartbeat response can ask for one. A full disk is urgent, so send that response now.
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
            // The sender is a deposed leader. The term in the response makes it step down.
            self.answer_heartbeat(from, NO_ROUND, Index::ZERO, effects);
        } else if self.try_follow(from, effects) {
            self.commit_up_to(heartbeat.commit_index, effects);
            self.advance_stable_index(heartbeat.stable_index);
            let proven = self.proven();
            // A split replica never catches up, so it must not keep the leader of two voters in office (see
            // `two_voters`). A forced recovery needs a group without a leader.
            let round = match self.ignores_appends() {
                true => NO_ROUND,
                false => heartbeat.round,
            };
            self.answer_heartbeat(from, round, proven, effects);
            self.on_round(from, heartbeat.round, effects);
        }
    }

    /// Does the follower's periodic work, if any is due:
    /// * It asks the leader which terms the leader's log contains (see `lineage`).
    /// * It saves its record of the other members' acknowledgements (see `recollection`).
    ///
    /// Called for each heartbeat of the current leader. Appends replace most heartbeats under load, so it is also
    /// called for each append that starts a new round.
    #[inline(never)]
    fn on_round(&mut self, leader: ReplicaNumber, round: Round, effects: &mut Vec<Effect>) {
        if let RoleState::Follower(follower) = &mut self.role {
            follower.round = follower.round.max(round);
        }
        self.ask_for_lineage(leader, effects);
        self.save_memory_if_due(effects);
    }

    /// Returns the index of the last entry that is known to match the log of the current leader. That is the commit
    /// index on a candidate or pre-candidate, and the last index on the leader.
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

    /// Advances the commit index to `index`, which the leader reported as committed, but not past the last proven
    /// entry.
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

    /// Accepts `from` as the leader of the current term, and resets the election timer. Returns `false` if this term is
    /// known to have a different leader. Only a faulty peer can cause that, for example one that forgot its vote in a
    /// disk rollback.
    pub(crate) fn try_follow(&mut self, from: ReplicaNumber, effects: &mut Vec<Effect>) -> bool {
        match &self.role {
            RoleState::Leader(_) => {
                self.on_rival_leader(from, effects);
                return false;
            }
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
        self.listen_again(from);
        if known.is_none() {
            self.memory.note_term(from, self.hard_state.term);
            self.memory.note_contact(from);
            self.memory.own_term_start = None;
            self.report_role(effects);
            self.ask_unknown_leader(from, effects);
        }
        true
    }

    /// Checks an append of the current leader against the log, truncates at a conflict, stores the new entries, and
    /// responds. A contradiction of a committed entry is reported as a divergence if rollback detection is enabled.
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
        if self.ignores_appends() {
            return;
        }
        if !self.matches_at(append.previous) {
            let index = append.previous.index;
            if self.memory.detects_rollbacks && index <= self.commit_index {
                return self.report_contradiction(from, index, effects);
            }
            return self.refuse_append(from, append, effects);
        }
        let first_new = match self.match_entries(append.previous, entries) {
            LogMatch::NoConflict(at) => at,
            LogMatch::ConflictAt(at) => {
                let index = entries
                    .get(at)
                    .map_or(Index::ZERO, |entry| entry.position.index);
                if self.memory.detects_rollbacks && index <= self.commit_index {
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
        let accepted_count = match mode {
            AppendMode::Stores => entries.len(),
            AppendMode::Drops => first_new,
        };
        self.store(
            entries.get(first_new..accepted_count).unwrap_or(&[]),
            effects,
        );
        let last = append.previous.index.plus(accepted_count as u64);
        self.truncate_after_if_mutant(last, effects);
        if let RoleState::Follower(follower) = &mut self.role {
            follower.proven = follower.proven.max(last);
        }
        self.commit_up_to(append.commit_index, effects);
        self.advance_stable_index(append.stable_index);
        self.accept_append(from, append, (last, mode), effects);
    }

    /// Acknowledges the entries up to `last` once they are durable. In `Drops` mode, acknowledges only those that are
    /// durable already.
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
        // In `Drops` mode, do not wait for the disk: the leader should learn at once that the new entries were dropped.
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

    /// Returns whether the local log matches the leader's log up to `previous`. Entries below the floor are committed,
    /// so they are assumed to match, unless this replica remembers a different term for that index.
    fn matches_at(&self, previous: Position) -> bool {
        if mutant::is(Mutant::AppendWithoutCheck) && previous.index <= self.log.last_index() {
            return true;
        }
        previous.index < self.log.floor().index && self.matches_compacted_entry(previous)
            || self.log.term_at(previous.index) == Some(previous.term)
    }

    fn match_entries(&self, previous: Position, entries: &[EntryView<'_>]) -> LogMatch {
        if previous.index == self.log.last_index() {
            return LogMatch::NoConflict(0);
        }
        for (at, entry) in entries.iter().enumerate() {
            let Position { term, index } = entry.position;
            if index > self.log.last_index() {
                return LogMatch::NoConflict(at);
            }
            if index >= self.log.floor().index && self.log.term_at(index) != Some(term) {
                return LogMatch::ConflictAt(at);
            }
        }
        LogMatch::NoConflict(entries.len())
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
        // Write the hard state first, so that the disk never has entries of a term without that term.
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

    /// Deletes the entries from index `from` on, and rolls back any configurations among them.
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

    /// Injects a deliberate bug for mutation testing: if `Mutant::StaleAppendTruncates` is active, an append deletes
    /// all uncommitted entries after its last one. Otherwise does nothing.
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

    /// Adopts the leader's stable index, capped at the local commit index.
    ///
    /// The stable index is the index up to which the members have the log on disk. It ignores non-voters that the group
    /// never waits for, and members that joined after the index was reached.
    fn advance_stable_index(&mut self, stable_index: Index) {
        self.stable_index = self.stable_index.max(stable_index.min(self.commit_index));
    }

    /// Rejects an append. The response includes a hint: the last position at which the two logs may still match.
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

    pub(crate) fn answer_heartbeat(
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
            is_applying: self.apply_status == ApplyStatus::Running,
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
            is_applying: self.apply_status == ApplyStatus::Running,
            fenced: !self.is_intact(),
        }
    }

    /// Returns the duration of leader stickiness that this follower reports to the leader. For this long after hearing
    /// from the leader, the follower votes for no other candidate, except in an election that the leader initiates.
    fn sticky_ticks(&self) -> Ticks {
        let options = &self.options;
        options.election_ticks_min.min(options.sticky_ticks_max)
    }
}

/// Returns whether a correct leader could have sent this append:
/// * The entries follow `previous` without gaps.
/// * They end at `append.last`, or earlier if `append.may_shorten` is set.
/// * Their terms neither decrease nor exceed the leader's term.
/// * Each configuration entry can be decoded.
fn is_well_formed(append: &AppendEntries, entries: &[EntryView<'_>]) -> bool {
    let previous = append.previous;
    let Some(announced) = append.last.number().checked_sub(previous.index.number()) else {
        return false;
    };
    let count = entries.len() as u64;
    let is_count_valid = count == announced || (append.may_shorten && count < announced);
    let mut preceding = previous;
    let is_valid_next = |entry: &EntryView<'_>| {
        let position = entry.position;
        let in_order = position.index.previous() == preceding.index
            && position.index > preceding.index
            && position.term >= preceding.term;
        preceding = position;
        in_order
            && (entry.kind != EntryKind::Configuration
                || Configuration::decode(entry.payload).is_ok())
    };
    is_count_valid && entries.iter().all(is_valid_next) && preceding.term <= append.term
}

#[cfg(test)]
#[path = "following_tests.rs"]
mod tests;
