//! Drives the Raft core of one replica: passes inputs to it, and executes the effects that it returns.
//!
//! The core (the crate `raft`) does no I/O, so this file performs its log writes and sends its messages. Effects are
//! executed in the order in which they were returned. A write is added to the log's next disk write. A message need not
//! wait for the disk here, because the core itself holds back messages that depend on a write that is not yet durable.
//! A leader sends entries to followers before they are durable on its own disk (section 10.2.1 of the Raft thesis).
//!
//! Some work is deferred to the end of the *turn* (one iteration of the shard's event loop), so that it can be batched.
//! A group requests such work by entering the shard's *ready list*.
//!
//! The core measures time in ticks of 10 ms. Instead of visiting each group at each tick, the shard keeps an *alarm*
//! for the next tick at which the group has work.

use crate::limits::{APPEND_BYTES_MAX, FOLLOWER_WINDOW_BYTES};
use crate::shard::parts::Environment;
use crate::shard::parts::stage_sampler::StageSampler;
use crate::shard::replica::members::sealing;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::record::{self, RecordView};
use crate::storage::{CachedEntries, EntryLookup, NewEntry};
use margay_raft::{
    AppendEntries, Effect, EntryKind, EntryView, Message, ProposedEntry, Replica, Standing, WriteId,
};
use margay_types::{Index, ReplicaNumber, Ticks};
use smallvec::SmallVec;

/// `flush` may defer sending entries only while fewer than this many bytes wait for the next disk write. More data
/// takes a while to send, so sending should start at once.
/// Test: `large_commands_wait_for_no_write`.
const DEFERRED_BYTES_MAX: usize = 64 << 10;

/// Entries that were looked up in the log's cache for an append to one member. The entries are reused if the next
/// member needs the same range.
struct CacheLookup {
    /// The arguments of the lookup: the first index, the last index, and the maximum size in bytes.
    range: (Index, Index, usize),
    entries: CachedEntries,
}

impl Group {
    /// Passes an input to the Raft core, and executes the resulting effects. The core first processes the ticks that
    /// have passed since its last input.
    pub(crate) fn step<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.step_with_records(context, &[], input)
    }

    /// Works like [`Group::step`], for an input that carries the entries in `records`. The entries that the core
    /// accepts are written to the log.
    fn step_with_records<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        records: &[RecordView<'_>],
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.advance_ticks(context);
        let mut effects = std::mem::take(&mut context.effects);
        let response = input(&mut self.replica, &mut effects);
        self.execute_and_schedule(context, effects, records);
        response
    }

    /// Works like `step`, but always puts the group on the ready list. At the end of the turn, the group then sends its
    /// pending messages and applies committed entries.
    pub(crate) fn step_and_mark_ready<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.advance_ticks(context);
        let mut effects = std::mem::take(&mut context.effects);
        let response = call(&mut self.replica, &mut effects);
        self.execute(context, effects, &[]);
        self.mark_ready(context);
        response
    }

    /// Called when an alarm of this group fires. Lets the core process the elapsed ticks, and sets the next alarm. An
    /// idle group may become *quiescent* instead: it then sends no heartbeats and has no alarm.
    pub(crate) fn on_alarm<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.alarm_tick != context.alarms.tick() {
            // This alarm is stale: the group's alarm has been changed since it was set.
            return;
        }
        self.alarm_tick = u64::MAX;
        if context.alarms.is_heartbeat_tick() && self.try_quiesce(context) {
            return;
        }
        self.note_round_for_lease(context);
        self.advance_ticks(context);
        if context.alarms.is_heartbeat_tick() {
            self.step(context, Replica::heartbeat_early);
        }
        self.set_alarm(context);
    }

    /// Makes sure that the alarm fires no later than the core's next deadline. If that deadline is postponed, the alarm
    /// is not moved. It then fires early, which is harmless.
    pub(crate) fn set_alarm<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let due = self.due_tick(context);
        if due < self.alarm_tick {
            self.alarm_tick = context.alarms.set(self.id(), due);
        }
    }

    /// Returns the tick for which the alarm is needed, normally the core's next deadline. A leader may need it earlier,
    /// because all leaders of a shard send their heartbeats at the same tick. Returns `u64::MAX` if the group is
    /// quiescent or *set aside* (quarantined).
    fn due_tick<S: Environment>(&self, context: &ShardContext<S>) -> u64 {
        if self.quiescence.is_quiescent() || self.is_set_aside() {
            return u64::MAX;
        }
        let due = self.processed_tick + u64::from(self.replica.ticks_until_due());
        if self.replica.is_leader() {
            due.min(context.alarms.next_heartbeat_tick())
        } else {
            due
        }
    }

    /// Skips the ticks before `tick`, so that they do not count towards the core's election or heartbeat timeout.
    /// Called when the replica starts, and when it wakes from quiescence (see `wake` in `quiescence.rs`).
    pub(crate) fn skip_ticks_until(&mut self, tick: u64) {
        let quiescent_ticks = tick.saturating_sub(self.processed_tick);
        self.replica
            .count_quiescent_ticks(quiescent_ticks.try_into().unwrap_or(u32::MAX));
        self.processed_tick += quiescent_ticks;
    }

    /// Cancels the group's alarm.
    pub(crate) fn clear_alarm(&mut self) {
        self.alarm_tick = u64::MAX;
    }

    /// Handles a Raft message from another member.
    pub(crate) fn on_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        message: Message,
    ) {
        // This call injects a bug in mutation tests, and otherwise does nothing.
        self.inject_late_round_start(&message, context.now_ns);
        let may_reveal_rollback = matches!(&message, Message::Recollection(_));
        let was_intact = may_reveal_rollback && self.replica.standing() == Standing::Intact;
        if let Message::Heartbeat(heartbeat) = &message {
            self.on_leader_commit(context, heartbeat.commit_index);
        }
        self.step(context, |core, effects| core.step(from, message, effects));
        if may_reveal_rollback && self.replica.has_lost_promises() {
            context.rollback.on_rollback_detected(was_intact);
        }
        if let Message::HeartbeatResponse(response) = message
            && let Some(mut leader) = self.as_leader()
        {
            leader.schedule_offer_if_needed(context, from);
            if response.wants_checkpoint {
                leader.on_checkpoint_wanted(context, from, response.round);
            }
        }
    }

    /// Handles entries from the leader. The caller has validated each of the `records`. If the log has no space for
    /// them, or its disk format does not support them yet, the core stores none of them.
    pub(crate) fn on_append<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        append: &AppendEntries,
        records: &[RecordView<'_>],
    ) {
        let entries = records.iter().filter_map(RecordView::entry);
        let entries: SmallVec<EntryView<'_>, 1> = entries.collect();
        if entries.len() != records.len() {
            return;
        }
        self.advance_ticks(context);
        let has_space = context.make_space_for_append(self.id(), records);
        self.step_with_records(context, records, |core, effects| match has_space {
            true => core.on_append(from, append, &entries, effects),
            false => core.on_append_without_space(from, append, &entries, effects),
        });
        // Record the leader's commit index, so that clients that read from this replica notice when it lags. Heartbeats
        // carry that index too, but they are rare under load.
        if append.commit_index > self.replica.commit_index() {
            // An append that the leader had to read from disk may be older than the last heartbeat, so keep the higher
            // index.
            self.on_leader_commit(context, append.commit_index.max(self.leader_commit()));
        }
    }

    /// Notifies the core that the shard's disk has completed no write for `stalled` ticks. A leader may then step down.
    pub(crate) fn on_stalled_disk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        stalled: Ticks,
    ) {
        self.step(context, |core, effects| {
            core.on_stalled_disk(stalled, effects)
        });
    }

    /// Notifies the core that all writes of this group up to `write` are durable.
    pub(crate) fn on_written<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        write: WriteId,
    ) {
        self.step(context, |core, effects| core.on_written(write, effects));
    }

    /// Sends the messages that the inputs of this turn have made possible, and sets the alarm. Called at the end of the
    /// turn.
    ///
    /// Sending may be deferred while new entries wait for the next local disk write, so that they go out in one append.
    /// The core allows this only if each follower still has to answer an earlier append, or cannot be sent more anyway.
    pub(crate) fn flush<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.advance_ticks(context);
        let is_small = |bytes| bytes < DEFERRED_BYTES_MAX;
        let is_pacing_writes = context.write_pacer.is_in_interval(context.now_ns);
        let waiting_bytes = context.log.delayed_bytes(is_pacing_writes);
        if !(waiting_bytes.is_some_and(is_small) && self.replica.may_defer_flush()) {
            self.note_round_for_lease(context);
            let mut effects = std::mem::take(&mut context.effects);
            self.replica.flush(&mut effects);
            self.execute(context, effects, &[]);
        }
        self.set_alarm(context);
    }

    /// Executes the effects of an input, and puts the group on the ready list if it has work for the end of the turn.
    pub(super) fn execute_and_schedule<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        effects: Vec<Effect>,
        received: &[RecordView<'_>],
    ) {
        let will_flush = self.schedule_for_effects(context, &effects);
        if effects.is_empty() {
            context.effects = effects;
        } else {
            self.execute(context, effects, received);
        }
        // If this input has scheduled a flush (`will_flush`), `flush` sets the alarm. Otherwise set it here if the
        // deadline may have moved closer. That is possible if the core says so, or if the group was already on the
        // ready list for sending. Its role may then have changed earlier in this turn, and the alarm may still be that
        // of the old role.
        let may_be_due_sooner =
            self.ready_flags.sends() || !self.replica.inputs_only_postpone_due();
        if !will_flush && may_be_due_sooner {
            self.set_alarm(context);
        }
        debug_assert!(
            will_flush || self.alarm_tick == u64::MAX || self.alarm_tick <= self.due_tick(context),
            "group {} sleeps until {}, and is due earlier",
            self.id(),
            self.alarm_tick
        );
    }

    /// Executes effects in order. `received` holds the records of the append that caused them, if any.
    ///
    /// This function does not set the alarm. The caller must set it, or put the group on the ready list so that `flush`
    /// sets it at the end of the turn.
    fn execute<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut effects: Vec<Effect>,
        received: &[RecordView<'_>],
    ) {
        let is_role_or_config_change = |effect: &Effect| {
            matches!(
                effect,
                Effect::RoleChanged { .. } | Effect::ConfigurationChanged { .. }
            )
        };
        let has_change = effects.iter().any(is_role_or_config_change);
        if has_change {
            self.sync_leader_state(context);
            self.members.update(self.replica.configuration());
            self.on_members_changed(context);
        }
        let mut last_lookup = None;
        for effect in &effects {
            self.execute_one(context, effect, received, &mut last_lookup);
        }
        if has_change {
            self.sync_history(context);
            self.note_leader(context);
            sealing::dismiss_clients(self, context);
        }
        effects.clear();
        context.effects = effects;
    }

    // Not inlined, because the compiler would move the setup of all match arms before the caller's loop. That is
    // wasteful, as the loop usually handles only one effect.
    #[inline(never)]
    fn execute_one<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        effect: &Effect,
        received: &[RecordView<'_>],
        last_lookup: &mut Option<CacheLookup>,
    ) {
        let group = self.id();
        match *effect {
            Effect::SaveHardState { write, hard_state } => {
                let written = context.log.save_hard_state(group, hard_state, write);
                context.fail_on_error(written);
                context.hurry_write();
            }
            // `memory` holds the *recollections*: what this replica remembers of the other members. If space is short,
            // the write is skipped. The core then requests it again later.
            Effect::SaveMemory { ref memory } => {
                if !context.save_recollections(group, memory) {
                    self.replica.on_memory_save_failed();
                }
            }
            Effect::Truncate { write, from } => {
                let written = context.log.truncate(group, from, write);
                context.fail_on_error(written);
                self.tail.last = self.tail.last.min(from.previous());
            }
            Effect::Store { write, first, last } => {
                self.store_received(context, write, first, last, received);
            }
            Effect::StoreInternal {
                write,
                position,
                kind,
                ref payload,
            } => {
                let mut leader = self.as_leader().expect("only a leader makes entries");
                leader.store(context, ProposedEntry { position, write }, kind, &[payload]);
                context.hurry_write();
            }
            Effect::Send { to, ref message } => {
                if let Some(node) = self.routing().node_of(to) {
                    context
                        .peers
                        .send(node, self.routing().envelope(to), message);
                }
            }
            Effect::SendAppend { to, append } => self.send_append(context, to, append, last_lookup),
            Effect::SendLineage { to, ref message } => self.send_lineage(context, to, message),
            Effect::ReadReady { read, index } => self.reads.on_ready(read, index),
            Effect::ReadRefused { read, .. } => self.on_read_refused(context, read),
            Effect::StandingChanged { .. } => {
                if let Some(notice) = self.quorum_exclusion_notice() {
                    context.notices.push(notice);
                }
            }
            Effect::Commit { index } => {
                context
                    .meters
                    .stages()
                    .on_committed(group, index, context.now_ns)
            }
            Effect::RoleChanged { .. } | Effect::ConfigurationChanged { .. } => {}
        }
    }

    /// Appends the `received` records with the indexes from `first` to `last` to the log.
    #[inline(never)]
    fn store_received<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        write: WriteId,
        first: Index,
        last: Index,
        received: &[RecordView<'_>],
    ) {
        let (_, accepted) = received.split_at(received.partition_point(|it| it.index() < first));
        let (accepted, _) = accepted.split_at(accepted.partition_point(|it| it.index() <= last));
        let term_before = context
            .write_pacer
            .is_enabled()
            .then(|| context.log.last(self.id()).term);
        let written = context.log.append_all_received(accepted, write);
        context.client_writes.on_entry_appended();
        context.fail_on_error(written);
        // The start of a new term depends on its first entry, so write that entry without the usual delay.
        if term_before.is_some_and(|it| it < context.log.last(self.id()).term) {
            context.hurry_write();
        }
        for record in accepted {
            self.tail.last = record.index();
            self.machine.triggers.on_appended(record.bytes().len());
            if let Some(log_time) = record.log_time() {
                self.tail.time_max = self.tail.time_max.max(log_time);
            }
        }
        assert!(
            self.tail.last == last,
            "stored up to {}, not {last}",
            self.tail.last
        );
    }

    /// Sends entries to a follower from the log's cache. If the follower is far behind, or the entries are only on
    /// disk, leaves them to `catch_up`, which sends at a limited rate. `last_lookup` remembers the last lookup in the
    /// cache, for reuse with the next follower.
    #[inline(never)]
    fn send_append<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
        last_lookup: &mut Option<CacheLookup>,
    ) {
        let Some(route) = self.routing().route_for_append(context, to) else {
            return;
        };
        let first = append.previous.index.next();
        if append.last < first {
            context
                .peers
                .append_head(route, &append, 0, &mut context.outbox);
            return;
        }
        if self.needs_catch_up(to, &append) {
            return self.catch_up(context, to, append);
        }
        let bytes_max = if append.may_shorten {
            APPEND_BYTES_MAX
        } else {
            FOLLOWER_WINDOW_BYTES
        };
        let range = (first, append.last, bytes_max);
        let entries = match last_lookup {
            Some(lookup) if lookup.range == range => &lookup.entries,
            Some(_) | None => {
                let (last, log) = (append.last, &context.log);
                let entries = match log.entries(self.id(), first, last, bytes_max) {
                    EntryLookup::Memory(entries) => entries,
                    EntryLookup::OnDisk => return self.catch_up(context, to, append),
                    EntryLookup::Absent => {
                        unreachable!("entry {first} is sent, although it was released")
                    }
                };
                &last_lookup.insert(CacheLookup { range, entries }).entries
            }
        };
        context
            .peers
            .append(route, append, entries, &mut context.outbox);
        if let Some(state) = &mut self.leader {
            state.catch_ups.end(to);
        }
    }
}

impl Leader<'_> {
    /// Stamps a new entry of this leader with the group's current log time, and appends it to the log.
    #[inline(always)]
    pub(crate) fn store<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        proposed: ProposedEntry,
        kind: EntryKind,
        payload: &[&[u8]],
    ) {
        let ProposedEntry { position, write } = proposed;
        assert!(
            position.index == self.tail.last.next(),
            "entry {} follows {} in the log",
            position.index,
            self.tail.last
        );
        let log_time = self.next_log_time(context.observed_time);
        let entry = NewEntry {
            group: self.id(),
            position,
            kind,
            log_time,
            payload,
        };
        let written = context.log.append_entry(&entry, write);
        context.client_writes.on_entry_appended();
        context.fail_on_error(written);
        if StageSampler::is_sampled(entry.group, position.index) {
            let (entry, batch) = ((entry.group, position.index), context.log.newest());
            context
                .meters
                .stages()
                .on_appended(entry, batch, context.now_ns);
        }
        self.tail.last = position.index;
        let payload_bytes = payload.iter().map(|piece| piece.len()).sum();
        self.machine
            .triggers
            .on_appended(record::record_bytes(payload_bytes));
    }
}
