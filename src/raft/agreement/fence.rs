//! Excludes a replica that has lost durable state from all quorums, and stops replicas whose logs have diverged.
//!
//! Raft is safe only if each replica remembers its *promises*: its term, its vote, and the entries that it
//! acknowledged. After a disk rollback, a replica may have lost some of them, and could help to elect a leader that
//! lacks committed entries. The module `recollection` detects the loss. This file handles the consequences, by changing
//! the replica's *standing*:
//!
//! ```text
//!   Intact ──> Fenced   the replica has forgotten promises, or may have
//!   Fenced ──> Intact   the leader readmits the replica
//!   any    ──> Split    the replica's log has diverged from another member's; an operator must intervene
//!   any    ──> Intact   an operator forces the group to continue from this replica (see `forced_recovery`)
//! ```
//!
//! **Fenced.** A fenced replica does not campaign and serves no linearizable reads. It still adopts newer terms and
//! stores entries, but its responses only show the leader which entries to send next. They do not count towards an
//! election, a commit, a read or the leader's quorum check. Nor do they advance the stable index (up to which the
//! members have the log on disk). The standing is part of the hard state, so it is durable before the replica sends
//! another response.
//!
//! A fenced replica becomes intact again when two conditions hold:
//!
//! * It has learned the current terms of *all* other voters. A candidate saves its term before it requests votes, so
//!   the highest of these terms is at least the term of any forgotten vote.
//! * It has the log on disk up to an index that the leader chooses. A quorum without fenced members must already have
//!   the log up to that index, including an entry of the leader's term. That part of the log therefore contains every
//!   entry that was committed with the help of a forgotten promise. The module `two_voters` handles groups that have no
//!   such quorum.
//!
//! The first condition prevents this case: replica R forgets that it voted for A in term 9, and follows B, the old
//! leader of term 8. B commits an entry with R's acknowledgement. Meanwhile A leads with R's vote, and lacks that
//! entry.
//!
//! The leader that readmits a replica must not have been elected with that replica's vote. If a leader learns that a
//! member who voted for it is fenced, it steps down and campaigns again in a new term.
//!
//! **Split.** If a leader's log contradicts an entry that this replica has committed, the logs diverged before the
//! rollback was detected. Clients may have seen both entries succeed, so neither side may delete its entry. This
//! replica becomes split. If it is a voter, the leader becomes split too. Each records which member it disagrees with
//! (see `evidence`). The module `sole_voter` describes an exception, in which the leader continues.
//!
//! The module `lineage` detects more cases of divergence, by comparing the terms of the two logs. Once that comparison
//! is enabled, a split replica ignores appends.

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
    /// Returns whether this replica is intact, fenced (it may have forgotten votes or entries) or split (its log has
    /// diverged from that of another member). Only an intact replica counts towards a quorum.
    #[must_use]
    pub fn standing(&self) -> Standing {
        self.hard_state.standing
    }

    /// Returns why this replica is fenced or split: the member that revealed the problem, and the entry that is missing
    /// or different in the local log. If an operator excluded this replica in favor of another member (`stand_aside`),
    /// the evidence names that member and no entry.
    ///
    /// Returns `None` if the replica is intact, or has no such evidence. Evidence is not kept across a restart, and
    /// `on_disk_rollback` and `on_diverged_commits` supply none.
    #[must_use]
    pub fn evidence(&self) -> Option<Evidence> {
        let evidence = self.memory.evidence.as_deref().copied();
        evidence.filter(|_| self.standing() != Standing::Intact)
    }

    /// Marks this replica as split. Call this if its committed entries differ from the group's log, or are a mix of two
    /// diverged logs. Does nothing before `enable_rollback_checks`.
    pub fn on_diverged_commits(&mut self, effects: &mut Vec<Effect>) {
        if self.memory.detects_rollbacks && self.standing() != Standing::Split {
            self.memory.evidence = None;
            self.lose_standing(Standing::Split, effects);
            self.finish_input(effects);
        }
    }

    /// Fences this replica because its disk was rolled back. Another replica on the same disk has forgotten promises,
    /// so this replica may have forgotten some too.
    ///
    /// Returns `false` if the replica stays intact, which happens in two cases:
    /// * `enable_rollback_checks` has not been called.
    /// * The other voters could never readmit this replica: they are no quorum, and it is not one of just two voters.
    pub fn on_disk_rollback(&mut self, effects: &mut Vec<Effect>) -> bool {
        let configuration = self.configuration();
        let mut voters = configuration.voters.iter();
        let is_readmittable = self.memory.detects_rollbacks
            && (quorum::is_quorum(configuration, |number| number != self.number)
                || voters.any(|it| self.is_only_other_voter(it.number)));
        if is_readmittable && self.standing() == Standing::Intact {
            self.lose_standing(Standing::Fenced, effects);
            self.truncate_own_entries(effects);
            self.finish_input(effects);
        }
        self.standing() != Standing::Intact
    }

    /// Returns whether this replica is fenced because a member proved that it has lost a term, a vote or an
    /// acknowledged entry. Returns `false` if it is fenced for another reason, such as its removal from the group, or
    /// if it has received no proof since it started.
    pub fn has_lost_promises(&self) -> bool {
        let evidence = self
            .evidence()
            .filter(|_| self.standing() == Standing::Fenced);
        evidence.is_some_and(|it| it.promises.highest_term > Term::ZERO)
    }

    /// Returns whether this replica is split and must ignore appends. Returns `false` until the checks in `lineage` are
    /// enabled, because appends are until then the only way to detect a contradiction.
    pub(crate) fn ignores_appends(&self) -> bool {
        self.hard_state.standing == Standing::Split && self.compares_lineages()
    }

    pub(crate) fn is_intact(&self) -> bool {
        if mutant::is(Mutant::FencedVotes) {
            return true;
        }
        self.hard_state.standing == Standing::Intact
    }

    /// Handles proof that this replica has forgotten promises. An intact replica becomes fenced, and drops the messages
    /// that still wait for a disk write. Of several proofs, the one with the highest committed index is kept as
    /// evidence.
    pub(crate) fn become_fenced(&mut self, evidence: Evidence, effects: &mut Vec<Effect>) {
        if mutant::is(Mutant::ProofIgnored) {
            return;
        }
        let old_evidence = self.memory.evidence.as_deref().copied();
        let highest_commit = old_evidence.map_or(Index::ZERO, |it| it.promises.committed.index);
        if old_evidence.is_none() || evidence.promises.committed.index > highest_commit {
            self.memory.evidence = Some(Box::new(evidence));
        }
        if self.hard_state.standing == Standing::Intact {
            self.lose_standing(Standing::Fenced, effects);
        }
        self.truncate_own_entries(effects);
    }

    /// Deletes the uncommitted entries that this fenced replica appended in its latest term as leader. Does nothing if
    /// it has restarted or followed another leader since.
    ///
    /// A leader that was rolled back may have appended new entries with the same indexes and term as the entries that
    /// it forgot. The new entries must go, because no later leader could tell the two versions apart.
    fn truncate_own_entries(&mut self, effects: &mut Vec<Effect>) {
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

    /// Changes the standing to fenced or split. The replica becomes a follower, drops the messages that wait for a disk
    /// write, and starts a recall (a query of what the other members remember about it) unless one is in progress.
    fn lose_standing(&mut self, standing: Standing, effects: &mut Vec<Effect>) {
        assert!(
            standing != Standing::Intact,
            "a replica that promises again lost nothing"
        );
        self.hard_state.standing = standing;
        self.memory.standing_to_save = None;
        self.held.clear();
        if self.memory.recall.is_none() {
            self.begin_recall();
        }
        self.become_follower(self.hard_state.term, effects);
        effects.push(Effect::StandingChanged { standing });
    }

    /// Records whether the member `from` is fenced, as stated in its response to this leader. The leader steps down and
    /// campaigns again if a newly fenced member had voted for it. Returns whether this replica is still the leader.
    pub(crate) fn update_member_standing(
        &mut self,
        from: ReplicaNumber,
        fenced: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let RoleState::Leader(leader) = &mut self.role else {
            return false;
        };
        let voted_for_leader = leader.elected_by.contains(&from);
        let Some(progress) = leader.progress_mut(from) else {
            return true;
        };
        if progress.is_fenced() == fenced {
            return true;
        }
        progress.set_fenced(fenced);
        if !fenced {
            self.forget_earlier_promises(from);
            if self.is_only_other_voter(from) {
                // Nothing could be committed without this member, which may have acknowledged everything already.
                self.on_progress(effects);
            }
        } else if voted_for_leader {
            self.campaign_again(effects);
        }
        self.is_leader()
    }

    /// Sends `Readmission` to a fenced member if the member has enough of the log to count towards quorums again. The
    /// required index is chosen once, so that it does not rise as the log grows.
    pub(crate) fn offer_readmission(&mut self, to: ReplicaNumber, effects: &mut Vec<Effect>) {
        let safe_index = self.readmission_index(to);
        let term = self.hard_state.term;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress_mut(to) else {
            return;
        };
        let Some(index) = progress.readmission_index().or(safe_index) else {
            return;
        };
        progress.set_readmission_index(index);
        let has_enough_log = progress.match_index() >= index;
        let has_enough_log = has_enough_log || mutant::is(Mutant::WholeTooEarly);
        if has_enough_log {
            let readmission = Readmission { term, index };
            self.send(to, Message::Readmission(readmission), effects);
        }
    }

    /// Returns the commit index, as the index that the fenced `member` must reach to be readmitted. Returns `None`
    /// unless an entry of this term is committed and a quorum without fenced members has all committed entries.
    ///
    /// A group of two voters has no such quorum. Its leader's own log has all committed entries (see `two_voters`).
    fn readmission_index(&self, member: ReplicaNumber) -> Option<Index> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        if self.is_only_other_voter(member) {
            return Some(self.commit_index.max(leader.term_start));
        }
        let own = self.durability.durable_index();
        let counted_index_of = |number: ReplicaNumber| match leader.progress(number) {
            Some(progress) => progress.counted_index().number(),
            None if number == self.number => own.number(),
            None => 0,
        };
        let quorum_index = Index::new(quorum::reached(self.configuration(), counted_index_of));
        (quorum_index >= self.commit_index && self.has_committed_in_term())
            .then_some(self.commit_index)
    }

    /// Handles the leader's offer of readmission. A fenced replica becomes intact if it has the leader's log on disk up
    /// to the given index, and all other voters have reported their terms.
    pub(crate) fn on_readmission(
        &mut self,
        from: ReplicaNumber,
        it: Readmission,
        effects: &mut Vec<Effect>,
    ) {
        let is_from_leader = it.term == self.hard_state.term && self.leader() == Some(from);
        let has_enough_log = self.proven().min(self.durability.durable_index()) >= it.index;
        let has_enough_log = has_enough_log || mutant::is(Mutant::WholeTooEarly);
        let is_ready = is_from_leader && has_enough_log && self.has_heard_all_voters();
        if self.hard_state.standing != Standing::Fenced || !is_ready {
            return;
        }
        self.hard_state.standing = Standing::Intact;
        // The replica may have forgotten a vote in this term, so it must not grant another. Recording a vote for the
        // leader is harmless, because the leader has already won the term.
        self.hard_state.voted_for.get_or_insert(from);
        self.memory.evidence = None;
        // The other members may remember promises that this replica makes from now on. Compare their reports with the
        // current state, and no longer with the state at startup.
        if let Some(recall) = &mut self.memory.recall {
            recall.is_startup_check = false;
        }
        self.try_finish_recall();
        let standing = Standing::Intact;
        effects.push(Effect::StandingChanged { standing });
    }

    /// Marks this replica as split, and notifies the leader unless this replica is an outdated sole voter. Called when
    /// an append contradicts the committed entry at `index`.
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
        if self.is_outdated_by(from) {
            return;
        }
        let term = self.hard_state.term;
        let contradiction = Contradiction { term, committed };
        self.send(from, Message::Contradiction(contradiction), effects);
    }

    /// Handles a follower's report that it has committed an entry which differs from the leader's entry at that index.
    /// The leader becomes split if its own log confirms the difference and the follower is a voter.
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
            && self.memory.detects_rollbacks
            && self.configuration().is_voter(from)
        {
            self.split(from, it.committed, effects);
        }
    }

    /// Marks this replica as split, because it disagrees with the member `with` about the committed entry at
    /// `committed`. `stand_aside` passes `Position::ZERO`, which names no entry.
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

    /// Marks this replica as split in order to preserve its entries up to `last`. The leader lacks these entries, but
    /// they may have been committed with an acknowledgement that `member` has forgotten.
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

    /// Marks this replica as split. The evidence names the member `by`, and `promises` holds the disputed position.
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
