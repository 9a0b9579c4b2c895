//! Detects that a replica's log has diverged from the leader's, in cases that Raft's consistency check cannot see.
//!
//! Suppose that voters A and B commit an entry while C is offline. B then loses the entry in a disk rollback, and A
//! goes down. Now B and C can elect a leader that lacks the entry. When A returns, it must not let that leader
//! overwrite the entry.
//!
//! To detect this, replicas compare *lineages*. A lineage lists the terms of a log with their index ranges, including
//! entries that were compacted away. It also has each term's *mark*, a random number that the term's leader chose.
//!
//! When A returns, Raft's check misses the problem in three cases:
//!
//! 1. The leader has compacted its log past the entry, so no append conflicts with it. The leader's lineage reveals a
//!    different term at the entry's index.
//!
//! 2. The leader was elected in a term that already had a leader, so different entries have the same index and term.
//!    The leader's lineage reveals a different mark for that term.
//!
//! 3. A does not know that the entry was committed, so the conflict looks ordinary. Here B reveals the problem: it
//!    reports its last index at startup, and A sees that B had acknowledged more.
//!
//! In the first two cases, A becomes *split*: it counts towards no quorum until an operator decides which log to keep
//! (see `fence`). The leader becomes split too, unless A is a non-voter, or knows no other voter (see `sole_voter`).
//!
//! In the third case A cannot tell whether the entry was committed, so only A becomes split. B's report may arrive
//! late. A replica that has just started therefore waits briefly to hear from all voters before it deletes entries. If
//! the report arrives after the deletion, the replica records a *possible loss* for the operator.
//!
//! A leader sends its [`Lineage`] before its first entries, on a new connection, and on request. A follower installs no
//! snapshot from a leader until it has compared that leader's lineage with its own.
//!
//! Lineages are disabled until every member understands lineage messages. A call of `enable_lineages` enables them, and
//! so does receiving such a message. They are saved in the replica's *memory*, its durable record of what it knows
//! about the other members (see `recollection`).

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::lineage::{Lineage, LineageBody, LineageMessage};
use crate::interface::recollection::PossibleLosses;
use crate::replica::Replica;
use crate::state::memory::LineageState;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// The longest time after startup for which a replica waits to hear from all voters before it deletes entries, in
/// multiples of the maximum election timeout. This gives the running nodes time to connect.
const STARTUP_WAIT_TIMEOUTS: u32 = 2;

impl Replica {
    /// Enables the comparison of lineages, and also the detection of disk rollbacks (`enable_rollback_checks`). Call
    /// this once all members understand lineage messages. Further calls have no effect.
    pub fn enable_lineages(&mut self, effects: &mut Vec<Effect>) {
        self.enable_rollback_checks(effects);
        if self.memory.lineage_state.is_none() {
            self.memory.lineage_state = Some(Box::default());
            self.memory.is_changed = true;
            self.choose_term_mark(effects);
        }
    }

    /// Returns whether lineages are enabled. If they are, the memory is saved (`Effect::SaveMemory`) in a format that
    /// versions of Margay without lineages cannot read.
    #[must_use]
    pub fn compares_lineages(&self) -> bool {
        self.memory.lineage_state.is_some()
    }

    /// Returns the known terms of the whole log, including compacted entries.
    ///
    /// A lineage holds a limited number of terms. The first to be omitted are those that end before `stable_index`, the
    /// index up to which the other members have the log on disk.
    #[must_use]
    pub fn lineage(&self) -> Lineage {
        let known = self.known_terms().without_empty_terms();
        known.shortened(self.stable_index)
    }

    /// Returns the known terms of the log up to the commit index, including compacted entries. Some terms are omitted
    /// if there are too many.
    #[must_use]
    pub fn committed_lineage(&self) -> Lineage {
        let known = self.known_terms().without_empty_terms();
        known.up_to(self.commit_index).shortened(self.stable_index)
    }

    /// Returns the record of possible data losses that no operator has acknowledged yet.
    #[must_use]
    pub fn possible_losses(&self) -> PossibleLosses {
        let state = self.memory.lineage_state.as_ref();
        state.map(|it| it.losses).unwrap_or_default()
    }

    /// Records a possible loss: the local state machine stopped at `index`, and a snapshot from another member is about
    /// to replace its state. Does nothing while lineages are disabled.
    pub fn note_state_replaced(&mut self, index: Index, effects: &mut Vec<Effect>) {
        self.update_losses(effects, |losses| losses.state_replaced = Some(index));
    }

    /// Records a possible loss: entries after the end of the log may have been lost, although clients saw them succeed.
    /// Does nothing while lineages are disabled.
    ///
    /// Call this if the disk was rolled back, but this replica must keep counting towards quorums, for example because
    /// the other voters form no quorum without it.
    pub fn note_tail_lost(&mut self, effects: &mut Vec<Effect>) {
        let from = self.log.last_index().next();
        self.update_losses(effects, |losses| losses.tail_deleted = Some(from));
    }

    /// Clears the possible losses, because an operator has acknowledged them.
    pub fn acknowledge_losses(&mut self, effects: &mut Vec<Effect>) {
        self.update_losses(effects, |losses| *losses = PossibleLosses::default());
    }

    /// Handles a lineage message, and enables lineages if they were disabled. Like `step`, this never panics on
    /// malformed input.
    pub fn on_lineage(
        &mut self,
        from: ReplicaNumber,
        message: &LineageMessage,
        effects: &mut Vec<Effect>,
    ) {
        if from == self.number {
            return;
        }
        self.enable_lineages(effects);
        let term = message.term;
        let is_for_leader = self.is_leader() && term == self.hard_state.term;
        match &message.body {
            LineageBody::Request if is_for_leader => self.send_own_lineage(from, effects),
            LineageBody::Committed(committed) if is_for_leader => {
                let index = self.lineage().find_divergence(committed);
                if let Some(index) = index.filter(|_| self.configuration().is_voter(from)) {
                    self.split(from, Position { term, index }, effects);
                }
            }
            LineageBody::Request | LineageBody::Committed(_) => {}
            LineageBody::Leader(lineage) => {
                self.learn_term(term, effects);
                if term == self.hard_state.term && self.try_follow(from, effects) {
                    self.compare_with_leader(from, lineage, effects);
                }
            }
            LineageBody::StartupPosition(at_start) => self.on_started(from, *at_start, effects),
        }
        self.finish_input(effects);
    }

    /// Returns whether a snapshot from the current leader may be installed.
    ///
    /// With lineages enabled, the leader's lineage must have been compared first. If that lineage conflicts with
    /// uncommitted local entries, a replica that has just started must also finish its wait for the voters.
    #[must_use]
    pub fn may_install_snapshot(&self) -> bool {
        self.memory.lineage_state.as_ref().is_none_or(|state| {
            let must_wait = state.conflict.is_some() && self.awaits_voters();
            state.compared_term == self.hard_state.term && !must_wait
        })
    }

    /// Chooses the random mark of the leader's term, saves it, and sends the lineage to the other members. Does nothing
    /// unless this replica is the leader and compares lineages.
    pub(crate) fn choose_term_mark(&mut self, effects: &mut Vec<Effect>) {
        let (term, is_leader) = (self.hard_state.term, self.is_leader());
        let Some(state) = self.memory.lineage_state.as_mut().filter(|_| is_leader) else {
            return;
        };
        // Draw from a clone of the generator, so that marks do not change the election timeouts that a seed produces.
        let [a, b, c, d, ..] = self.random.clone().next_number().to_le_bytes();
        state
            .past_terms
            .mark(term, u32::from_le_bytes([a, b, c, d]));
        self.save_memory(effects);
        let members: Vec<ReplicaNumber> = self.progress().map(|it| it.number).collect();
        for member in members {
            self.send_own_lineage(member, effects);
        }
    }

    /// Sends this replica's lineage to the member `to`, if this replica is the leader and compares lineages.
    pub(crate) fn send_own_lineage(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        if self.is_leader() && self.compares_lineages() {
            self.send_lineage(to, LineageBody::Leader(self.lineage()), effects);
        }
    }

    /// Requests the leader's lineage, unless this follower has already compared it in the current term.
    pub(crate) fn ask_for_lineage(&self, leader: ReplicaNumber, effects: &mut Vec<Effect>) {
        let state = self.memory.lineage_state.as_ref();
        if state.is_some_and(|it| it.compared_term != self.hard_state.term) {
            self.send_lineage(leader, LineageBody::Request, effects);
        }
    }

    /// Sends the member `to` the term and the last index that this replica had at startup, so that `to` can check for
    /// lost entries (case 3 in the file header).
    ///
    /// After startup, a replica asks the other members whether they remember entries that it has lost (see
    /// `recollection`). This message is sent only if the replica has entered a later term while that check is open,
    /// because it may then have voted with an incomplete log. A member that may already know of acknowledgements made
    /// since startup is skipped.
    pub(crate) fn send_startup_position(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let Some(recall) = self.memory.recall.as_ref().filter(|it| it.is_startup_check) else {
            return;
        };
        let may_have_voted =
            self.standing() == Standing::Intact && self.hard_state.term > recall.term;
        if self.compares_lineages() && may_have_voted && !recall.contacted.contains(&to) {
            let (term, index) = (recall.term, recall.last);
            self.send_lineage(
                to,
                LineageBody::StartupPosition(Position { term, index }),
                effects,
            );
        }
    }

    /// Returns whether the entries from index `from` on may be deleted now, and records the deletion if so. These
    /// entries conflict with the leader's log and are not known to be committed. Always returns `true`, and records
    /// nothing, while lineages are disabled.
    ///
    /// Returns `false` while the replica waits for the voters after startup. Also returns `false`, and marks the
    /// replica as split, if a member's report of lost entries shows that these entries may have been committed.
    pub(crate) fn try_approve_truncation(
        &mut self,
        from: Index,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if !self.compares_lineages() {
            return true;
        }
        if self.split_if_maybe_committed(from, effects) || self.awaits_voters() {
            return false;
        }
        self.note_deletion(from);
        true
    }

    /// Updates the lineage state before a snapshot replaces the whole log.
    pub(crate) fn prepare_log_replacement(&mut self) {
        self.record_terms_up_to(self.commit_index);
        let Some(state) = &mut self.memory.lineage_state else {
            return;
        };
        // Request the leader's lineage again, to learn the terms between the old commit index and the snapshot.
        state.compared_term = Term::ZERO;
        if let Some(from) = state.conflict {
            self.note_deletion(from);
        }
    }

    /// Copies the terms of the committed entries up to `index` into the lineage, before the log discards these entries.
    pub(crate) fn record_terms_up_to(&mut self, index: Index) {
        if index > self.log.floor().index && self.compares_lineages() {
            let past = self.known_terms().up_to(index).shortened(self.stable_index);
            self.lineage_state_mut().past_terms = past;
        }
    }

    /// Returns the committed lineage and the possible losses, which are saved as part of the memory. Returns `None` if
    /// lineages are disabled.
    pub(crate) fn lineage_to_save(&self) -> Option<(Lineage, PossibleLosses)> {
        let losses = self.memory.lineage_state.as_ref()?.losses;
        let committed = self.known_terms().up_to(self.commit_index);
        Some((committed.shortened(self.stable_index), losses))
    }

    /// Compares the leader's lineage with the local one. If the leader's lineage contradicts a committed entry, this
    /// replica becomes split. It sends its committed lineage to the leader, unless it is an outdated sole voter.
    ///
    /// Otherwise this replica does three things:
    /// * It records any conflict with its uncommitted entries, and becomes split if they may in fact have been
    ///   committed (case 3 in the file header).
    /// * It adopts the leader's marks, even for terms of which it has no entries yet.
    /// * It adopts the leader's terms for the entries that were compacted locally.
    fn compare_with_leader(
        &mut self,
        leader: ReplicaNumber,
        lineage: &Lineage,
        effects: &mut Vec<Effect>,
    ) {
        let (term, committed) = (self.hard_state.term, self.committed_lineage());
        if let Some(index) = committed.find_divergence(lineage) {
            self.split(leader, Position { term, index }, effects);
            if !self.is_outdated_by(leader) {
                self.send_lineage(leader, LineageBody::Committed(committed), effects);
            }
            return;
        }
        let (floor, stable) = (self.log.floor().index, self.stable_index);
        let last = self.log.last_index();
        let conflict = self
            .lineage()
            .find_divergence(lineage)
            .map(|it| it.min(last));
        let state = self.lineage_state_mut();
        (state.compared_term, state.conflict) = (term, conflict);
        let mut past = state.past_terms.clone();
        past.merge(&lineage.clone().up_to(floor));
        let past = past.shortened(stable);
        if past != state.past_terms {
            state.past_terms = past;
            // Save the mark of a term before any entries of that term are written.
            self.save_memory(effects);
        }
        if let Some(from) = conflict {
            self.split_if_maybe_committed(from, effects);
        }
    }

    /// Called when a restart of `member` is noticed. Keeps a copy of the member's known *promises*: the term that it
    /// has reached and the entries that it has acknowledged. `on_started` later compares this copy with the state that
    /// the member found on its disk.
    pub(crate) fn note_promises_before_restart(&mut self, member: ReplicaNumber) {
        let promises = self.memory.promises_of_member(member);
        let members = &self.configurations;
        if let Some(state) = &mut self.memory.lineage_state {
            let is_member = |it| members.iter().any(|(_, all)| all.is_member(it));
            state
                .promises_before_restart
                .retain(|(it, _)| *it != member && is_member(*it));
            state.promises_before_restart.push((member, promises));
        }
    }

    /// Handles a member's report of the term and last index that it had at startup, and checks whether the member has
    /// lost entries that it acknowledged.
    ///
    /// The check uses the acknowledgements from before the member's restart, if a copy was kept. Newer acknowledgements
    /// may have arrived before this report, and would wrongly suggest a loss.
    fn on_started(&mut self, member: ReplicaNumber, at_start: Position, effects: &mut Vec<Effect>) {
        let current = self.promises_of(member);
        let before_restart = self
            .lineage_state_mut()
            .promises_before_restart
            .iter()
            .find(|(it, _)| *it == member);
        let promises = before_restart.map_or(current, |(_, promises)| *promises);
        if promises.committed.index <= at_start.index && promises.matched <= at_start {
            return;
        }
        let (last, term) = (self.log.last_position(), self.hard_state.term);
        let state = self.lineage_state_mut();
        state.forgetful_member = Some((member, last));
        let conflict = state.conflict.filter(|_| state.compared_term == term);
        let deleted = state
            .last_deletion
            .take_if(|(term, _)| *term > at_start.term);
        if let Some((_, from)) = deleted {
            self.update_losses(effects, |losses| losses.tail_deleted = Some(from));
        }
        if let Some(from) = conflict {
            self.split_if_maybe_committed(from, effects);
        }
    }

    /// Marks this replica as split if the entries from index `from` on may have been committed with the help of a
    /// member that has since lost them. Returns `true` in that case.
    fn split_if_maybe_committed(&mut self, from: Index, effects: &mut Vec<Effect>) -> bool {
        let forgetful = self
            .lineage_state_mut()
            .forgetful_member
            .filter(|(_, last)| from <= last.index);
        if let Some((member, last)) = forgetful {
            self.split_to_keep_tail(member, last, effects);
        }
        forgetful.is_some()
    }

    /// Returns whether this replica started recently and has not heard from all voters yet. A missing voter could still
    /// report a loss, which would mean that the uncommitted local entries may in fact be committed.
    fn awaits_voters(&self) -> bool {
        let wait_ticks = STARTUP_WAIT_TIMEOUTS * self.options.election_ticks_max.number();
        self.age_ticks < wait_ticks && !self.has_heard_all_voters()
    }

    /// Records that the entries from index `from` on are being deleted. A late report to `on_started` can then be
    /// recorded as a possible loss.
    fn note_deletion(&mut self, from: Index) {
        let term = self.hard_state.term;
        let state = self.lineage_state_mut();
        (state.last_deletion, state.conflict) = (Some((term, from)), None);
    }

    /// Applies `change` to the possible losses, and saves the memory if they changed.
    fn update_losses(
        &mut self,
        effects: &mut Vec<Effect>,
        change: impl FnOnce(&mut PossibleLosses),
    ) {
        let before = self.possible_losses();
        if let Some(state) = &mut self.memory.lineage_state {
            change(&mut state.losses);
        }
        if self.possible_losses() != before {
            self.save_memory(effects);
        }
    }

    /// Returns all known terms and marks, without the size limit of a lineage that is sent or saved.
    fn known_terms(&self) -> Lineage {
        let state = self.memory.lineage_state.as_ref();
        let mut known = state.map(|it| it.past_terms.clone()).unwrap_or_default();
        self.log.add_terms(&mut known);
        known
    }

    fn lineage_state_mut(&mut self) -> &mut LineageState {
        let lineage_state_mut = self.memory.lineage_state.as_mut();
        lineage_state_mut.expect("only a replica that compares lineages comes here")
    }

    fn send_lineage(&self, to: ReplicaNumber, body: LineageBody, effects: &mut Vec<Effect>) {
        let term = self.hard_state.term;
        let message = LineageMessage { term, body };
        effects.push(Effect::SendLineage { to, message });
    }
}
