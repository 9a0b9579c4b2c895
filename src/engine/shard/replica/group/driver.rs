//! Executes the effects of `raft`, in exactly the order in which they were returned.
//!
//! Writes go into the open batch of the log at once. A `Send` may also leave at once, because the core holds back
//! messages that promise something not yet durable. A leader sends entries to followers before they are durable on its
//! own disk (thesis 10.2.1).

use crate::limits::{APPEND_BYTES_MAX, GROUP_WINDOW_BYTES};
use crate::shard::parts::Environment;
use crate::shard::parts::stage_sampler::StageSampler;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::record::{self, RecordView};
use crate::storage::{CachedEntries, EntryLookup, NewEntry};
use margay_raft::{
    AppendEntries, Effect, EntryKind, EntryView, Message, ProposedEntry, Replica, Standing, WriteId,
};
use margay_types::{Index, ReplicaNumber, Rules, Ticks};
use smallvec::SmallVec;

/// When this many bytes wait for the next write, appends leave without it: sending them takes a while, too.
/// Test: `large_commands_wait_for_no_write`.
const DEFERRED_BYTES_MAX: usize = 64 << 10;

/// Entries that the log lent for a request to one member. The next member gets the same ones if it needs the same
/// range.
struct BorrowedEntries {
    /// First index, last index and maximum size in bytes.
    range: (Index, Index, usize),
    entries: CachedEntries,
}

impl Group {
    /// Gives an input to the core, after the ticks that passed before it, and executes the effects.
    pub(crate) fn step<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.step_with(context, &[], input)
    }

    /// Like [`Group::step`], for an input with entries. Their `records` are written if the core accepts them.
    fn step_with<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        records: &[RecordView<'_>],
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.advance_ticks(context);
        let mut effects = std::mem::take(&mut context.effects);
        let answer = input(&mut self.replica, &mut effects);
        self.execute_and_schedule(context, effects, records);
        answer
    }

    /// Calls the core for something other than a message. The group is always put on the agenda, so the end of the turn
    /// sends and applies what follows.
    pub(crate) fn call_core<S: Environment, T>(
        &mut self,
        context: &mut ShardContext<S>,
        call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        self.advance_ticks(context);
        let mut effects = std::mem::take(&mut context.effects);
        let answer = call(&mut self.replica, &mut effects);
        self.execute(context, effects, &[]);
        self.mark_ready(context);
        answer
    }

    /// An alarm of this group rings.
    pub(crate) fn on_alarm<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.alarm_tick != context.alarms.tick() {
            // The alarm was set to a different tick in the meantime.
            return;
        }
        self.alarm_tick = u64::MAX;
        if context.alarms.is_heartbeat_tick() && self.try_quiesce(context) {
            return;
        }
        self.prepare_lease(context);
        self.advance_ticks(context);
        if context.alarms.is_heartbeat_tick() {
            self.step(context, Replica::heartbeat_early);
        }
        self.set_alarm(context);
    }

    /// Makes sure that the alarm rings when the core is due. If the core becomes due later, the alarm is not moved: it
    /// then rings early, which is harmless.
    pub(crate) fn set_alarm<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let due = self.due_tick(context);
        if due < self.alarm_tick {
            self.alarm_tick = context.alarms.set(self.id(), due);
        }
    }

    /// The next tick at which the core must do more than count, or at which all leaders send heartbeats.
    fn due_tick<S: Environment>(&self, context: &ShardContext<S>) -> u64 {
        if self.quiescence.is_quiescent() || self.is_set_aside() {
            return u64::MAX;
        }
        let due = self.counted_tick + u64::from(self.replica.ticks_until_due());
        if self.replica.is_leader() {
            due.min(context.alarms.next_heartbeat_tick())
        } else {
            due
        }
    }

    /// The core has been told nothing since this tick, and need not count the ticks before it.
    pub(crate) fn count_ticks_from(&mut self, tick: u64) {
        let quiescent_ticks = tick.saturating_sub(self.counted_tick);
        self.replica
            .count_quiescent_ticks(quiescent_ticks.try_into().unwrap_or(u32::MAX));
        self.counted_tick += quiescent_ticks;
    }

    /// No alarm rings for this group until the next one is set.
    pub(crate) fn clear_alarm(&mut self) {
        self.alarm_tick = u64::MAX;
    }

    /// All nodes know how to find out who forgot something. They do from now on.
    pub(crate) fn enable_healing<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if context.versions.rules() >= Rules::MEMBERS {
            self.step(context, Replica::enable_lineages);
        } else if context.versions.rules() >= Rules::HEALING {
            self.step(context, Replica::enable_healing);
        }
    }

    /// A message from another member arrived.
    pub(crate) fn on_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        message: Message,
    ) {
        self.restart_round(&message, context.now_ns);
        let may_reveal_rollback = matches!(&message, Message::Recollection(_));
        let was_intact = may_reveal_rollback && self.replica.standing() == Standing::Intact;
        if let Message::Heartbeat(heartbeat) = &message {
            self.on_leader_commit(context, heartbeat.commit_index);
        }
        self.step(context, |core, effects| core.step(from, message, effects));
        if may_reveal_rollback && self.replica.has_lost_promises() {
            context.rollback.on_rollback_detected(was_intact);
        }
        if let Message::HeartbeatResponse(answer) = message
            && let Some(mut leader) = self.as_leader()
        {
            leader.check_need_of_state(context, from);
            if answer.wants_checkpoint {
                leader.on_checkpoint_wanted(context, from, answer.round);
            }
        }
    }

    /// Entries from the leader arrived. Each of the `records` has been checked. If the log has no room for them, the
    /// core takes none, and this replica counts as lagging until there is room.
    pub(crate) fn on_append<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: ReplicaNumber,
        append: &AppendEntries,
        records: &[RecordView<'_>],
    ) {
        let entries = records.iter().filter_map(RecordView::entry);
        let entries: SmallVec<[EntryView<'_>; 1]> = entries.collect();
        if entries.len() != records.len() {
            return;
        }
        self.advance_ticks(context);
        let has_space = context.make_space_for_append(self.id(), records);
        self.step_with(context, records, |core, effects| match has_space {
            true => core.on_append(from, append, &entries, effects),
            false => core.on_append_without_room(from, append, &entries, effects),
        });
        // Under load heartbeats are rare, and the readers here must not wait for one to learn of a lag.
        if append.commit_index > self.replica.commit_index() {
            // An append that was read from disk may be older than the last heartbeat.
            self.on_leader_commit(context, append.commit_index.max(self.leader_commit()));
        }
    }

    /// The disk has completed no write of any group for `stalled`.
    pub(crate) fn on_stalled_disk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        stalled: Ticks,
    ) {
        self.step(context, |core, effects| {
            core.on_stalled_disk(stalled, effects)
        });
    }

    /// All writes of this group up to `write` are durable.
    pub(crate) fn on_written<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        write: WriteId,
    ) {
        self.step(context, |core, effects| core.on_written(write, effects));
    }

    /// Sends what the events of this turn made possible. Called at the end of the turn. Entries that wait for the same
    /// write share one append, because a follower's write would not begin sooner than the one here.
    pub(crate) fn flush<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.advance_ticks(context);
        let is_small = |bytes| bytes < DEFERRED_BYTES_MAX;
        let is_in_interval = context.write_pacer.is_in_interval(context.now_ns);
        let waiting_bytes = context.log.waiting_bytes(is_in_interval);
        if !(waiting_bytes.is_some_and(is_small) && self.replica.may_defer_flush()) {
            self.prepare_lease(context);
            let mut effects = std::mem::take(&mut context.effects);
            self.replica.flush(&mut effects);
            self.execute(context, effects, &[]);
        }
        self.set_alarm(context);
    }

    /// Executes the effects of an input. Puts the group on the agenda if the end of the turn has work for it.
    pub(super) fn execute_and_schedule<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        effects: Vec<Effect>,
        received: &[RecordView<'_>],
    ) {
        let sends = self.schedule_for_effects(context, &effects);
        if effects.is_empty() {
            context.effects = effects;
        } else {
            self.execute(context, effects, received);
        }
        // If the role changed earlier in this turn, the alarm may not be set yet.
        let may_be_due_sooner =
            self.ready_flags.sends() || !self.replica.inputs_only_postpone_due();
        if !sends && may_be_due_sooner {
            self.set_alarm(context);
        }
        debug_assert!(
            sends || self.alarm_tick == u64::MAX || self.alarm_tick <= self.due_tick(context),
            "group {} sleeps until {}, and is due earlier",
            self.id(),
            self.alarm_tick
        );
    }

    /// Executes effects in order. `received` holds the records of the append that is being stepped. Callers must touch
    /// the group, because `flush` sets the alarm at the end of the turn.
    fn execute<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut effects: Vec<Effect>,
        received: &[RecordView<'_>],
    ) {
        let is_change = |effect: &Effect| {
            matches!(
                effect,
                Effect::RoleChanged { .. } | Effect::ConfigurationChanged { .. }
            )
        };
        let has_change = effects.iter().any(is_change);
        if has_change {
            self.sync_leader_state(context);
            self.members.update(self.replica.configuration());
            self.on_members_changed(context);
        }
        let mut cached = None;
        for effect in &effects {
            self.execute_one(context, effect, received, &mut cached);
        }
        if has_change {
            self.sync_history(context);
            self.note_leader(context);
        }
        effects.clear();
        context.effects = effects;
    }

    // Inlined, all arms would be prepared before the loop, which mostly has one effect.
    #[inline(never)]
    fn execute_one<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        effect: &Effect,
        received: &[RecordView<'_>],
        cached: &mut Option<BorrowedEntries>,
    ) {
        let group = self.id();
        match *effect {
            Effect::SaveHardState { write, hard_state } => {
                let written = context.log.save_hard_state(group, hard_state, write);
                context.fail_on_error(written);
                context.hurry_write();
            }
            Effect::SaveMemory { ref memory } => {
                let is_new = self.replica.compares_lineages();
                let waits = is_new && !context.format.request(Rules::MEMBERS);
                if waits || !context.save_recollections(group, memory) {
                    self.replica.on_memory_dropped();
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
            Effect::StoreOwn {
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
            Effect::SendAppend { to, append } => self.send_append(context, to, append, cached),
            Effect::SendLineage { to, ref message } => self.send_lineage(context, to, message),
            Effect::ReadReady { read, index } => self.reads.on_ready(read, index),
            Effect::ReadRefused { read, .. } => self.on_read_refused(context, read),
            Effect::StandingChanged { .. } => {
                if let Some(notice) = self.standing_notice() {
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

    #[inline(never)]
    fn store_received<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        write: WriteId,
        first: Index,
        last: Index,
        received: &[RecordView<'_>],
    ) {
        let (_, new) = received.split_at(received.partition_point(|it| it.index() < first));
        let (new, _) = new.split_at(new.partition_point(|it| it.index() <= last));
        let term_before = context
            .write_pacer
            .is_on()
            .then(|| context.log.last(self.id()).term);
        let written = context.log.append_all_received(new, write);
        context.fail_on_error(written);
        if term_before.is_some_and(|it| it < context.log.last(self.id()).term) {
            context.hurry_write();
        }
        for record in new {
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

    /// Sends entries from the batches in memory. A follower that is far behind gets a catch-up instead.
    #[inline(never)]
    fn send_append<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
        cached: &mut Option<BorrowedEntries>,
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
            GROUP_WINDOW_BYTES
        };
        let range = (first, append.last, bytes_max);
        let entries = match cached {
            Some(before) if before.range == range => &before.entries,
            Some(_) | None => {
                let (last, log) = (append.last, &context.log);
                let entries = match log.entries(self.id(), first, last, bytes_max) {
                    EntryLookup::Memory(entries) => entries,
                    EntryLookup::OnDisk => return self.catch_up(context, to, append),
                    EntryLookup::Absent => {
                        unreachable!("entry {first} is sent, although it was released")
                    }
                };
                &cached.insert(BorrowedEntries { range, entries }).entries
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
    /// Appends an entry of this leader to the log.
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
        let log_time = self.stamp(context.observed);
        let entry = NewEntry {
            group: self.id(),
            position,
            kind,
            log_time,
            payload,
        };
        let written = context.log.append_entry(&entry, write);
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
