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
use crate::interface::lineage::{Lineage, LineageMessage, LineageSays};
use crate::interface::recollection::PossibleLosses;
use crate::replica::Replica;
use crate::state::memory::Ancestry;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// How long after its start a replica waits for all voters before it deletes entries, in longest election timeouts. A
/// host that runs connects within that time.
const VOTERS_WAIT_ELECTIONS: u32 = 2;

impl Replica {
    /// All members know how to compare lineages: they do from now on. A second call changes nothing.
    pub fn begin_comparing(&mut self, effects: &mut Vec<Effect>) {
        self.begin_healing(effects);
        if self.memory.ancestry.is_none() {
            self.memory.ancestry = Some(Box::default());
            self.memory.is_changed = true;
            self.mark_term(effects);
        }
    }

    /// Does it compare lineages? Then earlier versions cannot read its memory.
    #[must_use]
    pub fn compares_lineages(&self) -> bool {
        self.memory.ancestry.is_some()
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
        let ancestry = self.memory.ancestry.as_ref();
        ancestry.map(|it| it.losses).unwrap_or_default()
    }

    /// The state of the others is about to replace that of the machine, which stopped at `index`.
    pub fn note_state_replaced(&mut self, index: Index, effects: &mut Vec<Effect>) {
        self.change_losses(effects, |losses| losses.state_replaced = Some(index));
    }

    /// The disk has gone back in time, and the replica goes on: entries after its last may have been answered.
    pub fn note_tail_lost(&mut self, effects: &mut Vec<Effect>) {
        let from = self.log.last_index().next();
        self.change_losses(effects, |losses| losses.tail_deleted = Some(from));
    }

    /// An operator knows of the possible losses.
    pub fn acknowledge_losses(&mut self, effects: &mut Vec<Effect>) {
        self.change_losses(effects, |losses| *losses = PossibleLosses::default());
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
        self.begin_comparing(effects);
        let term = message.term;
        let is_for_leader = self.is_leader() && term == self.hard_state.term;
        match &message.says {
            LineageSays::Ask if is_for_leader => self.send_own_lineage(from, effects),
            LineageSays::Committed(committed) if is_for_leader => {
                let index = self.lineage().contradiction(committed);
                if let Some(index) = index.filter(|_| self.configuration().is_voter(from)) {
                    self.split(from, Position { term, index }, effects);
                }
            }
            LineageSays::Ask | LineageSays::Committed(_) => {}
            LineageSays::Leader(lineage) => {
                self.learn_term(term, effects);
                if term == self.hard_state.term && self.follow(from, effects) {
                    self.compare_with_leader(from, lineage, effects);
                }
            }
            LineageSays::Started(found) => self.on_started(from, *found, effects),
        }
        self.settle(effects);
    }

    /// May the state of the leader of this term replace what is here?
    #[must_use]
    pub fn may_take_state(&self) -> bool {
        self.memory.ancestry.as_ref().is_none_or(|ancestry| {
            let waits = ancestry.conflict.is_some() && self.awaits_voters();
            ancestry.compared == self.hard_state.term && !waits
        })
    }

    /// A leader draws the mark of its term, and tells all members.
    pub(crate) fn mark_term(&mut self, effects: &mut Vec<Effect>) {
        let (term, is_leader) = (self.hard_state.term, self.is_leader());
        let Some(ancestry) = self.memory.ancestry.as_mut().filter(|_| is_leader) else {
            return;
        };
        // From a copy, so that the timeouts of a seed stay what they are.
        let [a, b, c, d, ..] = self.random.clone().next_number().to_le_bytes();
        ancestry.past.mark(term, u32::from_le_bytes([a, b, c, d]));
        self.write_memory(effects);
        let members: Vec<ReplicaNumber> = self.progress().map(|it| it.number).collect();
        for member in members {
            self.send_own_lineage(member, effects);
        }
    }

    /// A leader sends its lineage.
    pub(crate) fn send_own_lineage(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        if self.is_leader() && self.compares_lineages() {
            self.send_lineage(to, LineageSays::Leader(self.lineage()), effects);
        }
    }

    /// A follower asks for the lineage of its leader, unless it has compared it.
    pub(crate) fn ask_for_lineage(&self, leader: ReplicaNumber, effects: &mut Vec<Effect>) {
        let ancestry = self.memory.ancestry.as_ref();
        if ancestry.is_some_and(|it| it.compared != self.hard_state.term) {
            self.send_lineage(leader, LineageSays::Ask, effects);
        }
    }

    /// Tells a member that could not be asked before an election what the disk had at the start.
    pub(crate) fn send_start(&self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let Some(asked) = self.memory.asked.as_ref().filter(|it| it.is_first) else {
            return;
        };
        let has_taken_part =
            self.standing() == Standing::Whole && self.hard_state.term > asked.term;
        if self.compares_lineages() && has_taken_part && !asked.met.contains(&to) {
            let (term, index) = (asked.term, asked.last);
            self.send_lineage(to, LineageSays::Started(Position { term, index }), effects);
        }
    }

    /// The leader wants the entries from `from` on deleted, which are not known to be committed. Returns whether they
    /// go now.
    pub(crate) fn agree_to_delete(&mut self, from: Index, effects: &mut Vec<Effect>) -> bool {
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
        let Some(ancestry) = &mut self.memory.ancestry else {
            return;
        };
        // The leader's next lineage has the terms between here and the state.
        ancestry.compared = Term::ZERO;
        if let Some(from) = ancestry.conflict {
            self.note_deletion(from);
        }
    }

    /// The log is about to forget the terms of these committed entries.
    pub(crate) fn keep_terms_up_to(&mut self, index: Index) {
        if index > self.log.floor().index && self.compares_lineages() {
            let past = self.known_terms().up_to(index).shortened(self.stable_index);
            self.ancestry().past = past;
        }
    }

    /// What is to be written down with the memory.
    pub(crate) fn lineage_to_remember(&self) -> Option<(Lineage, PossibleLosses)> {
        let losses = self.memory.ancestry.as_ref()?.losses;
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
            return self.send_lineage(leader, LineageSays::Committed(committed), effects);
        }
        let (floor, stable) = (self.log.floor().index, self.stable_index);
        let last = self.log.last_index();
        let conflict = self.lineage().contradiction(lineage).map(|it| it.min(last));
        let ancestry = self.ancestry();
        (ancestry.compared, ancestry.conflict) = (term, conflict);
        let mut past = ancestry.past.clone();
        past.learn(&lineage.clone().up_to(floor));
        let past = past.shortened(stable);
        if past != ancestry.past {
            ancestry.past = past;
            // The mark of a term before its entries.
            self.write_memory(effects);
        }
        if let Some(from) = conflict {
            self.stand_aside_in_doubt(from, effects);
        }
    }

    /// The process of a member was restarted: all that is remembered of it now is from before.
    pub(crate) fn note_earlier_lives(&mut self, member: ReplicaNumber) {
        let remembered = self.memory.of(member);
        let members = &self.configurations;
        if let Some(ancestry) = &mut self.memory.ancestry {
            let is_member = |it| members.iter().any(|(_, all)| all.is_member(it));
            ancestry
                .earlier_lives
                .retain(|(it, _)| *it != member && is_member(*it));
            ancestry.earlier_lives.push((member, remembered));
        }
    }

    /// A member says what its disk had at its start. What it has said since may have arrived first, and proves nothing.
    fn on_started(&mut self, member: ReplicaNumber, found: Position, effects: &mut Vec<Effect>) {
        let now = self.promises_of(member);
        let earlier = self
            .ancestry()
            .earlier_lives
            .iter()
            .find(|(it, _)| *it == member);
        let remembered = earlier.map_or(now, |(_, remembered)| *remembered);
        if remembered.committed.index <= found.index && remembered.matched <= found {
            return;
        }
        let (last, term) = (self.log.last_position(), self.hard_state.term);
        let ancestry = self.ancestry();
        ancestry.doubt = Some((member, last));
        let conflict = ancestry.conflict.filter(|_| ancestry.compared == term);
        let deleted = ancestry.deleted.take_if(|(term, _)| *term > found.term);
        if let Some((_, from)) = deleted {
            self.change_losses(effects, |losses| losses.tail_deleted = Some(from));
        }
        if let Some(from) = conflict {
            self.stand_aside_in_doubt(from, effects);
        }
    }

    /// Stands aside if the entries from `from` on may be committed with the help of a member that forgot them. Returns
    /// whether it does.
    fn stand_aside_in_doubt(&mut self, from: Index, effects: &mut Vec<Effect>) -> bool {
        let doubt = self.ancestry().doubt.filter(|(_, last)| from <= last.index);
        if let Some((member, last)) = doubt {
            self.keep_tail(member, last, effects);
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
        let ancestry = self.ancestry();
        (ancestry.deleted, ancestry.conflict) = (Some((term, from)), None);
    }

    fn change_losses(
        &mut self,
        effects: &mut Vec<Effect>,
        change: impl FnOnce(&mut PossibleLosses),
    ) {
        let before = self.possible_losses();
        if let Some(ancestry) = &mut self.memory.ancestry {
            change(&mut ancestry.losses);
        }
        if self.possible_losses() != before {
            self.write_memory(effects);
        }
    }

    /// All terms and marks that are known, without a limit.
    fn known_terms(&self) -> Lineage {
        let ancestry = self.memory.ancestry.as_ref();
        let mut known = ancestry.map(|it| it.past.clone()).unwrap_or_default();
        self.log.add_terms(&mut known);
        known
    }

    fn ancestry(&mut self) -> &mut Ancestry {
        let ancestry = self.memory.ancestry.as_mut();
        ancestry.expect("only a replica that compares lineages comes here")
    }

    fn send_lineage(&self, to: ReplicaNumber, says: LineageSays, effects: &mut Vec<Effect>) {
        let term = self.hard_state.term;
        let message = LineageMessage { term, says };
        effects.push(Effect::SendLineage { to, message });
    }
}
