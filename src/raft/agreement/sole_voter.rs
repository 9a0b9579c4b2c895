//! Keeps an old copy of a sole voter's disk from serving stale data, and from stopping its group.
//!
//! A replica whose disk was rolled back normally finds that out by asking the other members (see `recollection`). But
//! the copy may date from when the replica was its group's only voter. It then has nobody to ask, and needs nobody's
//! vote, although the group may have gained voters since. Only those voters can make contact.
//!
//! **Listening.** After a restart, a sole voter therefore *listens* for `Options::listen_ticks` before it campaigns.
//! The period starts again whenever it hears from a leader. It ends early when the replica learns of other voters.
//!
//! **If nobody made contact in time,** the copy leads alone and commits entries that its group does not have. When it
//! meets the group later, it becomes split (see `fence`), and keeps these entries for an operator. A divergence usually
//! splits the leader too, because it may mean that a majority has lost entries. Here it does not mean that: a replica
//! that knows no other voter can have diverged all by itself. So the replica does not report the divergence, and the
//! group continues.

use crate::interface::effects::Effect;
use crate::interface::entry::Position;
use crate::interface::recollection::MemberPromises;
use crate::replica::Replica;
use crate::state::memory::Evidence;
use crate::state::progress::ReplicationMode;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::{ReplicaNumber, Term};

impl Replica {
    /// Starts the listening period if this replica needs no other member's vote. Call this for a replica that was read
    /// from disk, before its first input. A new replica need not listen.
    pub fn listen_before_leading(&mut self) {
        if self.configuration().is_only_voter(self.number) {
            self.listen_left_ticks = Some(self.options.listen_ticks.number());
        }
    }

    /// Returns whether this replica is a sole voter that waits for other members to make contact. Its state may be
    /// outdated, so the caller must serve no reads from it.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        self.listen_left_ticks.is_some_and(|left| left > 0) && self.is_intact()
    }

    /// Starts the listening period again, if this replica has been a sole voter since it restarted. Called when it
    /// hears from `leader`, so that it does not campaign while it catches up with that leader.
    pub(crate) fn listen_again(&mut self, leader: ReplicaNumber) {
        if self.listen_left_ticks.is_some() && !self.was_removed(leader) {
            self.listen_left_ticks = Some(self.options.listen_ticks.number());
        }
    }

    /// Returns whether this replica must be the outdated side of a divergence from the log of `leader`. That is so if
    /// it knows no other voter, unless it has itself seen `leader` removed from the group.
    #[must_use]
    pub fn is_outdated_by(&self, leader: ReplicaNumber) -> bool {
        self.knows_no_other_voter() && !self.was_removed(leader)
    }

    /// Handles a message of `rival`, which leads the same term as this leader. Neither can depose the other by its
    /// term, so an outdated sole voter becomes split. The two logs differ from the first entry of this term on.
    #[cold]
    pub(crate) fn on_rival_leader(&mut self, rival: ReplicaNumber, effects: &mut Vec<Effect>) {
        if let RoleState::Leader(leader) = &self.role
            && self.memory.detects_rollbacks
            && self.is_outdated_by(rival)
        {
            let (term, index) = (self.hard_state.term, leader.term_start);
            self.split(rival, Position { term, index }, effects);
        }
    }

    /// Fences a sole voter that is asked for a pre-vote by a replica that it has never added.
    ///
    /// A voter first joins as a learner, and that change cannot be committed without the sole voter. So the sole voter
    /// has forgotten entries. This proof needs no leader, which a group of two voters cannot elect before it.
    pub(crate) fn fence_if_unknown_voter(
        &mut self,
        candidate: ReplicaNumber,
        term: Term,
        effects: &mut Vec<Effect>,
    ) {
        // A forced recovery also makes a sole voter, which need not know the replicas that were given up. Their
        // messages are kept away from it once the recovery is complete, in groups that compare lineages.
        let is_proof = self.compares_lineages()
            && !self.is_taking_over()
            && self.knows_no_other_voter()
            && candidate > self.configuration().greatest_number();
        if is_proof {
            let promises = MemberPromises {
                highest_term: term,
                ..MemberPromises::default()
            };
            let by = candidate;
            self.become_fenced(Evidence { by, promises }, effects);
        }
    }

    /// Delays the first append to a learner that has just connected, if this replica leads as the sole voter. Returns
    /// whether it is such a leader, which then does not send its lineage unasked either.
    ///
    /// The learner may have become a voter since this replica's disk was copied, and a diverged log would split it. Its
    /// reminder (see `recollection`) is already on its way, and fences this replica first.
    pub(crate) fn await_reminder_of(&mut self, learner: ReplicaNumber) -> bool {
        let must_wait = self.compares_lineages() && self.knows_no_other_voter();
        let window = self.options.window;
        if let RoleState::Leader(leader) = &mut self.role
            && must_wait
            && let Some(progress) = leader.progress_mut(learner)
            && progress.mode() == ReplicationMode::Probe
            && progress.can_send(window)
        {
            // Count a probe as sent. Like a lost probe, it is repeated after the time for a round trip.
            progress.on_sent(progress.next_index().previous(), 0);
        }
        must_wait && self.is_leader()
    }

    /// Returns whether this replica is the only voter of its committed configuration, and of all later ones.
    fn knows_no_other_voter(&self) -> bool {
        let mut configurations = self.configurations.iter();
        configurations.all(|(_, it)| it.is_only_voter(self.number))
    }
}
