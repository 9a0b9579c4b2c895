//! Replicates the leader's log to the other members, and advances the commit index from their responses.
//!
//! The leader need not wait for its own disk before it sends entries. It also pipelines appends to each member, up to a
//! *window* (a limit on unanswered requests and bytes).
//!
//! ```text
//!   propose ──> log ──> flush: sends appends to each member
//!                │                                  │
//!                └─> on_written: durable locally    └─> AppendResponse: durable on that member
//!                              └────────┬───────────────┘
//!                                       v
//!             a quorum has an entry of this term ──> commit ──> announced in heartbeats and appends
//! ```
//!
//! A *round* is a sequence number that the leader puts in its requests and the members echo, so that the leader knows
//! how recent a response is. A *probe* is a single append that searches for the point where a member's log matches the
//! leader's. A *passive* member is a non-voter that the group never waits for.
//!
//! Commit rules:
//! * An entry of the leader's own term is committed once a quorum has it. Earlier entries are committed together with
//!   it (thesis 3.6.2).
//! * An entry of an earlier term is also committed once all non-passive members have it, because then every future
//!   leader has it too. This rule applies only until the group's first membership change, because afterwards a former
//!   member might still win an election.
//! * The leader's disk counts like that of any other voter. So a quorum of followers can commit an entry before it is
//!   durable on the leader. A leader that is no longer a voter does not count towards the quorum.
//!
//! The second rule helps when the followers have no space for an entry of the new term. Without it, they would never
//! learn which entries are committed and can be compacted.
//!
//! The *stable index* is the index up to which all non-passive members have the log on disk, but at most the commit
//! index. It never decreases, so a member that joins later may lack entries below it.

use crate::interface::effects::Effect;
use crate::interface::entry::{EntryKind, Position};
use crate::interface::message::{
    AppendEntries, AppendOutcome, AppendResponse, HeartbeatResponse, Round,
};
use crate::interface::options::Options;
use crate::replica::{ProposedEntry, Replica};
use crate::state::log::Log;
use crate::state::progress::{Progress, ReplicationMode, ResponseHeader};
use crate::state::quorum;
use crate::state::role::{Leader, RoleState};
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber, Term};

/// The size of the header that precedes the payload of a log record, both on the wire and on disk.
const RECORD_HEADER_BYTES: u32 = 32;

/// The timeout after which an unanswered append is considered lost, in multiples of `Options::round_trip_ticks`. It is
/// checked when the member answers a heartbeat.
const APPEND_TIMEOUT_ROUND_TRIPS: u32 = 2;

impl Replica {
    /// Returns whether `flush` may have anything to send. Calling `flush` when this is false is harmless.
    #[must_use]
    pub fn needs_flush(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let last_index = self.log.last_index();
        let can_send_to = |progress: &Progress| {
            let has_more =
                progress.next_index() <= last_index || progress.mode() == ReplicationMode::Probe;
            has_more && progress.can_send(self.options.window)
        };
        leader.reads.wants_round() || leader.members.iter().any(|(_, member)| can_send_to(member))
    }

    /// Returns whether the caller may postpone `flush` in order to send a larger batch later.
    ///
    /// That is allowed if no read is waiting for heartbeats to be sent, and one of these holds for each member:
    /// * Nothing more may be sent to the member now, for example because its window is full.
    /// * The member has an unanswered append, and some entries that it was sent are not yet durable on the leader.
    ///
    /// The caller needs no timer: a response from the member or the completion of the leader's write ends the wait.
    #[must_use]
    pub fn may_defer_flush(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let durable_index = self.durability.durable_index();
        let may_wait = |member: &Progress| {
            let is_busy = !member.is_idle() && member.next_index() > durable_index.next();
            is_busy || !member.can_send(self.options.window)
        };
        leader.members.iter().all(|(_, member)| may_wait(member)) && !leader.reads.wants_round()
    }

    /// Sends each member as many appends as its window allows.
    pub(crate) fn send_appends(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let append = AppendEntries {
            term: self.hard_state.term,
            previous: Position::ZERO,
            last: Index::ZERO,
            may_shorten: false,
            commit_index: self.commit_index,
            stable_index: self.stable_index,
            round: leader.round,
        };
        for (to, progress) in &mut leader.members {
            while let Some(range) = claim_next_range(&self.log, &self.options, progress) {
                let EntryRange {
                    previous,
                    last,
                    may_shorten,
                } = range;
                assert!(
                    previous.index <= last,
                    "a request for {to} from {previous:?} to {last}"
                );
                assert!(
                    previous.term <= append.term,
                    "{previous:?} is of a term to come"
                );
                let append = AppendEntries {
                    previous,
                    last,
                    may_shorten,
                    ..append
                };
                effects.push(Effect::SendAppend { to: *to, append });
            }
        }
    }

    /// Returns the `Progress` of the member that sent a response, together with the log and the leader's latest round.
    /// Returns `None` if this replica is not the leader, the sender is not a member, or the response is for another
    /// term or for a round that has not started.
    fn responder_progress(
        &mut self,
        from: ReplicaNumber,
        term: Term,
        round: Round,
    ) -> Option<(&mut Progress, &Log, Round)> {
        let RoleState::Leader(leader) = &mut self.role else {
            return None;
        };
        let latest_round = leader.round;
        let is_valid = term == self.hard_state.term && round <= latest_round;
        let progress = leader.progress_mut(from).filter(|_| is_valid)?;
        Some((progress, &self.log, latest_round))
    }

    pub(crate) fn on_append_response(
        &mut self,
        from: ReplicaNumber,
        response: AppendResponse,
        effects: &mut Vec<Effect>,
    ) {
        let AppendResponse {
            term,
            outcome,
            round,
            sticky_ticks,
            is_applying,
            fenced,
        } = response;
        let header = ResponseHeader {
            round,
            sticky_ticks,
            applies: is_applying,
        };
        if self.responder_progress(from, term, round).is_none()
            || !self.update_member_standing(from, fenced, effects)
        {
            return;
        }
        let Some((progress, log, _)) = self.responder_progress(from, term, round) else {
            return;
        };
        match outcome {
            AppendOutcome::Accepted { proven } if proven > log.last_index() => return,
            AppendOutcome::Accepted { proven } => progress.on_accepted(proven),
            AppendOutcome::Refused { previous, hint } => {
                progress.on_refused(previous, possible_match_index(log, hint));
            }
        }
        let (matched, last) = (progress.match_index(), log.last_index());
        assert!(
            matched <= last,
            "{from} has {matched}, and {last} is last here"
        );
        progress.on_response(header);
        self.on_progress(effects);
        self.continue_transfer(from, effects);
        if fenced {
            self.offer_readmission(from, effects);
        }
    }

    pub(crate) fn on_heartbeat_response(
        &mut self,
        from: ReplicaNumber,
        response: HeartbeatResponse,
        effects: &mut Vec<Effect>,
    ) {
        let HeartbeatResponse {
            term,
            round,
            proven,
            sticky_ticks,
            is_applying,
            wants_checkpoint: _,
            fenced,
        } = response;
        let header = ResponseHeader {
            round,
            sticky_ticks,
            applies: is_applying,
        };
        let timeout_ticks = self.options.round_trip_ticks() * APPEND_TIMEOUT_ROUND_TRIPS;
        if fenced {
            self.on_abstention(from, term, effects);
        }
        if self.responder_progress(from, term, round).is_none()
            || !self.update_member_standing(from, fenced, effects)
        {
            return;
        }
        let Some((progress, log, latest_round)) = self.responder_progress(from, term, round) else {
            return;
        };
        if proven > log.last_index() {
            return;
        }
        progress.on_heartbeat_response(proven, timeout_ticks);
        progress.on_response(header);
        let confirmed = progress.echoed_round();
        assert!(
            confirmed <= latest_round,
            "{from} confirmed {confirmed:?}, and {latest_round:?} is the newest"
        );
        self.confirm_reads(effects);
        if fenced {
            self.offer_readmission(from, effects);
        }
    }

    /// Advances the commit index and the stable index, confirms waiting reads, and continues a membership change.
    /// Called on the leader after each valid append response and each durable local write.
    pub(crate) fn on_progress(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        let others = leader
            .members
            .iter()
            .filter(|(_, it)| !it.is_passive)
            .map(|(_, it)| it.counted_index())
            .min();
        let own = self.has_only_voters || self.configuration().is_member(self.number);
        let own = own.then(|| self.durability.durable_index());
        let on_all_members = others.into_iter().chain(own).min().unwrap_or_default();
        if self.commit_index < self.log.last_index() {
            let committed = self.committable_index(leader, on_all_members);
            if committed > self.commit_index {
                self.advance_commit(committed, effects);
            }
        }
        // All members may have an entry before it is committed, but the stable index must not exceed the commit index.
        let stable_index = on_all_members.min(self.commit_index);
        self.stable_index = self.stable_index.max(stable_index);
        let (stable, commit) = (self.stable_index, self.commit_index);
        assert!(
            stable <= commit,
            "{stable} is everywhere, but only {commit} is committed"
        );
        self.confirm_reads(effects);
        self.continue_change(effects);
    }

    /// Returns the highest index that the commit rules in the file header allow the leader to commit, or zero if no
    /// rule applies. `on_all_members` is the index up to which all members except the passive ones have the log.
    fn committable_index(&self, leader: &Leader, on_all_members: Index) -> Index {
        let own = self.durability.durable_index();
        let quorum_index = if self.has_only_voters {
            let others = leader.members.iter().map(|(_, it)| it.counted_index());
            quorum::reached_by_majority(others.chain([own]).map(Index::number))
        } else {
            let match_index_of = |number: ReplicaNumber| match leader.progress(number) {
                Some(progress) => progress.counted_index(),
                None if number == self.number => own,
                None => Index::ZERO,
            };
            quorum::reached(self.configuration(), |it| match_index_of(it).number())
        };
        let (quorum_index, last_index) = (Index::new(quorum_index), self.log.last_index());
        assert!(
            quorum_index <= last_index,
            "a quorum has {quorum_index}, and {last_index} is last"
        );
        let is_own_term = self.log.term_at(quorum_index) == Some(self.hard_state.term);
        let is_own_term = is_own_term || mutant::is(Mutant::OldTermByCounting);
        let has_initial_configuration =
            || matches!(self.configurations.as_slice(), [(Index::ZERO, _)]);
        match is_own_term {
            true => quorum_index,
            false if has_initial_configuration() => on_all_members,
            false => Index::ZERO,
        }
    }

    /// Appends an entry that Raft creates itself (a no-op or a configuration), and emits the effect that stores it.
    pub(crate) fn append_internal(
        &mut self,
        kind: EntryKind,
        payload: Vec<u8>,
        effects: &mut Vec<Effect>,
    ) -> ProposedEntry {
        assert!(
            matches!(kind, EntryKind::NoOp | EntryKind::Configuration),
            "{kind:?} is a host's to propose"
        );
        assert!(
            payload.is_empty() == (kind == EntryKind::NoOp),
            "{kind:?} with {} bytes",
            payload.len()
        );
        let payload_bytes = u32::try_from(payload.len()).expect("a configuration is small");
        let proposed = self.append_as_leader(RECORD_HEADER_BYTES + payload_bytes);
        let ProposedEntry { position, write } = proposed;
        effects.push(Effect::StoreInternal {
            write,
            position,
            kind,
            payload,
        });
        proposed
    }

    /// Returns whether this replica is the leader and has committed the first entry of its term. Only then is its
    /// commit index known to be up to date (thesis 6.4).
    #[must_use]
    pub fn has_committed_in_term(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => self.commit_index >= leader.term_start,
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }
}

/// The range of entries in one append request.
struct EntryRange {
    /// The entry just before the first entry of the request.
    previous: Position,
    last: Index,
    /// Whether the code that sends the request may end it before `last`.
    may_shorten: bool,
}

/// Returns the range of the next append to a member, and records it as in flight. Returns `None` if nothing can be sent
/// now. If the member needs entries that were compacted away, this switches it to waiting for a snapshot.
fn claim_next_range(log: &Log, options: &Options, progress: &mut Progress) -> Option<EntryRange> {
    if !progress.can_send(options.window) {
        return None;
    }
    if mutant::is(Mutant::FloorIgnored) && progress.next_index() <= log.floor().index {
        progress.become_probe(log.floor().index.next());
    }
    let next = progress.next_index();
    let last_index = log.last_index();
    assert!(
        next <= last_index.next(),
        "{next} is sent next, and {last_index} is last"
    );
    let is_probe = progress.mode() == ReplicationMode::Probe;
    if next > last_index && !is_probe {
        return None;
    }
    let Some(previous) = log.position_at(next.previous()) else {
        progress.become_stream(log.floor().index.next());
        return None;
    };
    // A member that has been silent, or has not responded on a new connection yet, gets empty probes. That avoids
    // sending the same entries again and again.
    let is_unresponsive = is_probe
        && (progress.awaits_first_response
            || progress.silent_ticks() >= options.election_ticks_min.number());
    if next > last_index || is_unresponsive {
        progress.on_sent(previous.index, 0);
        return Some(EntryRange {
            previous,
            last: previous.index,
            may_shorten: false,
        });
    }
    let bytes_max = options.append_bytes_max.min(progress.request_bytes_max());
    if let Some((last, bytes)) = log.batch_from(next, bytes_max) {
        progress.on_sent(last, bytes);
        return Some(EntryRange {
            previous,
            last,
            may_shorten: false,
        });
    }
    // The log no longer has the sizes of these older entries in memory, so the leader cannot tell how many fit in a
    // request. Send one request at a time. Its response shows how many entries it carried.
    if !progress.is_idle() {
        return None;
    }
    if !is_probe {
        progress.become_probe(next);
    }
    let may_shorten = bytes_max == options.append_bytes_max;
    let last = if may_shorten { last_index } else { next };
    progress.on_sent(last, 0);
    Some(EntryRange {
        previous,
        last,
        may_shorten,
    })
}

/// Returns the highest index up to which a member's log may match the leader's, given the hint in the member's refusal.
///
/// Two cases involve the *floor*, the last entry that the leader has compacted away:
/// * If the hint is below the floor, the leader cannot check it. The result is the hint's index.
/// * If the member's log conflicts with the floor entry, the result is below the floor, and the member needs a
///   snapshot.
fn possible_match_index(log: &Log, hint: Position) -> Index {
    let highest = log.last_possible_match(hint);
    let possible_match = if hint.index < log.floor().index {
        hint.index
    } else if highest.term > hint.term {
        highest.index.previous()
    } else {
        highest.index
    };
    assert!(
        possible_match <= hint.index,
        "logs agree at {possible_match}, behind the hint {hint:?}"
    );
    possible_match
}

#[cfg(test)]
#[path = "replication_tests.rs"]
mod tests;
