//! How a replica finds out that its leader has another history, where the entries themselves cannot show it.
//!
//! A member that forgot its promises, and one that was away, may elect a leader while the only member with a committed
//! entry is down. When that one returns, it must give up nothing:
//!
//! ```text
//!   the leader                             what proves it
//!   has released the entries there         its lineage has another term at that index
//!   leads in a term that had a leader      its lineage has another mark for that term
//!   deletes entries whose commit was       a member started with less than it had acknowledged to this one, and took
//!     not known here, or not written yet     part in an election before this one could tell it
//! ```
//!
//! A leader sends its [`Lineage`] before its first entries, and when a follower asks. No state is taken from a leader
//! whose lineage was not compared. The first two cases split the group (see `fence`). In the third, nobody knows
//! whether the entries were committed, so only this replica stands aside. Its proof may come late, so after a start it
//! waits a little for all voters before it deletes anything. If the proof comes later still, the deletion is a possible
//! loss that operators are told of.
//!
//! Nothing of this happens before the host, or a message of this kind, says that all members know these messages.

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::lineage::{Lineage, LineageBody, LineageMessage};
use crate::interface::recollection::PossibleLosses;
use crate::replica::Replica;
use crate::state::memory::LineageState;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// How long after its start a replica waits for all voters before it deletes entries, in longest election timeouts. A
/// host that runs connects within that time.
const VOTERS_WAIT_ELECTIONS: u32 = 2;

impl Replica {
    /// All members know how to compare lineages: they do from now on. A second call changes nothing.
    pub fn enable_lineages(&mut self, effects: &mut Vec<Effect>) {
        self.enable_healing(effects);
        if self.memory.lineage_state.is_none() {
            self.memory.lineage_state = Some(Box::default());
            self.memory.is_changed = true;
            self.mark_term(effects);
        }
    }

    /// Does it compare lineages? Then earlier versions cannot read its memory.
    #[must_use]
    pub fn compares_lineages(&self) -> bool {
        self.memory.lineage_state.is_some()
    }

    /// The terms of its whole log, also below the floor, as far as they are known.
    #[must_use]
    pub fn lineage(&self) -> Lineage {
        let known = self.known_terms().without_empty_terms();
        known.shortened(self.stable_index)
    }

    /// The same up to the commit index.
    #[must_use]
    pub fn committed_lineage(&self) -> Lineage {
        let known = self.known_terms().without_empty_terms();
        known.up_to(self.commit_index).shortened(self.stable_index)
    }

    /// What it gave up by itself since an operator last acknowledged that.
    #[must_use]
    pub fn possible_losses(&self) -> PossibleLosses {
        let state = self.memory.lineage_state.as_ref();
        state.map(|it| it.losses).unwrap_or_default()
    }

    /// The state of the others is about to replace that of the machine, which stopped at `index`.
    pub fn note_state_replaced(&mut self, index: Index, effects: &mut Vec<Effect>) {
        self.update_losses(effects, |losses| losses.state_replaced = Some(index));
    }

    /// The disk has gone back in time, and the replica goes on: entries after its last may have been answered.
    pub fn note_tail_lost(&mut self, effects: &mut Vec<Effect>) {
        let from = self.log.last_index().next();
        self.update_losses(effects, |losses| losses.tail_deleted = Some(from));
    }

    /// An operator knows of the possible losses.
    pub fn acknowledge_losses(&mut self, effects: &mut Vec<Effect>) {
        self.update_losses(effects, |losses| *losses = PossibleLosses::default());
    }

    /// A message about lineages arrived. Like `step`, it never panics, whatever the input is.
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
                let index = self.lineage().contradiction(committed);
                if let Some(index) = index.filter(|_| self.configuration().is_voter(from)) {
                    self.split(from, Position { term, index }, effects);
                }
            }
            LineageBody::Request | LineageBody::Committed(_) => {}
            LineageBody::Leader(lineage) => {
                self.learn_term(term, effects);
                if term == self.hard_state.term && self.follow(from, effects) {
                    self.compare_with_leader(from, lineage, effects);
                }
            }
            LineageBody::Started(at_start) => self.on_started(from, *at_start, effects),
        }
        self.finish_input(effects);
    }

    /// May the state of the leader of this term replace what is here?
    #[must_use]
    pub fn may_install_state(&self) -> bool {
        self.memory.lineage_state.as_ref().is_none_or(|state| {
            let waits = state.conflict.is_some() && self.awaits_voters();
            state.compared_term == self.hard_state.term && !waits
        })
    }

    /// A leader draws the mark of its term, and tells all members.
    pub(crate) fn mark_term(&mut self, effects: &mut Vec<Effect>) {
        let (term, is_leader) = (self.hard_state.term, self.is_leader());
        let Some(state) = self.memory.lineage_state.as_mut().filter(|_| is_leader) else {
            return;
        };
        // From a copy, so that the timeouts of a seed stay what they are.
        let [a, b, c, d, ..] = self.random.clone().next_number().to_le_bytes();
        state
            .past_terms
            .mark(term, u32::from_le_bytes([a, b, c, d]));
        self.write_memory(effects);
        let members: Vec<ReplicaNumber> = self.progress().map(|it| it.number).collect();
        for member in members {
            self.send_own_lineage(member, effects);
        }
    }

    /// A leader sends its lineage.
    pub(crate) fn send_own_lineage(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        if self.is_leader() && self.compares_lineages() {
            self.send_lineage(to, LineageBody::Leader(self.lineage()), effects);
        }
    }

    /// A follower asks for the lineage of its leader, unless it has compared it.
    pub(crate) fn ask_for_lineage(&self, leader: ReplicaNumber, effects: &mut Vec<Effect>) {
        let state = self.memory.lineage_state.as_ref();
        if state.is_some_and(|it| it.compared_term != self.hard_state.term) {
            self.send_lineage(leader, LineageBody::Request, effects);
        }
    }

    /// Tells a member that could not be asked before an election what the disk had at the start.
    pub(crate) fn send_start_position(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let Some(recall) = self.memory.recall.as_ref().filter(|it| it.is_startup_check) else {
            return;
        };
        let has_taken_part =
            self.standing() == Standing::Intact && self.hard_state.term > recall.term;
        if self.compares_lineages() && has_taken_part && !recall.contacted.contains(&to) {
            let (term, index) = (recall.term, recall.last);
            self.send_lineage(to, LineageBody::Started(Position { term, index }), effects);
        }
    }

    /// The leader wants the entries from `from` on deleted, which are not known to be committed. Returns whether they
    /// go now.
    pub(crate) fn try_approve_truncation(
        &mut self,
        from: Index,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if !self.compares_lineages() {
            return true;
        }
        if self.stand_aside_in_doubt(from, effects) || self.awaits_voters() {
            return false;
        }
        self.note_deletion(from);
        true
    }

    /// A state is about to replace the whole log.
    pub(crate) fn prepare_replacement(&mut self) {
        self.keep_terms_up_to(self.commit_index);
        let Some(state) = &mut self.memory.lineage_state else {
            return;
        };
        // The leader's next lineage has the terms between here and the state.
        state.compared_term = Term::ZERO;
        if let Some(from) = state.conflict {
            self.note_deletion(from);
        }
    }

    /// The log is about to forget the terms of these committed entries.
    pub(crate) fn keep_terms_up_to(&mut self, index: Index) {
        if index > self.log.floor().index && self.compares_lineages() {
            let past = self.known_terms().up_to(index).shortened(self.stable_index);
            self.lineage_state_mut().past_terms = past;
        }
    }

    /// What is to be written down with the memory.
    pub(crate) fn lineage_to_remember(&self) -> Option<(Lineage, PossibleLosses)> {
        let losses = self.memory.lineage_state.as_ref()?.losses;
        let committed = self.known_terms().up_to(self.commit_index);
        Some((committed.shortened(self.stable_index), losses))
    }

    fn compare_with_leader(
        &mut self,
        leader: ReplicaNumber,
        lineage: &Lineage,
        effects: &mut Vec<Effect>,
    ) {
        let (term, committed) = (self.hard_state.term, self.committed_lineage());
        if let Some(index) = committed.contradiction(lineage) {
            self.split(leader, Position { term, index }, effects);
            return self.send_lineage(leader, LineageBody::Committed(committed), effects);
        }
        let (floor, stable) = (self.log.floor().index, self.stable_index);
        let last = self.log.last_index();
        let conflict = self.lineage().contradiction(lineage).map(|it| it.min(last));
        let state = self.lineage_state_mut();
        (state.compared_term, state.conflict) = (term, conflict);
        let mut past = state.past_terms.clone();
        past.merge(&lineage.clone().up_to(floor));
        let past = past.shortened(stable);
        if past != state.past_terms {
            state.past_terms = past;
            // The mark of a term before its entries.
            self.write_memory(effects);
        }
        if let Some(from) = conflict {
            self.stand_aside_in_doubt(from, effects);
        }
    }

    /// The process of a member was restarted: all that is remembered of it now is from before.
    pub(crate) fn note_promises_before_restart(&mut self, member: ReplicaNumber) {
        let promises = self.memory.of(member);
        let members = &self.configurations;
        if let Some(state) = &mut self.memory.lineage_state {
            let is_member = |it| members.iter().any(|(_, all)| all.is_member(it));
            state
                .promises_before_restart
                .retain(|(it, _)| *it != member && is_member(*it));
            state.promises_before_restart.push((member, promises));
        }
    }

    /// A member says what its disk had at its start. What it has said since may have arrived first, and proves nothing.
    fn on_started(&mut self, member: ReplicaNumber, at_start: Position, effects: &mut Vec<Effect>) {
        let now = self.promises_of(member);
        let earlier = self
            .lineage_state_mut()
            .promises_before_restart
            .iter()
            .find(|(it, _)| *it == member);
        let promises = earlier.map_or(now, |(_, promises)| *promises);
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
            self.stand_aside_in_doubt(from, effects);
        }
    }

    /// Stands aside if the entries from `from` on may be committed with the help of a member that forgot them. Returns
    /// whether it does.
    fn stand_aside_in_doubt(&mut self, from: Index, effects: &mut Vec<Effect>) -> bool {
        let doubt = self
            .lineage_state_mut()
            .forgetful_member
            .filter(|(_, last)| from <= last.index);
        if let Some((member, last)) = doubt {
            self.split_to_keep_tail(member, last, effects);
        }
        doubt.is_some()
    }

    /// May a voter that has not answered yet prove that entries here are more than an uncommitted tail?
    fn awaits_voters(&self) -> bool {
        let wait_ticks = VOTERS_WAIT_ELECTIONS * self.options.election_ticks_max.number();
        self.age_ticks < wait_ticks && !self.has_heard_all_voters()
    }

    fn note_deletion(&mut self, from: Index) {
        let term = self.hard_state.term;
        let state = self.lineage_state_mut();
        (state.last_deletion, state.conflict) = (Some((term, from)), None);
    }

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
            self.write_memory(effects);
        }
    }

    /// All terms and marks that are known, without a limit.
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
