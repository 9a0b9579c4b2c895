//! What happens to a replica that forgot what it had promised, and to a group whose majority did.
//!
//! ```text
//!                proof                               Readmission, and all voters told their terms
//!     Whole ──────────────> Fenced ─────────────────────────────────────────────────────────────> Whole
//!       └── a leader wants to delete a committed entry ──> Split     an operator decides
//! ```
//!
//! **Fenced.** The standing is part of the hard state, so it is durable before any further answer leaves. A fenced
//! replica learns terms and stores entries. Its answers only tell the leader what to send next: they count for no vote,
//! commit, read, quorum of a leader or stable index. It does not campaign and serves no reads.
//!
//! It may have voted for anybody in any term up to the greatest that a voter knows, and these candidates made that term
//! durable before they asked. So it first hears the terms of *all* other voters. Otherwise, it could acknowledge an
//! entry to an old leader although its forgotten vote has elected the next one:
//!
//! ```text
//!   r votes for a in term 9, forgets it, and follows b, who leads in term 8
//!   b commits an entry with r's acknowledgement              a leads with r's vote, and does not have it
//! ```
//!
//! It is whole again when it holds the log up to an index that the leader names. That leader was elected without it.
//! Everything up to the index, and an entry of the leader's term, is on the disks of a quorum without fenced members.
//! They remember what they promised, so nothing is missing that was committed with the help of the forgotten promises.
//!
//! A leader that was elected with the vote of a fenced replica stands for election again, in a new term.
//!
//! **Split.** If a leader's log contradicts an entry that is committed here, a majority forgot before anybody noticed.
//! Clients were told that both entries are done. Neither side may delete its own, so both stop and name the other.
//! `lineage` has more ways to find that out. A split replica stores and deletes nothing.

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::message::{Contradiction, Message, Readmission};
use crate::interface::recollection::MemberPromises;
use crate::replica::Replica;
use crate::state::memory::Evidence;
use crate::state::quorum;
use crate::state::role::RoleState;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// May others count on this replica?
    #[must_use]
    pub fn standing(&self) -> Standing {
        self.hard_state.standing
    }

    /// Who proved that this replica forgot something, or contradicts it; and the entry that is missing or another one
    /// here. `None` if it is whole, or if nobody has said so since its start.
    #[must_use]
    pub fn evidence(&self) -> Option<Evidence> {
        let evidence = self.memory.evidence.as_deref().copied();
        evidence.filter(|_| self.standing() != Standing::Intact)
    }

    /// The host found that the committed entries here are of two histories.
    pub fn on_mixed_histories(&mut self, effects: &mut Vec<Effect>) {
        if self.memory.healing_enabled && self.standing() != Standing::Split {
            self.memory.evidence = None;
            self.lose_standing(Standing::Split, effects);
            self.finish_input(effects);
        }
    }

    /// Another replica on the same disk has forgotten something, so this one may have, too. Returns `false` if it
    /// keeps its standing, because the other voters are no quorum and could never readmit it.
    pub fn on_disk_rollback(&mut self, effects: &mut Vec<Effect>) -> bool {
        let is_other = |number: ReplicaNumber| u64::from(number != self.number);
        let can_return =
            self.memory.healing_enabled && quorum::reached(self.configuration(), is_other) > 0;
        if can_return && self.standing() == Standing::Intact {
            self.lose_standing(Standing::Fenced, effects);
            self.drop_own_tail(effects);
            self.finish_input(effects);
        }
        self.standing() != Standing::Intact
    }

    /// Has a member proven that this replica lost promises? One that was removed from its group has lost none.
    pub fn has_lost_promises(&self) -> bool {
        let evidence = self
            .evidence()
            .filter(|_| self.standing() == Standing::Fenced);
        evidence.is_some_and(|it| it.promises.answered > Term::ZERO)
    }

    /// Must the log stay as it is? Until the members compare lineages, a split replica needs the entries of a leader to
    /// find out that they contradict its own.
    pub(crate) fn is_set_aside(&self) -> bool {
        self.hard_state.standing == Standing::Split && self.compares_lineages()
    }

    pub(crate) fn is_intact(&self) -> bool {
        if mutant::is(Mutant::FencedVotes) {
            return true;
        }
        self.hard_state.standing == Standing::Intact
    }

    /// There is proof that this replica forgot something. Its promises count no more, and those on their way do not
    /// leave.
    pub(crate) fn become_fenced(&mut self, evidence: Evidence, effects: &mut Vec<Effect>) {
        if mutant::is(Mutant::ProofIgnored) {
            return;
        }
        let before = self.memory.evidence.as_deref().copied();
        let newest = before.map_or(Index::ZERO, |it| it.promises.committed.index);
        if before.is_none() || evidence.promises.committed.index > newest {
            self.memory.evidence = Some(Box::new(evidence));
        }
        if self.hard_state.standing == Standing::Intact {
            self.lose_standing(Standing::Fenced, effects);
        }
        self.drop_own_tail(effects);
    }

    /// A leader that went back in time may have appended other entries under the indexes and the term of forgotten
    /// ones. No later leader could tell them apart.
    fn drop_own_tail(&mut self, effects: &mut Vec<Effect>) {
        if self.standing() == Standing::Fenced
            && !self.is_leader()
            && !mutant::is(Mutant::OwnTailKept)
            && let Some(start) = self.memory.own_term_start.take()
            && let from = start.index.max(self.commit_index.next())
            && from <= self.log.last_index()
        {
            self.truncate(from, effects);
        }
    }

    fn lose_standing(&mut self, standing: Standing, effects: &mut Vec<Effect>) {
        assert!(
            standing != Standing::Intact,
            "a replica that promises again lost nothing"
        );
        self.hard_state.standing = standing;
        self.memory.stored_standing = None;
        self.held.clear();
        if self.memory.recall.is_none() {
            self.begin_recall();
        }
        self.become_follower(self.hard_state.term, effects);
        effects.push(Effect::StandingChanged { standing });
    }

    /// A member says with an answer whether it counts. Returns whether this replica still leads.
    pub(crate) fn update_member_standing(
        &mut self,
        from: ReplicaNumber,
        fenced: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let RoleState::Leader(leader) = &mut self.role else {
            return false;
        };
        let elected_by_it = leader.elected_by.contains(&from);
        let Some(progress) = leader.progress_mut(from) else {
            return true;
        };
        if progress.is_fenced() == fenced {
            return true;
        }
        progress.set_fenced(fenced);
        if !fenced {
            self.forget_earlier_promises(from);
        } else if elected_by_it {
            self.campaign_again(effects);
        }
        self.is_leader()
    }

    /// Tells a fenced member that it holds enough of the log to count again.
    pub(crate) fn offer_readmission(&mut self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let safe = self.readmission_index();
        let term = self.hard_state.term;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress_mut(to) else {
            return;
        };
        let Some(index) = progress.readmission().or(safe) else {
            return;
        };
        progress.set_readmission(index);
        let holds_all = progress.match_index() >= index;
        let holds_all = holds_all || mutant::is(Mutant::WholeTooEarly);
        if holds_all {
            let readmission = Readmission { term, index };
            self.send(to, Message::Readmission(readmission), effects);
        }
    }

    /// The commit index, if a quorum has everything up to it, and an entry of this term, without any fenced member.
    fn readmission_index(&self) -> Option<Index> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        let own = self.durability.durable_index();
        let counted = |number: ReplicaNumber| match leader.progress(number) {
            Some(progress) => progress.counted_index().number(),
            None if number == self.number => own.number(),
            None => 0,
        };
        let reached = Index::new(quorum::reached(self.configuration(), counted));
        (reached >= self.commit_index && self.has_committed_in_term()).then_some(self.commit_index)
    }

    /// The leader says from where on this replica may promise again.
    pub(crate) fn on_readmission(
        &mut self,
        from: ReplicaNumber,
        it: Readmission,
        effects: &mut Vec<Effect>,
    ) {
        let follows = it.term == self.hard_state.term && self.leader() == Some(from);
        let holds_all = self.proven().min(self.durability.durable_index()) >= it.index;
        let holds_all = holds_all || mutant::is(Mutant::WholeTooEarly);
        let is_ready = follows && holds_all && self.has_heard_all_voters();
        if self.hard_state.standing != Standing::Fenced || !is_ready {
            return;
        }
        self.hard_state.standing = Standing::Intact;
        // It may have voted in this term before it forgot. The leader has the term anyway.
        self.hard_state.voted_for.get_or_insert(from);
        self.memory.evidence = None;
        // What the disk had at the start is no measure any more.
        if let Some(recall) = &mut self.memory.recall {
            recall.is_startup_check = false;
        }
        self.try_finish_recall();
        let standing = Standing::Intact;
        effects.push(Effect::StandingChanged { standing });
    }

    /// An append of the leader would replace the committed entry at `index`.
    pub(crate) fn report_contradiction(
        &mut self,
        from: ReplicaNumber,
        index: Index,
        effects: &mut Vec<Effect>,
    ) {
        assert!(
            index <= self.commit_index,
            "{index} is not committed, only {}",
            self.commit_index
        );
        let committed = self.log.position_at(index).unwrap_or(self.log.floor());
        self.split(from, committed, effects);
        let term = self.hard_state.term;
        let contradiction = Contradiction { term, committed };
        self.send(from, Message::Contradiction(contradiction), effects);
    }

    /// A follower keeps a committed entry where this leader has another one.
    pub(crate) fn on_contradiction(
        &mut self,
        from: ReplicaNumber,
        it: Contradiction,
        effects: &mut Vec<Effect>,
    ) {
        let own = self.log.position_at(it.committed.index);
        let differs = own.is_some_and(|own| own != it.committed);
        let is_current = it.term == self.hard_state.term && self.is_leader();
        if is_current
            && differs
            && self.memory.healing_enabled
            && self.configuration().is_voter(from)
        {
            self.split(from, it.committed, effects);
        }
    }

    pub(crate) fn split(
        &mut self,
        with: ReplicaNumber,
        committed: Position,
        effects: &mut Vec<Effect>,
    ) {
        let promises = MemberPromises {
            committed,
            ..MemberPromises::default()
        };
        self.become_split(with, promises, effects);
    }

    /// The entries up to `last` may be committed with a promise that `member` forgot, and the leader lacks them.
    pub(crate) fn split_to_keep_tail(
        &mut self,
        member: ReplicaNumber,
        last: Position,
        effects: &mut Vec<Effect>,
    ) {
        let promises = MemberPromises {
            matched: last,
            ..MemberPromises::default()
        };
        self.become_split(member, promises, effects);
    }

    fn become_split(
        &mut self,
        by: ReplicaNumber,
        promises: MemberPromises,
        effects: &mut Vec<Effect>,
    ) {
        let evidence = Evidence { by, promises };
        self.memory.evidence = Some(Box::new(evidence));
        if self.hard_state.standing != Standing::Split {
            self.lose_standing(Standing::Split, effects);
        }
    }
}

#[cfg(test)]
#[path = "fence_tests.rs"]
mod tests;
