//! Applies committed entries to the machine, in order, and sends the answers to the waiting requests.
//!
//! Applying only computes. An answer is sent only if a request waits for it here, in this process life. So followers
//! send no answers, and neither does a replay after a restart.
//!
//! A turn applies a limited number of bytes, for a limited time. Heartbeats then leave in time, however slow a machine
//! is.

use crate::limits::APPLY_BYTES_PER_TURN;
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::group::answers::{leaves_number_free, respond};
use crate::shard::group::leader::Leader;
use crate::shard::health::{BUDGET_NS, SLOW_APPLY_NS};
use crate::shard::links::clock::Clock;
use crate::shard::links::seams::Seams;
use crate::shard::requests::attachments::Attachment;
use crate::shard::requests::requester::Purpose;
use crate::shard::schedule::cold::{ColdDone, LoadFor};
use crate::storage::record::{self, RecordView};
use crate::storage::{Disk, Lent, Loaded, StorageError};
use margay_machine::{Answers, Host, Input, Recipient};
use margay_raft::{Configuration, EntryKind, Position};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::client::{Attached, Attachment as AttachmentNumber, ResponseHead};
use margay_wire::refusal::Refusal;

/// Whether a read of committed entries from disk is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loading {
    /// No: the next entries are in memory, or there is nothing to apply.
    No,
    /// Yes, or it waits for a place. Applying continues when the entries arrive.
    UnderWay,
}

impl Hosted {
    /// Are there committed entries that the machine has not applied, and can it apply them now?
    pub(super) fn can_apply(&self) -> bool {
        self.machine.stopped.is_none()
            && self.loading == Loading::No
            && self.machine.host.applied_index() < self.replica.commit_index()
    }

    /// Applies committed entries, as far as this turn allows, and answers the queries that waited for them.
    pub(crate) fn apply_committed<S: Seams>(&mut self, means: &mut Means<S>) {
        if self.can_apply() {
            self.apply_some(means);
            // Timers that did not fit into these entries get the next one at once.
            if self.machine.has_house_changed && !self.can_apply() {
                self.append_due_tick(means);
            }
        }
        let term = self.replica.term();
        let are_answered = self.reads.answer_ready(&self.machine.host, term, means);
        means.deferred.note_blocked(self.id);
        if self.can_apply() || !are_answered {
            self.will_apply(means);
        }
    }

    fn apply_some<S: Seams>(&mut self, means: &mut Means<S>) {
        if let Some(loaded) = self.machine.loaded.take() {
            return self.apply_loaded(means, loaded);
        }
        let (first, last) = (
            self.machine.host.applied_index().next(),
            self.replica.commit_index(),
        );
        match means
            .log
            .entries(self.group(), first, last, APPLY_BYTES_PER_TURN)
        {
            Lent::Memory(lent) => {
                for piece in lent.pieces() {
                    if self.apply_records(means, piece) < piece.len() {
                        break;
                    }
                }
            }
            Lent::OnDisk => self.load_committed(means, first, last),
            Lent::Absent => unreachable!("entry {first} is not applied, and yet released"),
        }
    }

    fn load_committed<S: Seams>(&mut self, means: &mut Means<S>, first: Index, last: Index) {
        self.loading = Loading::UnderWay;
        if !means.loads.try_begin() {
            means.loads.wait(self.group());
            return;
        }
        self.load(means, (first, last), LoadFor::Apply);
    }

    /// A place for a read may be free now, so the machine tries again.
    pub(crate) fn on_load_place<S: Seams>(&mut self, means: &mut Means<S>) {
        self.loading = Loading::No;
        self.touch(means);
    }

    /// Reads some of these entries from disk. The caller has taken a place among the loads.
    pub(crate) fn load<S: Seams>(
        &self,
        means: &mut Means<S>,
        (first, last): (Index, Index),
        purpose: LoadFor,
    ) {
        let load = means
            .log
            .load(self.group(), first, last, APPLY_BYTES_PER_TURN);
        let (group, inbox) = (self.group(), means.cold.clone());
        let replica = self.replica.number();
        means.log.disk().spawn(Box::pin(async move {
            let result = load.await;
            inbox.push(ColdDone::Loaded {
                group,
                replica,
                purpose,
                result,
            });
        }));
    }

    /// Something was read from the log for this replica.
    pub(crate) fn on_loaded<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        purpose: LoadFor,
        result: Result<Loaded, StorageError>,
    ) {
        match (purpose, result) {
            (LoadFor::Skips, result) => self.on_skips_loaded(means, result),
            (LoadFor::Apply, Ok(records)) => {
                self.on_committed_loaded(means, records.bytes);
            }
            (LoadFor::Append { to, append }, Ok(records)) => {
                if let Some(mut leader) = self.as_leader() {
                    leader.on_piece_loaded(means, to, append, &records);
                }
            }
            (LoadFor::Stream { to, number }, result) => {
                self.on_chunk_loaded(means, (to, number), result);
            }
            (LoadFor::Apply, Err(error)) => self.on_unreadable(means, &error),
            (LoadFor::Append { to, append }, Err(_)) => {
                self.on_piece_unreadable(means, to, &append);
            }
        }
    }

    /// Committed entries have been read from disk.
    fn on_committed_loaded<S: Seams>(&mut self, means: &mut Means<S>, records: Vec<u8>) {
        self.loading = Loading::No;
        self.apply_loaded(means, (records, 0));
        self.touch(means);
    }

    /// Applies entries that were read from disk, starting at the offset `from`. If the turn has no time for all of
    /// them, the rest is kept for the next turn.
    fn apply_loaded<S: Seams>(&mut self, means: &mut Means<S>, (records, from): (Vec<u8>, usize)) {
        let applied = self.apply_records(means, &records[from..]);
        if from + applied < records.len() && self.machine.stopped.is_none() {
            self.machine.loaded = Some((records, from + applied));
        }
    }

    /// Applies whole records up to the commit index, while the turn has time. The records may begin at or before the
    /// applied index; applied ones are skipped. Returns the bytes of the records that are done.
    fn apply_records<S: Seams>(&mut self, means: &mut Means<S>, bytes: &[u8]) -> usize {
        let mut answers = means.answers.take().unwrap_or_default();
        let (mut applied_bytes, mut since_ns) = (0, means.clock.now_ns());
        // Waiting for a processor long ago must not excuse a slow entry now.
        if since_ns - means.budget.measured_ns >= SLOW_APPLY_NS {
            means.budget.take_waited_ns(&means.clock);
            since_ns = means.budget.measured_ns;
        }
        for entry in record::lent_records(bytes) {
            if entry.index() > self.replica.commit_index()
                || self.machine.stopped.is_some()
                || means.budget.is_spent()
            {
                break;
            }
            if entry.index() > self.machine.host.applied_index() {
                answers.clear();
                self.apply_one(means, &entry, &mut answers);
                let now_ns = means.clock.now_ns();
                let took_ns = now_ns.saturating_sub(since_ns);
                since_ns = now_ns;
                means.budget.ns_left = means.budget.ns_left.saturating_sub(took_ns);
                if took_ns >= BUDGET_NS {
                    self.on_applied_in(means, &entry, took_ns);
                    since_ns = means.budget.measured_ns;
                }
            }
            let entry_bytes = entry.bytes().len();
            applied_bytes += entry_bytes;
            means.budget.bytes_left = means.budget.bytes_left.saturating_sub(entry_bytes);
            if means.budget.ns_left == 0 {
                means.budget.bytes_left = 0;
            }
        }
        means.answers = Some(answers);
        applied_bytes
    }

    fn apply_one<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        entry: &RecordView<'_>,
        answers: &mut Answers,
    ) {
        let view = entry.entry().expect("the log lends entries");
        let log_time = entry.log_time().expect("an entry has a log time");
        let (index, term) = (entry.index(), entry.term());
        let applied = match Input::decode(view.kind.number(), view.payload) {
            Ok(input) => self
                .machine
                .host
                .apply(index, log_time, term, input, answers),
            Err(_) => Err(self.machine.host.stop_unfit(index)),
        };
        match applied {
            Ok(()) => {
                if let Some(mut leader) = self.as_leader() {
                    leader.route_answers(means, index, answers);
                }
                self.end_attachments(means, answers);
                for (session, _) in answers.events() {
                    self.send_events(means, *session);
                }
                self.machine.has_house_changed |= answers.has_changed_timers();
                self.after_apply(means, entry.position(), (view.kind, view.payload));
            }
            Err(stopped) => self.on_stopped(means, stopped),
        }
    }

    /// Does what an entry requires of the replica, besides its machine.
    fn after_apply<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        at: Position,
        (kind, payload): (EntryKind, &[u8]),
    ) {
        match kind {
            EntryKind::Checkpoint => self.begin_checkpoint(means, at),
            EntryKind::Configuration => {
                let configuration = Configuration::decode(payload);
                let configuration = configuration.expect("the core took it into force");
                self.machine.applied_configuration = (at.index, configuration);
            }
            // A corrected binary would carry out the skipped callback, if it had to apply that entry again.
            EntryKind::Skip => self.machine.triggers.on_skip(),
            // Commands only postpone the expiry of their session, so they never make the upkeep due earlier.
            EntryKind::CommandPlain | EntryKind::CommandKeeping => return,
            EntryKind::NoOp => {
                if let Some(mut leader) = self.as_leader() {
                    leader.on_term_applied(means);
                }
            }
            EntryKind::Open
            | EntryKind::Close
            | EntryKind::Expire
            | EntryKind::Refresh
            | EntryKind::Tick => {}
            EntryKind::Settings => self.checkpoints.on_raised(),
        }
        self.machine.has_house_changed = true;
    }

    /// Detaches ended sessions from the connections of this node, whether or not it leads: a client may have attached
    /// its session here before it went to another leader.
    fn end_attachments<S: Seams>(&mut self, means: &mut Means<S>, answers: &Answers) {
        for answer in answers.iter() {
            if let Recipient::Ended { session } = answer.recipient {
                means.attachments.on_ended(self.group(), session);
                self.listeners.forget(session);
                if let Some(mut leader) = self.as_leader() {
                    leader.end_waits_for(means, session, u64::MAX);
                }
            }
        }
    }
}

/// What a client receives when an entry has opened its session. The attachment number is set later, when the session is
/// attached to the connection.
fn opened(host: &Host, session: SessionId, incarnation: u32) -> Attached {
    let applied = host.session(session).map(|view| view.applied);
    Attached {
        session,
        next: applied.unwrap_or(SequenceNumber::new(0)).next(),
        attachment: AttachmentNumber::NONE,
        incarnation,
        window: u32::from(host.limits().window),
    }
}

impl Leader<'_> {
    /// Sends the answers of the entry at `index` to the requests that wait for them here.
    fn route_answers<S: Seams>(&mut self, means: &mut Means<S>, index: Index, answers: &Answers) {
        let term = self.replica.term();
        let mut requester = self.state.waiters.take_appended(index, |_| {
            unreachable!("every appended entry that somebody waits for is applied in order")
        });
        for answer in answers.iter() {
            let head = ResponseHead {
                term,
                index: answer.index,
                events: answer.event_counter,
            };
            match answer.recipient {
                Recipient::Command { session, sequence } => {
                    let may_wait = !answers.events().is_empty() || answer.index != index;
                    let waits = may_wait && self.machine.host.awaited(session, sequence).is_some();
                    let attached = self.state.waiters.take_attached((session, sequence));
                    for to in requester.into_iter().chain(attached) {
                        match waits {
                            true => self.answer_when_received(means, to, (session, sequence)),
                            false => respond(means, to, head, &answer),
                        }
                    }
                    if leaves_number_free(answer.code) {
                        self.forget_numbers(means, session, head);
                    }
                }
                Recipient::WithoutSession => {
                    if let Some(to) = requester {
                        respond(means, to, head, &answer);
                    }
                }
                Recipient::Opening {
                    client, session, ..
                } => {
                    let Some(to) = requester else { continue };
                    let Some(session) = session else {
                        respond(means, to, head, &answer);
                        continue;
                    };
                    let attachment = Attachment {
                        group: self.group(),
                        session,
                        client,
                    };
                    let incarnation = self.identity.created().recovery_number;
                    let attached = opened(&self.machine.host, session, incarnation);
                    means.attach(to, head, attachment, attached);
                }
                Recipient::Ended { session } => {
                    self.state.sequencing.forget(session);
                    for to in self.state.waiters.take_attached_of(session) {
                        respond(means, to, head, &answer);
                    }
                    if let Some(to) = requester.take_if(|to| to.purpose == Purpose::Close) {
                        means.answer(to, head, &[]);
                    }
                }
            }
        }
    }

    /// A command was not applied when its turn came. The later ones of its session that were counted are not applied
    /// either, and some may be in no log.
    fn forget_numbers<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        session: SessionId,
        head: ResponseHead,
    ) {
        self.state.sequencing.forget(session);
        let applied = self.machine.host.session(session).map(|view| view.applied);
        let next = applied.unwrap_or(SequenceNumber::new(0)).next();
        for to in self.state.waiters.take_attached_of(session) {
            means.refuse(to, head, &Refusal::NextIs { sequence: next });
        }
    }
}
