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
//!   `remember_ticks`, with a heartbeat, what changed is written down, together with the commit index. Groups at rest
//!   have no heartbeats, so they write nothing.
//! * **Asking.** After its start, a replica asks all members what they remember. It holds its acknowledgements back
//!   until all have answered, or half of the silent start is over. A leader that needs them can wait for that long.
//!   Until then, the answers can only be about earlier lives, so they are compared with the disk as it was found. Later
//!   answers are compared with the present state. Votes wait for the whole silent start anyway.
//! * **Reminding.** A virtual machine that goes back to a snapshot with its memory has no start, and asks nobody. But
//!   it loses its connections, so each connection begins with what its members remember of each other.
//!
//! Nothing of this happens before the host says that all members know these messages (`begin_healing`). What follows
//! from a proof is in `fence`.

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::message::{Message, Recall, Recollection, Round, Share};
use crate::interface::recollection::Remembered;
use crate::replica::Replica;
use crate::state::memory::{Asked, Evidence};
use crate::state::role::RoleState;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// This process created the replica. It promises at once: others know its number already only if an older copy of
    /// the disk was put back.
    pub fn note_birth(&mut self) {
        self.memory.is_newborn = true;
    }

    /// All members know how to tell what they remember: they do from now on. A second call changes nothing.
    pub fn begin_healing(&mut self, effects: &mut Vec<Effect>) {
        if self.memory.heals {
            return;
        }
        self.memory.heals = true;
        self.begin_asking();
        if self.memory.is_newborn
            && let Some(asked) = &mut self.memory.asked
        {
            asked.is_first = false;
        }
        self.ask_unheard(effects);
        self.settle(effects);
    }

    /// There is a new connection to a member, so it can be asked, and told the lineage of a leader.
    pub fn on_connected(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send_own_lineage(member, effects);
        let asked = self.memory.asked.as_ref();
        if asked.is_some_and(|asked| !asked.heard.contains(&member)) {
            self.ask(member, effects);
            self.settle(effects);
        }
    }

    /// Others on the same disk have not asked yet, and may learn that it is older: the silent start lasts for another
    /// election timeout.
    pub fn stay_silent(&mut self) {
        if self.is_silent() {
            let until_ticks = self.age_ticks + self.options.election_ticks_min.number();
            self.silence_ticks = self.silence_ticks.max(until_ticks);
        }
    }

    /// There is a new connection to a member. Either side may have gone back in time without a restart, so the member
    /// must prove again what it has. Returns a reminder, which must leave before any other message.
    #[must_use]
    pub fn on_new_connection(&mut self, member: ReplicaNumber) -> Option<Message> {
        self.keep_in_mind(member);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.forget(member);
            if let Some(progress) = leader.progress_mut(member) {
                progress.is_unheard = true;
            }
        }
        self.memory.heals.then(|| self.recollection_of(member))
    }

    /// Begins to ask all members what they remember of this replica.
    pub(crate) fn begin_asking(&mut self) {
        self.memory.asked = Some(Box::new(Asked {
            is_first: !self.is_alone(),
            term: self.hard_state.term,
            last: self.log.last_index(),
            heard: Vec::new(),
            met: self.leader().into_iter().collect(),
            asked_ticks: self.age_ticks,
        }));
        self.end_asking();
    }

    /// Did all members say what they remember of this replica?
    #[must_use]
    pub fn has_asked_all(&self) -> bool {
        self.memory.asked.is_none()
    }

    /// Must promises wait, because somebody may still know that this replica forgot earlier ones?
    pub(crate) fn holds_back(&self) -> bool {
        let asked = self.memory.asked.as_ref();
        asked.is_some_and(|asked| asked.is_first)
            && self.hard_state.standing == Standing::Whole
            && self.is_silent()
            && self.age_ticks < self.silence_ticks / 2
    }

    /// A message came: a good moment to repeat questions that were not answered.
    pub(crate) fn ask_again(&mut self, effects: &mut Vec<Effect>) {
        let is_urgent = self.is_silent() || self.hard_state.standing == Standing::Fenced;
        let pause_ticks = match is_urgent {
            true => self.options.heartbeat_ticks.number(),
            false => self.options.election_ticks_max.number(),
        };
        let asked = self.memory.asked.as_ref();
        if asked.is_some_and(|asked| self.age_ticks - asked.asked_ticks >= pause_ticks) {
            self.ask_unheard(effects);
        }
    }

    fn ask_unheard(&mut self, effects: &mut Vec<Effect>) {
        for member in self.unheard() {
            self.ask(member, effects);
        }
        if let Some(asked) = &mut self.memory.asked {
            asked.asked_ticks = self.age_ticks;
        }
    }

    fn ask(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send_start(member, effects);
        let term = self.hard_state.term;
        self.send(member, Message::Recall(Recall { term }), effects);
    }

    /// The other members that did not say yet what they remember. Nobody waits for a passive one.
    fn unheard(&self) -> Vec<ReplicaNumber> {
        let Some(asked) = &self.memory.asked else {
            return Vec::new();
        };
        let others = self.configuration().members().map(|member| member.number);
        others
            .filter(|it| *it != self.number && !asked.heard.contains(it))
            .filter(|it| !self.configuration().is_passive(*it))
            .collect()
    }

    /// Did every other voter, of each configuration that may be in force, say its term since this replica started?
    pub(crate) fn has_heard_all_voters(&self) -> bool {
        let Some(asked) = &self.memory.asked else {
            return true;
        };
        let configurations = self.configurations.iter().map(|(_, it)| it);
        let mut voters = configurations.flat_map(|it| it.voters.iter().chain(&it.outgoing_voters));
        voters.all(|voter| voter.number == self.number || asked.heard.contains(&voter.number))
    }

    /// Nothing is left to ask when all have answered. A fenced replica may need to ask members that it does not know
    /// yet.
    pub(crate) fn end_asking(&mut self) {
        if self.hard_state.standing == Standing::Whole && self.unheard().is_empty() {
            self.memory.asked = None;
        }
    }

    pub(crate) fn on_recall(&mut self, from: ReplicaNumber, effects: &mut Vec<Effect>) {
        self.send(from, self.recollection_of(from), effects);
    }

    fn recollection_of(&self, member: ReplicaNumber) -> Message {
        Message::Recollection(Recollection {
            term: self.hard_state.term,
            remembered: self.remembered_of(member),
        })
    }

    pub(crate) fn on_recollection(
        &mut self,
        from: ReplicaNumber,
        it: Recollection,
        effects: &mut Vec<Effect>,
    ) {
        let remembered = it.remembered;
        let is_reminder = self.memory.heals && remembered.answered > Term::ZERO;
        if (is_reminder || self.memory.asked.is_some()) && self.has_forgotten(&remembered) {
            self.become_fenced(
                Evidence {
                    by: from,
                    remembered,
                },
                effects,
            );
        }
        let Some(asked) = &mut self.memory.asked else {
            return;
        };
        let is_first_answer = !asked.heard.contains(&from);
        if is_first_answer {
            asked.heard.push(from);
        }
        self.learn_term(it.term, effects);
        self.end_asking();
        if is_first_answer && self.is_leader() && self.compares_lineages() {
            self.share_with(from, effects);
        }
    }

    /// Is this proof? See the header of this file.
    fn has_forgotten(&self, remembered: &Remembered) -> bool {
        let (term, last) = match &self.memory.asked {
            Some(asked) if self.holds_back() => (asked.term, asked.last),
            Some(_) | None => (self.hard_state.term, self.log.last_index()),
        };
        let Remembered {
            committed,
            matched,
            answered,
        } = *remembered;
        let holds = |it: Position| match it.index <= self.log.floor().index {
            true => self.was_released(it),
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
    pub(crate) fn was_released(&self, entry: Position) -> bool {
        let known = self.memory.past_term_at(entry.index);
        known.is_none_or(|term| term == entry.term)
    }

    /// What a member is told that asks what is remembered of it.
    fn remembered_of(&self, member: ReplicaNumber) -> Remembered {
        if self.has_left(member) {
            // Otherwise it could form a quorum with others that do not know either that it has left.
            return Remembered {
                committed: self.committed_and_durable(),
                ..Remembered::default()
            };
        }
        self.promises_of(member)
    }

    /// What is known now of the promises of a member.
    pub(crate) fn promises_of(&self, member: ReplicaNumber) -> Remembered {
        let known = self.memory.of(member);
        self.promised_here(member)
            .map_or(known, |promised| known.and(promised))
    }

    /// Was this replica removed? New ones have greater numbers than all before them.
    fn has_left(&self, replica: ReplicaNumber) -> bool {
        let all = || self.configurations.iter().map(|(_, it)| it);
        all().all(|it| !it.is_member(replica)) && all().any(|it| it.greatest() >= replica)
    }

    /// What a member promised to this leader in its term. Nothing depends on what a passive one says.
    fn promised_here(&self, member: ReplicaNumber) -> Option<Remembered> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        let progress = leader.progress(member).filter(|it| !it.is_passive)?;
        let (matched, term) = (progress.match_index(), self.hard_state.term);
        if matched == Index::ZERO && progress.confirmed() == Round(0) {
            return None;
        }
        let committed = self.log.position_at(matched.min(self.commit_index));
        Some(Remembered {
            committed: committed.unwrap_or_default(),
            matched: Position {
                term,
                index: matched,
            },
            answered: term,
        })
    }

    /// What a leader knows of a member's promises is about to be dropped.
    pub(crate) fn keep_in_mind(&mut self, member: ReplicaNumber) {
        if self.memory.heals
            && let Some(promised) = self.promised_here(member)
        {
            self.memory.add(member, promised);
        }
    }

    /// The same, of all members.
    pub(crate) fn keep_all_in_mind(&mut self) {
        if !self.memory.heals || !self.is_leader() {
            return;
        }
        let members: Vec<_> = self.configuration().members().collect();
        for member in members {
            self.keep_in_mind(member.number);
        }
    }

    /// A member is whole again: what it promised before it forgot that is over.
    pub(crate) fn forget_earlier_promises(&mut self, member: ReplicaNumber) {
        let promised = self.promised_here(member);
        self.memory.replace(member, promised.unwrap_or_default());
    }

    /// What was committed just now is needed after a start: it is written down in the next round.
    pub fn remember_soon(&mut self) {
        self.memory.ticks = u32::MAX;
    }

    /// The host had no room for the last memory. It is written again.
    pub fn on_memory_dropped(&mut self) {
        self.memory.is_changed = true;
    }

    /// Writes down what changed, if the last time is long enough ago. Called in every round.
    pub(crate) fn remember(&mut self, effects: &mut Vec<Effect>) {
        let is_due = self.memory.ticks >= self.options.remember_ticks.number();
        if !self.memory.heals || !is_due || !self.has_to_remember() {
            return;
        }
        self.memory.ticks = 0;
        self.write_memory(effects);
        self.share(effects);
    }

    /// Writes down all that is remembered, now.
    pub(crate) fn write_memory(&mut self, effects: &mut Vec<Effect>) {
        self.keep_all_in_mind();
        let (committed, lineage) = (self.committed_and_durable(), self.lineage_to_remember());
        let Self {
            memory,
            configurations,
            number: own,
            ..
        } = self;
        let is_member =
            |member| member != *own && configurations.iter().any(|(_, it)| it.is_member(member));
        let memory = memory.take(committed, lineage, is_member).encode();
        effects.push(Effect::SaveMemory { memory });
    }

    /// Does this replica know more than it wrote down?
    pub(crate) fn has_to_remember(&self) -> bool {
        let is_news = |member: ReplicaNumber| {
            let known = self.memory.of(member);
            self.promised_here(member)
                .is_some_and(|promised| known.and(promised) != known)
        };
        self.memory.heals
            && (self.memory.is_stale(self.committed_and_durable())
                || self.is_leader() && self.configuration().members().any(|it| is_news(it.number)))
    }

    fn committed_and_durable(&self) -> Position {
        let index = self.commit_index.min(self.durability.durable_index());
        self.log.position_at(index).unwrap_or(self.log.floor())
    }

    /// Nobody acknowledges anything to itself, so a leader tells the others what its own disk has. A member that has
    /// not said yet what it remembers is told when it has: until then, all that it remembers is of earlier lives.
    fn share(&mut self, effects: &mut Vec<Effect>) {
        let waiting = match self.compares_lineages() {
            true => self.unheard(),
            false => Vec::new(),
        };
        let others: Vec<_> = self.progress().map(|member| member.number).collect();
        for member in others.into_iter().filter(|it| !waiting.contains(it)) {
            self.share_with(member, effects);
        }
    }

    fn share_with(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        let share = Share {
            term: self.hard_state.term,
            committed: self.committed_and_durable(),
        };
        self.memory.meet(member);
        self.send(member, Message::Share(share), effects);
    }

    pub(crate) fn on_share(&mut self, from: ReplicaNumber, share: Share) {
        if self.memory.heals {
            let seen = Remembered {
                committed: share.committed,
                answered: share.term,
                ..Remembered::default()
            };
            self.memory.add(from, seen);
        }
    }
}

#[cfg(test)]
#[path = "recollection_tests.rs"]
mod tests;
