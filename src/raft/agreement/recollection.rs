//! Detects that a replica's disk was rolled back, using what the other members remember about the replica.
//!
//! A replica can lose *promises*: its term, its vote, or entries that it acknowledged. For example, an older copy of
//! its disk is restored, or the end of its log is missing after a crash. The replica cannot notice that by itself, and
//! its vote could elect a leader that lacks committed entries. So each replica keeps a durable record of the other
//! members' promises, called its *memory*. A `Recollection` message tells a member what the sender's memory says about
//! it.
//!
//! A member has provably lost promises in each of these cases (the names are fields of `MemberPromises`):
//!
//! * `committed`: It acknowledged a committed entry, and its log has no entry with that index and term.
//! * `matched`: It acknowledged an entry in its current term, and its log ends before that entry.
//! * `highest_term`: It was seen in a term that is higher than its current term.
//!
//! A shorter log alone is no proof, because the leader of a later term may have truncated it. A granted pre-vote is no
//! promise, because it is not written to disk.
//!
//! **Remembering.** A leader tracks its followers' acknowledgements in [`Progress`]. It copies them into its memory
//! when it steps down, when a follower reconnects or restarts, and when it saves the memory. The leader also tells the
//! followers how much of the log its own disk has.
//!
//! A changed memory is saved together with the commit index, normally at most once every `memory_write_ticks`. The
//! periodic save is triggered by a *round* (a heartbeat, or an append that replaces one). An idle group that has
//! stopped its heartbeats therefore writes nothing.
//!
//! **Asking.** After startup, a replica asks the other members what they remember about it. This query is the *recall*.
//! A restored disk may have an outdated configuration or none, so the replica also asks any leader that its
//! configuration does not name.
//!
//! For the first election timeout after startup, the replica does not vote. This period is the *silent start*, which a
//! sole voter skips. The replica also withholds its acknowledgements until the recall is complete, but at most for the
//! first half of the silent start. While it withholds them, the responses to the recall describe only its promises from
//! before the restart, and are compared with the state that it found on disk. Later responses are compared with its
//! current state.
//!
//! **Reminding.** A virtual machine can be reverted to a snapshot that includes its RAM. The replica then does not
//! restart, and makes no recall. It does lose its connections, however. Each new connection therefore begins with both
//! sides sending a `Recollection` unasked.
//!
//! A replica that receives proof of a loss becomes *fenced*: it counts towards no quorum until a leader readmits it
//! (see `fence`). A replica in good standing is *intact*.
//!
//! These checks are disabled until `enable_rollback_checks` declares that all members understand their messages. The
//! silent start applies even before that.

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
    /// Records that this process created the replica. The replica then acknowledges entries without waiting for the
    /// responses to its recall, because the other members normally remember nothing about a new replica. The recall
    /// still runs: the replica may only seem new because an older copy of the disk was restored.
    pub fn note_created(&mut self) {
        self.memory.is_newly_created = true;
    }

    /// Enables the detection of disk rollbacks, and asks the other members what they remember about this replica. Call
    /// this once all members understand the messages involved. Further calls have no effect. A replica that restarts
    /// with a saved memory has the detection enabled already.
    pub fn enable_rollback_checks(&mut self, effects: &mut Vec<Effect>) {
        if self.memory.detects_rollbacks {
            return;
        }
        self.memory.detects_rollbacks = true;
        self.begin_recall();
        if self.memory.is_newly_created
            && let Some(recall) = &mut self.memory.recall
        {
            recall.is_startup_check = false;
        }
        self.send_recalls(effects);
        self.finish_input(effects);
    }

    /// Sends the messages that `member` may have missed while it was disconnected. A leader sends the list of its log's
    /// terms (see `lineage`). A replica repeats its recall request if `member` has not responded to it.
    pub fn resend_after_connect(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        if !self.await_reminder_of(member) {
            self.send_own_lineage(member, effects);
        }
        let recall = self.memory.recall.as_ref();
        if recall.is_some_and(|recall| !recall.responders.contains(&member)) {
            self.send_recall(member, effects);
            self.finish_input(effects);
        }
    }

    /// Extends the silent start (the period after startup in which this replica does not vote) to at least one minimum
    /// election timeout from now. Does nothing if the period is over. Likewise extends the time for which a sole voter
    /// listens.
    ///
    /// Call this repeatedly until the other replicas on the same disk have contacted their groups. One of those
    /// replicas may still discover that the disk was rolled back.
    pub fn extend_silent_start(&mut self) {
        if self.is_in_silent_start() {
            let until_ticks = self.age_ticks + self.options.election_ticks_min.number();
            self.silent_start_ticks = self.silent_start_ticks.max(until_ticks);
        }
        if self.is_listening() {
            self.listen_left_ticks = Some(self.options.listen_ticks.number());
        }
    }

    /// Handles a new connection to `member`. Either side may have been rolled back without a restart, so a leader
    /// discards the member's match index, and the member must acknowledge its entries again.
    ///
    /// Returns a message with what this replica remembers about the member, or `None` before `enable_rollback_checks`.
    /// The caller must send it before any other message.
    #[must_use]
    pub fn on_new_connection(&mut self, member: ReplicaNumber) -> Option<Message> {
        self.record_promises(member);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.reset_member(member);
            if let Some(progress) = leader.progress_mut(member) {
                progress.awaits_first_response = true;
            }
        }
        self.memory
            .detects_rollbacks
            .then(|| self.recollection_of(member))
    }

    /// Starts a recall, and notes the current term and last index for comparison with the responses. The requests are
    /// sent separately.
    pub(crate) fn begin_recall(&mut self) {
        self.memory.recall = Some(Box::new(RecallState {
            is_startup_check: !self.is_sole_voter(),
            term: self.hard_state.term,
            last: self.log.last_index(),
            responders: Vec::new(),
            contacted: self.leader().into_iter().collect(),
            sent_at_ticks: self.age_ticks,
        }));
        self.try_finish_recall();
    }

    /// Sends a recall request to `leader`, unless `members_to_ask` already includes it. Called when this replica starts
    /// to follow `leader`.
    ///
    /// If the disk was restored from a copy, the leader may have joined the group after that copy was made. It may be
    /// the only member that knows of the lost promises.
    pub(crate) fn ask_unknown_leader(&mut self, leader: ReplicaNumber, effects: &mut Vec<Effect>) {
        if !self.memory.detects_rollbacks || self.members_to_ask().any(|it| it == leader) {
            return;
        }
        if self.memory.recall.is_none() {
            self.begin_recall();
            // This recall did not begin at startup, so its responses are compared with the current state.
            if let Some(recall) = &mut self.memory.recall {
                recall.is_startup_check = false;
            }
        }
        if self.recall_pending_members().contains(&leader) {
            self.send_recall(leader, effects);
        }
    }

    /// Returns whether this replica has finished asking the other members what they remember about it. Also returns
    /// `true` if it has not had to ask. The recall of a fenced or split replica stays open, even if all members have
    /// responded.
    #[must_use]
    pub fn is_recall_complete(&self) -> bool {
        self.memory.recall.is_none()
    }

    /// Returns whether this replica must not send promises yet, because it has just started and a member may still
    /// prove that it has forgotten earlier promises.
    pub(crate) fn withholds_promises(&self) -> bool {
        let recall = self.memory.recall.as_ref();
        recall.is_some_and(|recall| recall.is_startup_check)
            && self.hard_state.standing == Standing::Intact
            && self.is_in_silent_start()
            && self.age_ticks < self.silent_start_ticks / 2
    }

    /// Repeats the unanswered recall requests if the retry interval has passed. Called after each message that `step`
    /// handles during a recall.
    pub(crate) fn retry_recall(&mut self, effects: &mut Vec<Effect>) {
        // The recall may be complete without another response, if the last pending replica was removed or has stopped
        // leading.
        self.try_finish_recall();
        let is_urgent = self.is_in_silent_start() || self.hard_state.standing == Standing::Fenced;
        let interval_ticks = match is_urgent {
            true => self.options.heartbeat_ticks.number(),
            false => self.options.election_ticks_max.number(),
        };
        let recall = self.memory.recall.as_ref();
        if recall.is_some_and(|recall| self.age_ticks - recall.sent_at_ticks >= interval_ticks) {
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
        self.send_startup_position(member, effects);
        let term = self.hard_state.term;
        self.send(member, Message::Recall(Recall { term }), effects);
    }

    /// Returns the other members of the configuration, except passive ones (non-voters that the group never waits for).
    fn members_to_ask(&self) -> impl Iterator<Item = ReplicaNumber> {
        let members = self.configuration().members().map(|member| member.number);
        members.filter(|it| *it != self.number && !self.configuration().is_passive(*it))
    }

    /// Returns the replicas that have not responded to the recall yet, among `members_to_ask` and the leader.
    fn recall_pending_members(&self) -> Vec<ReplicaNumber> {
        let Some(recall) = &self.memory.recall else {
            return Vec::new();
        };
        let mut pending: Vec<ReplicaNumber> = self.members_to_ask().collect();
        let leader = self.leader();
        pending.extend(leader.filter(|it| *it != self.number && !pending.contains(it)));
        pending.retain(|it| !recall.responders.contains(it));
        pending
    }

    /// Returns whether every other voter has responded to the recall, and has thereby reported its term. The voters of
    /// earlier configurations count too, if a truncation could bring those back. Returns `true` if no recall is in
    /// progress.
    pub(crate) fn has_heard_all_voters(&self) -> bool {
        let Some(recall) = &self.memory.recall else {
            return true;
        };
        let configurations = self.configurations.iter().map(|(_, it)| it);
        let mut voters = configurations.flat_map(|it| it.voters.iter().chain(&it.outgoing_voters));
        voters.all(|voter| voter.number == self.number || recall.responders.contains(&voter.number))
    }

    /// Ends the recall if this replica is intact and no response is pending. A fenced replica keeps the recall open,
    /// because it may need to ask members that it does not know of yet. A replica without a configuration keeps it open
    /// until a first response has arrived.
    pub(crate) fn try_finish_recall(&mut self) {
        let Some(recall) = &self.memory.recall else {
            return;
        };
        let knows_no_member =
            recall.responders.is_empty() && self.configuration().voters.is_empty();
        if self.hard_state.standing == Standing::Intact
            && !knows_no_member
            && self.recall_pending_members().is_empty()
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

    /// Handles a member's report of what it remembers about this replica, which either answers a recall or is an
    /// unasked reminder. The replica becomes fenced if the report proves a loss.
    pub(crate) fn on_recollection(
        &mut self,
        from: ReplicaNumber,
        it: Recollection,
        effects: &mut Vec<Effect>,
    ) {
        let promises = it.promises;
        let is_reminder = self.memory.detects_rollbacks && promises.highest_term > Term::ZERO;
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

    /// Returns whether `promises`, which another member remembers about this replica, prove that this replica has
    /// forgotten something. The file header lists the rules.
    fn has_forgotten(&self, promises: &MemberPromises) -> bool {
        let (term, last) = match &self.memory.recall {
            Some(recall) if self.withholds_promises() => (recall.term, recall.last),
            Some(_) | None => (self.hard_state.term, self.log.last_index()),
        };
        let MemberPromises {
            committed,
            matched,
            highest_term,
        } = *promises;
        let log_contains = |it: Position| match it.index <= self.log.floor().index {
            true => self.matches_compacted_entry(it),
            false => it.index <= last && self.log.term_at(it.index) == Some(it.term),
        };
        // Special case: this process led a term, and the member remembers a commit in that term beyond the local commit
        // index. Only this process can have announced that commit, so it must have been rolled back. The log check
        // below could miss this, because the process may since have appended another entry with the same index and
        // term.
        let has_lost_commit = self.memory.own_term_start.is_some_and(|it| {
            [highest_term, committed.term] == [it.term; 2] && committed.index > self.commit_index
        });
        has_lost_commit
            || !log_contains(committed)
            || highest_term > term
            || (matched.term == term && matched.index > last)
    }

    /// Returns whether `entry` matches the local log at an index that was compacted away. The entry is assumed to match
    /// unless the memory has a different term for that index.
    pub(crate) fn matches_compacted_entry(&self, entry: Position) -> bool {
        let known = self.memory.past_term_at(entry.index);
        known.is_none_or(|term| term == entry.term)
    }

    /// Returns the promises to report to `member` in a `Recollection` message.
    fn promises_to_report(&self, member: ReplicaNumber) -> MemberPromises {
        if self.was_removed(member) {
            // A removed member that missed its removal could form a quorum with others that missed it too. To prevent
            // that, claim that it acknowledged the latest committed entry. It then fences itself if it lacks that
            // entry.
            return MemberPromises {
                committed: self.committed_and_durable(),
                ..MemberPromises::default()
            };
        }
        self.promises_of(member)
    }

    /// Returns all known promises of `member`: those in the memory, merged with those made to this leader in the
    /// current term.
    pub(crate) fn promises_of(&self, member: ReplicaNumber) -> MemberPromises {
        let known = self.memory.promises_of_member(member);
        self.promises_in_term(member)
            .map_or(known, |promised| known.merge(promised))
    }

    /// Returns whether `replica` was removed from the group. A replica that is yet to be added is not mistaken for a
    /// removed one, because its number is greater than all numbers used so far.
    pub(crate) fn was_removed(&self, replica: ReplicaNumber) -> bool {
        let configs = || self.configurations.iter().map(|(_, it)| it);
        configs().all(|it| !it.is_member(replica))
            && configs().any(|it| it.greatest_number() >= replica)
    }

    /// Returns what `member` has promised to this leader in the current term. Returns `None` if this replica is not the
    /// leader, or if the member has confirmed nothing. Also returns `None` for a passive non-voter, because no quorum
    /// depends on it.
    fn promises_in_term(&self, member: ReplicaNumber) -> Option<MemberPromises> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        let progress = leader.progress(member).filter(|it| !it.is_passive)?;
        let (matched, term) = (progress.match_index(), self.hard_state.term);
        if matched == Index::ZERO && progress.echoed_round() == Round(0) {
            return None;
        }
        let committed = self.log.position_at(matched.min(self.commit_index));
        Some(MemberPromises {
            committed: committed.unwrap_or_default(),
            matched: Position {
                term,
                index: matched,
            },
            highest_term: term,
        })
    }

    /// Copies the promises of `member` from the leader's `Progress` into the memory, so that they survive when the
    /// `Progress` is reset or dropped.
    pub(crate) fn record_promises(&mut self, member: ReplicaNumber) {
        if self.memory.detects_rollbacks
            && let Some(promised) = self.promises_in_term(member)
        {
            self.memory.add(member, promised);
        }
    }

    /// Copies the promises of all members from the leader's `Progress` into the memory.
    pub(crate) fn record_all_promises(&mut self) {
        if !self.memory.detects_rollbacks || !self.is_leader() {
            return;
        }
        let members: Vec<_> = self.configuration().members().collect();
        for member in members {
            self.record_promises(member.number);
        }
    }

    /// Replaces the remembered promises of `member` with those of the current term. Called when a fenced member is
    /// intact again, because the promises that it forgot must not fence it a second time.
    pub(crate) fn forget_earlier_promises(&mut self, member: ReplicaNumber) {
        let promised = self.promises_in_term(member);
        self.memory.replace(member, promised.unwrap_or_default());
    }

    /// Lets the next round save the memory and the commit index, if they have changed, without waiting for
    /// `memory_write_ticks`. Call this after committing an entry whose commit must not be forgotten in a restart.
    pub fn save_memory_soon(&mut self) {
        self.memory.since_write_ticks = u32::MAX;
    }

    /// Reports that the last `Effect::SaveMemory` could not be carried out, for example for lack of disk space. The
    /// replica emits the effect again later.
    pub fn on_memory_save_failed(&mut self) {
        self.memory.is_changed = true;
    }

    /// Saves the memory if it has changed and `memory_write_ticks` have passed since the last periodic save. After
    /// saving, a leader also calls `broadcast_leader_progress`.
    pub(crate) fn save_memory_if_due(&mut self, effects: &mut Vec<Effect>) {
        let is_due = self.memory.since_write_ticks >= self.options.memory_write_ticks.number();
        if !self.memory.detects_rollbacks || !is_due || !self.has_unsaved_memory() {
            return;
        }
        self.memory.since_write_ticks = 0;
        self.save_memory(effects);
        self.broadcast_leader_progress(effects);
    }

    /// Emits `Effect::SaveMemory` with the current memory, whether or not a save is due.
    pub(crate) fn save_memory(&mut self, effects: &mut Vec<Effect>) {
        self.record_all_promises();
        let (committed, lineage) = (self.committed_and_durable(), self.lineage_to_save());
        let Self {
            memory,
            configurations,
            number: own,
            ..
        } = self;
        let is_member =
            |member| member != *own && configurations.iter().any(|(_, it)| it.is_member(member));
        let memory = memory
            .take_for_saving(committed, lineage, is_member)
            .encode();
        effects.push(Effect::SaveMemory { memory });
    }

    /// Returns whether this replica knows of promises or commits that it has not saved yet.
    pub(crate) fn has_unsaved_memory(&self) -> bool {
        let has_new_promises = |member: ReplicaNumber| {
            let known = self.memory.promises_of_member(member);
            self.promises_in_term(member)
                .is_some_and(|promised| known.merge(promised) != known)
        };
        self.memory.detects_rollbacks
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

    /// Sends the leader's last committed and durable entry to the other members. A leader sends no acknowledgements, so
    /// the members would otherwise have nothing to remember about its log.
    ///
    /// If the checks in `lineage` are enabled, members that have not responded to the recall are skipped. Their
    /// responses must describe only promises from before this replica's restart. They get the message once they
    /// respond.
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

    /// Remembers the term and the committed entry that the leader `from` reports, as promises of that leader.
    pub(crate) fn on_leader_progress(&mut self, from: ReplicaNumber, progress: LeaderProgress) {
        if self.memory.detects_rollbacks {
            let reported = MemberPromises {
                committed: progress.committed,
                highest_term: progress.term,
                ..MemberPromises::default()
            };
            self.memory.add(from, reported);
        }
    }
}

#[cfg(test)]
#[path = "recollection_tests.rs"]
mod tests;
