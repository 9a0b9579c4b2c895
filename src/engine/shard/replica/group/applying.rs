//! Applies committed entries to the state machine in log order, and passes on the resulting answers and events.
//!
//! The state machine runs inside a `Host`, which adds sessions and timers. Applying an entry only computes its results.
//! An answer is sent only if a request is waiting for it in this process. So no commands are answered on a follower, or
//! during the replay after a restart.
//!
//! A slow state machine must not delay the shard's heartbeats. So the module `budget` limits the bytes and the time for
//! applying in each *turn* (one iteration of the shard's event loop). The remaining entries are applied later. A
//! machine may also pause in the middle of an entry, and continue that entry later.
//!
//! Entries that are no longer cached in memory are *loaded*: they are read from disk in the background. A shard limits
//! its concurrent loads, so each load must first get a *slot*.

use crate::limits::APPLY_BYTES_PER_TURN;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::group::backlog::Backlog;
use crate::shard::replica::slow_machine::BUDGET_NS;
use crate::shard::replica::{ColdResult, Group, ShardContext};
use crate::storage::record::{self, RecordKind, RecordView};
use crate::storage::{Disk, EntryLookup, LoadedEntries, StorageError};
use margay_machine::{
    Answers, CommandView, Host, Input, InputError, KeepingEntry, Recipient, Stopped,
};
use margay_raft::{Configuration, EntryKind, Position};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ReplicaNumber};
use std::cell::Cell;

/// Whether a group can apply entries, or what it is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoadState {
    /// No load is in progress, and applying is not suspended.
    Idle,
    /// Committed entries are being loaded, or the load waits for a slot. Applying continues when the entries arrive.
    Loading,
    /// Applying is suspended because memory is short, on the node or for this group. `resume_applying` ends this state.
    /// It is unrelated to `Host::is_paused`, which means that the machine has paused inside an entry.
    Paused,
    /// The machine was restored from a checkpoint. It keeps some old log entries as part of its state, and these must
    /// be given back to it before it can apply new entries.
    Rebuilding,
}

impl<S: Environment> ShardContext<S> {
    /// Starts to load the entries from `first` to `last`, limited by `APPLY_BYTES_PER_TURN`. The result arrives later
    /// as a `ColdResult`, the result type of background tasks. The caller must already hold a slot.
    pub(crate) fn load(
        &mut self,
        (group, replica): (GroupId, ReplicaNumber),
        first: Index,
        last: Index,
        purpose: LoadPurpose,
    ) {
        let load = self.log.load(group, first, last, APPLY_BYTES_PER_TURN);
        let inbox = self.cold.clone();
        self.log.disk().spawn(Box::pin(async move {
            let result = load.await;
            inbox.push(ColdResult::Loaded {
                group,
                replica,
                purpose,
                result,
            });
        }));
    }
}

impl Group {
    /// Returns whether there are committed entries that are not applied yet, and the machine can apply them now.
    pub(super) fn can_apply(&self) -> bool {
        self.machine.state.is_running()
            && self.load_state == LoadState::Idle
            && self.machine.host.applied_index() < self.replica.commit_index()
    }

    /// Applies the next batch of committed entries as far as the budget allows, and answers the queries that were
    /// waiting for them. Schedules the group again if it has more to apply or to answer.
    pub(crate) fn apply_committed<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        // Memory can be short on the whole node (*exhausted*), or for this group's checkpoint (*slowed*).
        let memory = &context.memory;
        if ((memory.is_exhausted() && self.pauses_when_exhausted(memory))
            || (memory.is_slowed(self.id) && !self.is_leading()))
            && self.can_apply()
        {
            self.load_state = LoadState::Paused;
        }
        if self.can_apply() {
            self.apply_next_batch(context);
            // The flag is set when the deadline of a session or a timer may have changed. Once no entries are left to
            // apply, a leader checks at once whether a *tick* is due. A tick is an empty entry that lets timers fire.
            if self.machine.are_deadlines_dirty && !self.can_apply() {
                self.append_due_tick(context);
            }
        }
        if self.machine.backlog != Backlog::None {
            self.update_backlog(context);
        }
        if self.listeners.has_non_leader_routes() {
            self.maintain_readers(context);
        }
        let term = self.replica.term();
        let are_queries_done =
            self.is_being_built() || self.reads.answer_ready(&self.machine.host, term, context);
        context.deferred_reads.note_blocked(self.id);
        if self.can_apply() || !are_queries_done {
            self.schedule_apply(context);
        }
    }

    /// Applies the next batch of committed entries, or starts to read it from disk.
    fn apply_next_batch<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Some(loaded) = self.machine.loaded.take() {
            return self.apply_loaded(context, loaded);
        }
        let (first, last) = (
            self.machine.host.applied_index().next(),
            self.replica.commit_index(),
        );
        match context
            .log
            .entries(self.id(), first, last, APPLY_BYTES_PER_TURN)
        {
            EntryLookup::Memory(cached) => {
                for piece in cached.pieces() {
                    if self.apply_records(context, piece) < piece.len() {
                        break;
                    }
                }
            }
            EntryLookup::OnDisk => self.start_committed_load(context, first, last),
            EntryLookup::Absent => unreachable!("entry {first} is not applied, and yet released"),
        }
    }

    /// Starts to load committed entries, or queues the group for a slot if none is free.
    fn start_committed_load<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        first: Index,
        last: Index,
    ) {
        self.load_state = LoadState::Loading;
        if !context.loads.try_begin() {
            context.loads.queue_group(self.id());
            return;
        }
        context.load(
            (self.id(), self.replica.number()),
            first,
            last,
            LoadPurpose::Apply,
        );
    }

    /// Lets the group try again to apply entries. Called when a slot may have become free, and by `resume_applying`.
    pub(crate) fn retry_applying<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.load_state = LoadState::Idle;
        self.mark_ready(context);
    }

    /// Resumes applying if it was paused for lack of memory.
    pub(crate) fn resume_applying<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.load_state == LoadState::Paused {
            self.retry_applying(context);
        }
    }

    /// Passes the result of a load to the code that requested it.
    pub(crate) fn on_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        purpose: LoadPurpose,
        result: Result<LoadedEntries, StorageError>,
    ) {
        match (purpose, result) {
            (LoadPurpose::FindSkips, result) => self.on_skips_loaded(context, result),
            (LoadPurpose::Apply, Ok(records)) => {
                self.on_committed_loaded(context, records.bytes);
            }
            (LoadPurpose::Append { to, append }, Ok(records)) => {
                if let Some(mut leader) = self.as_leader() {
                    leader.on_piece_loaded(context, to, append, &records);
                }
            }
            (LoadPurpose::Stream { to, number }, result) => {
                self.on_chunk_loaded(context, to, number, result);
            }
            (LoadPurpose::Apply, Err(error)) => self.on_unreadable(context, &error),
            (LoadPurpose::Append { to, append }, Err(_)) => {
                self.on_piece_unreadable(context, to, &append);
            }
        }
    }

    /// Applies committed entries that have just been read from disk.
    fn on_committed_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        records: Vec<u8>,
    ) {
        self.load_state = LoadState::Idle;
        self.apply_loaded(context, (records, 0));
        self.mark_ready(context);
    }

    /// Applies the loaded `records`, starting at the byte offset `from`. If some remain unapplied and the machine is
    /// still running, saves them for a later call.
    fn apply_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        (records, from): (Vec<u8>, usize),
    ) {
        let applied = self.apply_records(context, &records[from..]);
        if from + applied < records.len() && self.machine.state.is_running() {
            self.machine.loaded = Some((records, from + applied));
        }
    }

    /// Applies the committed entries in `bytes`, and skips those that are already applied. Stops early if the budget is
    /// spent, or if the machine pauses or stops. Returns the total size of the records that were applied or skipped.
    fn apply_records<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        bytes: &[u8],
    ) -> usize {
        let mut answers = context.answers.take().unwrap_or_default();
        let (mut applied_bytes, mut entry_start_ns) =
            (0, context.budget.begin_timing(&context.clock));
        let (mut next_preview_at, applied_before) = (0, self.machine.host.applied_index());
        for entry in record::trusted_records(bytes) {
            if entry.index() > self.replica.commit_index()
                || !self.machine.state.is_running()
                || context.budget.is_spent()
            {
                break;
            }
            if entry.index() > self.machine.host.applied_index() {
                if applied_bytes >= next_preview_at && entry.index() < self.replica.commit_index() {
                    next_preview_at = look_ahead(&self.machine.host, bytes, applied_bytes);
                }
                answers.clear();
                self.apply_one(context, &entry, &mut answers);
                let now_ns = context.clock.now_ns();
                let took_ns = now_ns.saturating_sub(entry_start_ns);
                entry_start_ns = now_ns;
                context.meters.on_applied(took_ns);
                context.budget.ns_left = context.budget.ns_left.saturating_sub(took_ns);
                if took_ns >= BUDGET_NS {
                    self.on_apply_over_budget(context, &entry, took_ns);
                    entry_start_ns = context.budget.measured_at_ns;
                }
                if self.machine.host.is_paused() {
                    break;
                }
            }
            let entry_bytes = entry.bytes().len();
            applied_bytes += entry_bytes;
            context.budget.bytes_left = context.budget.bytes_left.saturating_sub(entry_bytes);
            if context.budget.ns_left == 0 {
                context.budget.bytes_left = 0;
            }
        }
        context.answers = Some(answers);
        let entries = self
            .machine
            .host
            .applied_index()
            .number()
            .saturating_sub(applied_before.number());
        context
            .meters
            .load_mut()
            .count(self.id, &mut self.operations, entries);
        applied_bytes
    }

    /// Applies one entry, or continues it if the machine had paused inside it. Once the entry is complete, sends its
    /// answers and events.
    fn apply_one<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        entry: &RecordView<'_>,
        answers: &mut Answers,
    ) {
        let view = entry.entry().expect("the log lends entries");
        let log_time = entry.log_time().expect("an entry has a log time");
        let (index, term) = (entry.index(), entry.term());
        let was_paused = self.machine.host.is_paused();
        let applied = match Input::decode(view.kind.number(), view.payload) {
            Ok(Input::Command(_))
                if mutant::is(Mutant::MarkDecidesAtApply) && context.memory.is_full() =>
            {
                self.machine
                    .host
                    .apply(index, log_time, term, Input::Tick, answers)
            }
            Ok(input) => self
                .machine
                .host
                .apply_until_pause(index, log_time, term, input, answers),
            Err(_) => apply_keeping(&mut self.machine.host, entry, answers),
        };
        if was_paused || self.machine.host.is_paused() {
            self.sync_log_clock(context);
        }
        match applied {
            Ok(()) if self.machine.host.is_paused() => {}
            Ok(()) => {
                if let Some(mut leader) = self.as_leader() {
                    leader.route_answers(context, index, answers);
                }
                self.end_attachments(context, answers);
                for (session, _) in answers.events() {
                    self.send_events(context, *session);
                }
                self.machine.are_deadlines_dirty |= answers.has_changed_timers();
                if view.kind != EntryKind::CommandPlain {
                    self.after_apply(context, entry.position(), view.kind, view.payload);
                }
            }
            Err(stopped) => self.on_stopped(context, stopped),
        }
    }

    /// Stops or restarts the leader's *log time*, the clock that sessions and timers run on. The clock is stopped in
    /// two cases, so that the delay does not make sessions or timers expire:
    ///
    /// * The machine has paused inside an entry.
    /// * The machine is working through a backlog of entries, for example after a restart or an election.
    #[cold]
    pub(super) fn sync_log_clock<S: Environment>(&mut self, context: &ShardContext<S>) {
        let should_stop = self.machine.host.is_paused() && self.machine.state.is_running();
        let should_stop = should_stop || self.is_applying_backlog();
        self.machine.are_deadlines_dirty = true;
        if let Some(leader) = self.as_leader() {
            leader
                .state
                .clock
                .set_stopped(should_stop, context.observed_time);
        }
    }

    /// Performs the side effects that an applied entry has on the replica, outside of the state machine.
    #[cold]
    #[inline(never)]
    fn after_apply<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        kind: EntryKind,
        payload: &[u8],
    ) {
        match kind {
            EntryKind::Checkpoint => self.on_checkpoint_entry(context, at),
            EntryKind::Configuration => {
                let configuration = Configuration::decode(payload);
                let configuration = configuration.expect("the core took it into force");
                let known_recoveries = self.machine.applied_configuration.1.history.recoveries();
                let recoveries = configuration.history.recoveries().len();
                let recoveries = recoveries.saturating_sub(known_recoveries.len());
                self.machine.host.on_recovered(recoveries);
                self.note_members(context, at.index, &configuration);
                self.machine.applied_configuration = (at.index, configuration);
            }
            // This entry records that an operator made the machine skip a failed callback of an earlier entry. A
            // corrected binary would run that callback if it replayed the earlier entry. Request a checkpoint, which
            // makes such a replay unnecessary.
            EntryKind::Skip => self.machine.triggers.on_skip(),
            // Return without setting `are_deadlines_dirty`. A command can only postpone the expiry of its session, and
            // `apply_one` has already checked for changed timers.
            EntryKind::CommandPlain | EntryKind::CommandKeeping => return,
            EntryKind::NoOp => {
                if let Some(mut leader) = self.as_leader() {
                    leader.on_no_op_applied(context);
                }
            }
            EntryKind::Expire | EntryKind::Refresh => {
                if let Some(mut leader) = self.as_leader() {
                    leader.answer_renewals(context);
                }
            }
            EntryKind::Open | EntryKind::Close | EntryKind::Tick => {}
            EntryKind::Settings => {
                self.checkpoints.on_versions_raised();
                self.note_versions(context, at.index);
            }
        }
        self.machine.are_deadlines_dirty = true;
    }

    /// For each session that the applied entry has ended, detaches the session from its connection and stops sending it
    /// events. Followers do this too, for example because a client may have attached its session to this replica before
    /// leadership moved.
    fn end_attachments<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        answers: &Answers,
    ) {
        for answer in answers.iter() {
            if let Recipient::Ended { session } = answer.recipient {
                context.attachments.on_session_ended(self.id(), session);
                self.listeners.forget(session);
                if let Some(mut leader) = self.as_leader() {
                    leader.end_waits_for(context, session, u64::MAX);
                }
            }
        }
    }
}

/// Lets the machine preview the upcoming commands in `records`, starting at the byte offset `from`. Returns the offset
/// at which the next preview is due. That is the end of the previewed records, or the end of `records` if the machine
/// previewed none.
#[inline(never)]
fn look_ahead(host: &Host, records: &[u8], from: usize) -> usize {
    let (ahead, seen_bytes) = (&records[from..], Cell::new(None));
    host.look_ahead(&|offset| {
        record::trusted_records(&ahead[*offset..]).find_map(|record| {
            *offset += record.bytes().len();
            seen_bytes.set(seen_bytes.get().max(Some(*offset)));
            let is_command = record.kind() == RecordKind::Entry(EntryKind::CommandPlain);
            is_command.then(|| CommandView::decode(record.payload()).ok())?
        })
    });
    from + seen_bytes.get().unwrap_or(ahead.len())
}

/// Applies an entry that does not decode as an [`Input`]. Such an entry is normally a *keeping* command: the machine
/// may keep its log entry as part of the state. Any other entry is not understood by this binary, and stops the
/// machine.
#[inline(never)]
fn apply_keeping(
    host: &mut Host,
    entry: &RecordView<'_>,
    answers: &mut Answers,
) -> Result<(), Stopped> {
    match decode_keeping_entry(entry) {
        Ok(entry) => host.apply_keeping(&entry, answers),
        Err(_) => Err(host.stop_unfit(entry.index())),
    }
}

/// Decodes a *keeping* command, whose log entry the machine may keep as part of its state. Fails for other kinds of
/// records.
pub(crate) fn decode_keeping_entry<'a>(
    record: &RecordView<'a>,
) -> Result<KeepingEntry<'a>, InputError> {
    let kind = record.kind();
    let time = record
        .log_time()
        .filter(|_| kind == RecordKind::Entry(EntryKind::CommandKeeping));
    let position = (
        record.index(),
        time.ok_or(InputError::Kind(kind.number()))?,
        record.term(),
    );
    let bytes = u32::try_from(record.bytes().len()).expect("a record is small");
    KeepingEntry::decode(position, (record.checksum(), bytes), record.payload())
}
