//! What members remember of each other, and how one whose disk went back in time learns that from them.
//!
//! A replica that lost acknowledged entries, votes or terms (an older copy of its disk, a tail that was not there after
//! a crash) looks whole to itself. With its vote, a leader could win that lacks committed entries. Others know better:
//!
//! ```text
//!   remembered of each member            proof that it forgot, when its disk
//!     last committed entry that it         lacks that entry, by index and term
//!       acknowledged
//!     last entry that it acknowledged      ends before that entry, in that very term: nothing could delete it since
//!       to the leader of a term
//!     greatest term of its promises        knows only earlier terms
//! ```
//!
//! A longer log that somebody saw there earlier is no proof: a later leader may have truncated it. Nor is a granted
//! pre-vote, which leaves no trace on disk.
//!
//! * **Remembering.** What a leader knows of its followers is in its [`Progress`] anyway, and joins this memory when
//!   the leader steps down or a follower connects again. Leaders tell their own share. At most every
//!   `memory_write_ticks`, with a heartbeat, what changed is written down, together with the commit index. Groups at
//!   rest have no heartbeats, so they write nothing.
//! * **Asking.** After its start, a replica asks all members what they remember. It holds its acknowledgements back
//!   until all have answered, or half of the silent start is over. A leader that needs them can wait for that long.
//!   Until then, the answers can only be about earlier lives, so they are compared with the disk as it was found. Later
//!   answers are compared with the present state. Votes wait for the whole silent start anyway.
//! * **Reminding.** A virtual machine that goes back to a snapshot with its memory has no start, and asks nobody. But
//!   it loses its connections, so each connection begins with what its members remember of each other.
//!
//! Nothing of this happens before the host says that all members know these messages (`enable_healing`). What follows
//! from a proof is in `fence`.

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::message::{LeaderProgress, Message, Recall, Recollection, Round};
use crate::interface::recollection::MemberPromises;
use crate::replica::Replica;
use crate::state::memory::{Evidence, RecallState};
use crate::state::role::RoleState;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// This process created the replica. It promises at once: others know its number already only if an older copy of
    /// the disk was put back.
    pub fn note_created(&mut self) {
        self.memory.is_newly_created = true;
    }

    /// All members know how to tell what they remember: they do from now on. A second call changes nothing.
    pub fn enable_healing(&mut self, effects: &mut Vec<Effect>) {
        if self.memory.healing_enabled {
            return;
        }
        self.memory.healing_enabled = true;
        self.begin_recall();
        if self.memory.is_newly_created
            && let Some(recall) = &mut self.memory.recall
        {
            recall.is_startup_check = false;
        }
        self.send_recalls(effects);
        self.finish_input(effects);
    }

    /// There is a new connection to a member, so it can be asked, and told the lineage of a leader.
    pub fn on_connected(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send_own_lineage(member, effects);
        let recall = self.memory.recall.as_ref();
        if recall.is_some_and(|recall| !recall.responders.contains(&member)) {
            self.send_recall(member, effects);
            self.finish_input(effects);
        }
    }

    /// Others on the same disk have not asked yet, and may learn that it is older: the silent start lasts for another
    /// election timeout.
    pub fn extend_silent_start(&mut self) {
        if self.is_in_silent_start() {
            let until_ticks = self.age_ticks + self.options.election_ticks_min.number();
            self.silent_start_ticks = self.silent_start_ticks.max(until_ticks);
        }
    }

    /// There is a new connection to a member. Either side may have gone back in time without a restart, so the member
    /// must prove again what it has. Returns a reminder, which must leave before any other message.
    #[must_use]
    pub fn on_new_connection(&mut self, member: ReplicaNumber) -> Option<Message> {
        self.record_promises(member);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.forget(member);
            if let Some(progress) = leader.progress_mut(member) {
                progress.awaits_first_response = true;
            }
        }
        self.memory
            .healing_enabled
            .then(|| self.recollection_of(member))
    }

    /// Begins to ask all members what they remember of this replica.
    pub(crate) fn begin_recall(&mut self) {
        self.memory.recall = Some(Box::new(RecallState {
            is_startup_check: !self.is_alone(),
            term: self.hard_state.term,
            last: self.log.last_index(),
            responders: Vec::new(),
            contacted: self.leader().into_iter().collect(),
            sent_at_ticks: self.age_ticks,
        }));
        self.try_finish_recall();
    }

    /// Did all members say what they remember of this replica?
    #[must_use]
    pub fn is_recall_complete(&self) -> bool {
        self.memory.recall.is_none()
    }

    /// Must promises wait, because somebody may still know that this replica forgot earlier ones?
    pub(crate) fn withholds_promises(&self) -> bool {
        let recall = self.memory.recall.as_ref();
        recall.is_some_and(|recall| recall.is_startup_check)
            && self.hard_state.standing == Standing::Intact
            && self.is_in_silent_start()
            && self.age_ticks < self.silent_start_ticks / 2
    }

    /// A message came: a good moment to repeat questions that were not answered.
    pub(crate) fn retry_recall(&mut self, effects: &mut Vec<Effect>) {
        let is_urgent = self.is_in_silent_start() || self.hard_state.standing == Standing::Fenced;
        let pause_ticks = match is_urgent {
            true => self.options.heartbeat_ticks.number(),
            false => self.options.election_ticks_max.number(),
        };
        let recall = self.memory.recall.as_ref();
        if recall.is_some_and(|recall| self.age_ticks - recall.sent_at_ticks >= pause_ticks) {
            self.send_recalls(effects);
        }
    }

    fn send_recalls(&mut self, effects: &mut Vec<Effect>) {
        for member in self.recall_pending_members() {
            self.send_recall(member, effects);
        }
        if let Some(recall) = &mut self.memory.recall {
            recall.sent_at_ticks = self.age_ticks;
        }
    }

    fn send_recall(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send_start_position(member, effects);
        let term = self.hard_state.term;
        self.send(member, Message::Recall(Recall { term }), effects);
    }

    /// The other members that did not say yet what they remember. Nobody waits for a passive one.
    fn recall_pending_members(&self) -> Vec<ReplicaNumber> {
        let Some(recall) = &self.memory.recall else {
            return Vec::new();
        };
        let others = self.configuration().members().map(|member| member.number);
        others
            .filter(|it| *it != self.number && !recall.responders.contains(it))
            .filter(|it| !self.configuration().is_passive(*it))
            .collect()
    }

    /// Did every other voter, of each configuration that may be in force, say its term since this replica started?
    pub(crate) fn has_heard_all_voters(&self) -> bool {
        let Some(recall) = &self.memory.recall else {
            return true;
        };
        let configurations = self.configurations.iter().map(|(_, it)| it);
        let mut voters = configurations.flat_map(|it| it.voters.iter().chain(&it.outgoing_voters));
        voters.all(|voter| voter.number == self.number || recall.responders.contains(&voter.number))
    }

    /// Nothing is left to ask when all have answered. A fenced replica may need to ask members that it does not know
    /// yet.
    pub(crate) fn try_finish_recall(&mut self) {
        if self.hard_state.standing == Standing::Intact && self.recall_pending_members().is_empty()
        {
            self.memory.recall = None;
        }
    }

    pub(crate) fn on_recall(&mut self, from: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send(from, self.recollection_of(from), effects);
    }

    fn recollection_of(&self, member: ReplicaNumber) -> Message {
        Message::Recollection(Recollection {
            term: self.hard_state.term,
            promises: self.promises_to_report(member),
        })
    }

    pub(crate) fn on_recollection(
        &mut self,
        from: ReplicaNumber,
        it: Recollection,
        effects: &mut Vec<Effect>,
    ) {
        let promises = it.promises;
        let is_reminder = self.memory.healing_enabled && promises.answered > Term::ZERO;
        if (is_reminder || self.memory.recall.is_some()) && self.has_forgotten(&promises) {
            self.become_fenced(Evidence { by: from, promises }, effects);
        }
        let Some(recall) = &mut self.memory.recall else {
            return;
        };
        let is_first_answer = !recall.responders.contains(&from);
        if is_first_answer {
            recall.responders.push(from);
        }
        self.learn_term(it.term, effects);
        self.try_finish_recall();
        if is_first_answer && self.is_leader() && self.compares_lineages() {
            self.send_leader_progress(from, effects);
        }
    }

    /// Is this proof? See the header of this file.
    fn has_forgotten(&self, promises: &MemberPromises) -> bool {
        let (term, last) = match &self.memory.recall {
            Some(recall) if self.withholds_promises() => (recall.term, recall.last),
            Some(_) | None => (self.hard_state.term, self.log.last_index()),
        };
        let MemberPromises {
            committed,
            matched,
            answered,
        } = *promises;
        let holds = |it: Position| match it.index <= self.log.floor().index {
            true => self.matches_released_entry(it),
            false => it.index <= last && self.log.term_at(it.index) == Some(it.term),
        };
        // Only this process can have told the member of that commit. It may have used the index again since.
        let has_lost_commit = self.memory.own_term_start.is_some_and(|it| {
            [answered, committed.term] == [it.term; 2] && committed.index > self.commit_index
        });
        has_lost_commit
            || !holds(committed)
            || answered > term
            || (matched.term == term && matched.index > last)
    }

    /// Was this the entry at an index that the log has released? Yes, unless another term is known there.
    pub(crate) fn matches_released_entry(&self, entry: Position) -> bool {
        let known = self.memory.past_term_at(entry.index);
        known.is_none_or(|term| term == entry.term)
    }

    /// What a member is told that asks what is remembered of it.
    fn promises_to_report(&self, member: ReplicaNumber) -> MemberPromises {
        if self.was_removed(member) {
            // Otherwise it could form a quorum with others that do not know either that it has left.
            return MemberPromises {
                committed: self.committed_and_durable(),
                ..MemberPromises::default()
            };
        }
        self.promises_of(member)
    }

    /// What is known now of the promises of a member.
    pub(crate) fn promises_of(&self, member: ReplicaNumber) -> MemberPromises {
        let known = self.memory.of(member);
        self.promises_in_term(member)
            .map_or(known, |promised| known.merge(promised))
    }

    /// Was this replica removed? New ones have greater numbers than all before them.
    fn was_removed(&self, replica: ReplicaNumber) -> bool {
        let all = || self.configurations.iter().map(|(_, it)| it);
        all().all(|it| !it.is_member(replica)) && all().any(|it| it.greatest_number() >= replica)
    }

    /// What a member promised to this leader in its term. Nothing depends on what a passive one says.
    fn promises_in_term(&self, member: ReplicaNumber) -> Option<MemberPromises> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        let progress = leader.progress(member).filter(|it| !it.is_passive)?;
        let (matched, term) = (progress.match_index(), self.hard_state.term);
        if matched == Index::ZERO && progress.confirmed() == Round(0) {
            return None;
        }
        let committed = self.log.position_at(matched.min(self.commit_index));
        Some(MemberPromises {
            committed: committed.unwrap_or_default(),
            matched: Position {
                term,
                index: matched,
            },
            answered: term,
        })
    }

    /// What a leader knows of a member's promises is about to be dropped.
    pub(crate) fn record_promises(&mut self, member: ReplicaNumber) {
        if self.memory.healing_enabled
            && let Some(promised) = self.promises_in_term(member)
        {
            self.memory.add(member, promised);
        }
    }

    /// The same, of all members.
    pub(crate) fn record_all_promises(&mut self) {
        if !self.memory.healing_enabled || !self.is_leader() {
            return;
        }
        let members: Vec<_> = self.configuration().members().collect();
        for member in members {
            self.record_promises(member.number);
        }
    }

    /// A member is whole again: what it promised before it forgot that is over.
    pub(crate) fn forget_earlier_promises(&mut self, member: ReplicaNumber) {
        let promised = self.promises_in_term(member);
        self.memory.replace(member, promised.unwrap_or_default());
    }

    /// What was committed just now is needed after a start: it is written down in the next round.
    pub fn write_memory_soon(&mut self) {
        self.memory.since_write_ticks = u32::MAX;
    }

    /// The host had no room for the last memory. It is written again.
    pub fn on_memory_dropped(&mut self) {
        self.memory.is_changed = true;
    }

    /// Writes down what changed, if the last time is long enough ago. Called in every round.
    pub(crate) fn write_memory_if_due(&mut self, effects: &mut Vec<Effect>) {
        let is_due = self.memory.since_write_ticks >= self.options.memory_write_ticks.number();
        if !self.memory.healing_enabled || !is_due || !self.has_unsaved_memory() {
            return;
        }
        self.memory.since_write_ticks = 0;
        self.write_memory(effects);
        self.broadcast_leader_progress(effects);
    }

    /// Writes down all that is remembered, now.
    pub(crate) fn write_memory(&mut self, effects: &mut Vec<Effect>) {
        self.record_all_promises();
        let (committed, lineage) = (self.committed_and_durable(), self.lineage_to_remember());
        let Self {
            memory,
            configurations,
            number: own,
            ..
        } = self;
        let is_member =
            |member| member != *own && configurations.iter().any(|(_, it)| it.is_member(member));
        let memory = memory.take_snapshot(committed, lineage, is_member).encode();
        effects.push(Effect::SaveMemory { memory });
    }

    /// Does this replica know more than it wrote down?
    pub(crate) fn has_unsaved_memory(&self) -> bool {
        let has_new_promises = |member: ReplicaNumber| {
            let known = self.memory.of(member);
            self.promises_in_term(member)
                .is_some_and(|promised| known.merge(promised) != known)
        };
        self.memory.healing_enabled
            && (self.memory.is_stale(self.committed_and_durable())
                || self.is_leader()
                    && self
                        .configuration()
                        .members()
                        .any(|it| has_new_promises(it.number)))
    }

    fn committed_and_durable(&self) -> Position {
        let index = self.commit_index.min(self.durability.durable_index());
        self.log.position_at(index).unwrap_or(self.log.floor())
    }

    /// Nobody acknowledges anything to itself, so a leader tells the others what its own disk has. A member that has
    /// not said yet what it remembers is told when it has: until then, all that it remembers is of earlier lives.
    fn broadcast_leader_progress(&mut self, effects: &mut Vec<Effect>) {
        let waiting = match self.compares_lineages() {
            true => self.recall_pending_members(),
            false => Vec::new(),
        };
        let others: Vec<_> = self.progress().map(|member| member.number).collect();
        for member in others.into_iter().filter(|it| !waiting.contains(it)) {
            self.send_leader_progress(member, effects);
        }
    }

    fn send_leader_progress(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        let progress = LeaderProgress {
            term: self.hard_state.term,
            committed: self.committed_and_durable(),
        };
        self.memory.note_contact(member);
        self.send(member, Message::LeaderProgress(progress), effects);
    }

    pub(crate) fn on_leader_progress(&mut self, from: ReplicaNumber, progress: LeaderProgress) {
        if self.memory.healing_enabled {
            let seen = MemberPromises {
                committed: progress.committed,
                answered: progress.term,
                ..MemberPromises::default()
            };
            self.memory.add(from, seen);
        }
    }
}

#[cfg(test)]
#[path = "recollection_tests.rs"]
mod tests;
