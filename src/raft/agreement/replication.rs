//! What a leader sends to its followers, and what it concludes from their answers.
//!
//! ```text
//!   propose ──> log ──> flush: appends to each member, up to its window      (may leave before the own write)
//!                │                              │
//!                └─> on_written: own share      └─> AppendResponse: proof of the member's share
//!                              └────────┬───────────────┘
//!                                       v
//!             a quorum has an entry of this term ──> commit ──> heartbeats and appends tell
//! ```
//!
//! Invariants:
//! * A leader counts copies only for entries of its own term; earlier entries are committed together with them (thesis
//!   3.6.2). An earlier entry is also committed once every member has it, because any next leader has it, too. This
//!   matters if followers have no room for an entry of the new term: otherwise they would never learn what is committed
//!   and may be deleted. It does not apply after a change of members, because a former member might still win an
//!   election.
//! * The disk of the leader counts like that of any other voter. So followers may commit first, and a leader that is no
//!   longer a voter does not count.
//! * Entries up to `stable_index` are on the disks of all members but the passive ones. It never decreases.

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

/// Size of the header that a record adds to its payload, on the wire and on disk.
const RECORD_HEADER_BYTES: u32 = 32;

/// If a member answers heartbeats but not a request for this many heartbeat intervals, the request is considered lost.
const LOSS_HEARTBEATS: u32 = 2;

impl Replica {
    /// Would `flush` send anything? It may be called when not; it need not be.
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

    /// May `flush` wait, to send more at once? It may while the last append is neither answered nor durable here.
    /// Either is an input, so the wait needs no timer, and neither a slow disk nor a slow member alone makes it long.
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

    /// To every member what its window lets through.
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
            while let Some(range) = next_range(&self.log, &self.options, progress) {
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

    /// The member that answers, with the log and the newest round. `None` if this is no leader, or asked nothing like
    /// that in its term.
    fn responder_progress(
        &mut self,
        from: ReplicaNumber,
        term: Term,
        round: Round,
    ) -> Option<(&mut Progress, &Log, Round)> {
        let RoleState::Leader(leader) = &mut self.role else {
            return None;
        };
        let newest = leader.round;
        let is_credible = term == self.hard_state.term && round <= newest;
        let progress = leader.progress_mut(from).filter(|_| is_credible)?;
        Some((progress, &self.log, newest))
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
            applies,
            fenced,
        } = response;
        let header = ResponseHeader {
            round,
            sticky_ticks,
            applies,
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
            applies,
            wants_checkpoint: _,
            fenced,
        } = response;
        let header = ResponseHeader {
            round,
            sticky_ticks,
            applies,
        };
        let timeout_ticks = self.options.round_trip_ticks() * LOSS_HEARTBEATS;
        if self.responder_progress(from, term, round).is_none()
            || !self.update_member_standing(from, fenced, effects)
        {
            return;
        }
        let Some((progress, log, newest)) = self.responder_progress(from, term, round) else {
            return;
        };
        if proven > log.last_index() {
            return;
        }
        progress.on_heartbeat_response(proven, timeout_ticks);
        progress.on_response(header);
        let confirmed = progress.confirmed();
        assert!(
            confirmed <= newest,
            "{from} confirmed {confirmed:?}, and {newest:?} is the newest"
        );
        self.confirm_reads(effects);
        if fenced {
            self.offer_readmission(from, effects);
        }
    }

    /// Somebody's share of the log grew: more may be committed, and reads confirmed.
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
        let own = self.all_vote || self.configuration().is_member(self.number);
        let own = own.then(|| self.durability.durable_index());
        let on_all_members = others.into_iter().chain(own).min().unwrap_or_default();
        if self.commit_index < self.log.last_index() {
            let committed = self.committable_index(leader, on_all_members);
            if committed > self.commit_index {
                self.advance_commit(committed, effects);
            }
        }
        // An entry may be everywhere before its commit is known; what is called stable is committed too.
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

    /// The last entry that a quorum has, or that every member has, and that is committed for that reason. See the
    /// header of this file.
    fn committable_index(&self, leader: &Leader, on_all_members: Index) -> Index {
        let own = self.durability.durable_index();
        let reached = if self.all_vote {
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
        let (reached, last_index) = (Index::new(reached), self.log.last_index());
        assert!(
            reached <= last_index,
            "a quorum has {reached}, and {last_index} is last"
        );
        let is_own_term = self.log.term_at(reached) == Some(self.hard_state.term);
        let is_own_term = is_own_term || mutant::is(Mutant::OldTermByCounting);
        let is_founding = || matches!(self.configurations.as_slice(), [(Index::ZERO, _)]);
        match is_own_term {
            true => reached,
            false if is_founding() => on_all_members,
            false => Index::ZERO,
        }
    }

    /// An entry that the core makes itself.
    pub(crate) fn append_own(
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
        effects.push(Effect::StoreOwn {
            write,
            position,
            kind,
            payload,
        });
        proposed
    }

    /// The own term's first entry is committed, so the commit index is up to date (thesis 6.4).
    #[must_use]
    pub fn has_committed_in_term(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => self.commit_index >= leader.term_start,
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }
}

/// The entries of one request.
struct EntryRange {
    previous: Position,
    last: Index,
    may_shorten: bool,
}

/// The next request to a member, if one may leave; then it counts as under way.
fn next_range(log: &Log, options: &Options, progress: &mut Progress) -> Option<EntryRange> {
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
    // A member that does not answer is asked whether it is there, not sent the same bytes again and again.
    let is_absent = is_probe
        && (progress.awaits_first_response
            || progress.silent_ticks() >= options.election_ticks_min.number());
    if next > last_index || is_absent {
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
    // Sizes are not known: one request, and its answer says how far it went.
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

/// The last entry up to which the logs may agree, according to the hint of a member. Below the floor, only the hint
/// itself is known. A member that conflicts even with the floor needs a checkpoint.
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
