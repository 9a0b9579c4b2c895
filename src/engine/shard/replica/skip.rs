//! Lets an operator skip a callback of a state machine that fails on every replica. A callback is one call into the
//! machine, for example to the handler of a command.
//!
//! Machines are deterministic. So a callback that panics stops the machine on all replicas, and again on each replay.
//! The way out has three steps:
//!
//! 1. The operator's command `group skip` makes the leader append a *skip*: a log entry that names the callback.
//! 2. A stopped machine never gets far enough to apply that entry. So each replica searches its committed log for the
//!    skip.
//! 3. When a replica finds the skip, it reloads its own checkpoint, and replays the log without the callback.
//!
//! A replica on which the callback succeeded stops when it reaches the skip, and then reloads its checkpoint in the
//! same way. If that checkpoint already includes the effects of the callback, the replica gets the state from another
//! member instead.

use crate::limits::{APPLY_BYTES_PER_TURN, STREAM_UNREADABLE_RETRY_NS};
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::{DecodeFailure, DecodedState};
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::{ColdResult, Group, Leader, ShardContext, Task};
use crate::storage::{EntryLookup, LoadedEntries, StorageError, record};
use margay_machine::{Callback, Host, Input, StopReason};
use margay_raft::{Configuration, EntryKind};
use margay_types::{Index, NodeId, Rules};
use margay_wire::admin::{GroupSkip, Intent, SkipState};
use margay_wire::refusal::Refusal;
use std::collections::BTreeSet;
use zerocopy::IntoBytes;

/// The state of a replica's search for the entry that skips a failed callback.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    /// The callbacks for which a committed skip has been found.
    found: BTreeSet<Callback>,
    /// The index up to which the log has been searched.
    searched_up_to: Index,
    /// Whether entries or the checkpoint are being read.
    is_reading: bool,
    /// The earliest time of the next read, after a read has failed.
    retry_ns: u64,
}

impl Skips {
    /// Tells a new `Host` (the runner of a machine) which of the callbacks ahead of it must be skipped.
    pub(crate) fn announce(&self, host: &mut Host) {
        let applied = host.applied_index();
        for callback in self.found.iter().filter(|it| it.index() > applied) {
            host.announce_skip(*callback);
        }
    }
}

/// A replica whose callback has failed searches for a skip of that callback. When it finds one, it restores its machine
/// from its checkpoint.
impl Task for Skips {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.has_skip_work()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.run_skips(context);
    }
}

/// A leader's record of the skips that it appends.
#[derive(Debug, Default)]
pub(crate) struct AppendedSkips {
    /// The last callback for which this leader appended a skip.
    last: Option<Callback>,
    /// A skip to append a second time, once the machine has been restored.
    ///
    /// Keep-alives of sessions could not be processed while the machine was stopped. Applying a skip refreshes the
    /// sessions, and the second skip is appended only for that side effect.
    repeat: Option<Callback>,
}

impl AppendedSkips {
    /// Takes the skip that must be appended again, if there is one.
    pub(crate) fn take_repeat(&mut self) -> Option<Callback> {
        self.repeat.take()
    }
}

impl Group {
    /// Returns the first callback that this machine has executed although a committed skip names it. It does not matter
    /// whether the callback succeeded. Returns `None` unless the machine has stopped at a callback.
    pub(crate) fn missed_skip(&self) -> Option<Callback> {
        let failed = self
            .machine
            .state
            .stopped()
            .and(self.machine.host.failed_callback())?;
        let mut reached = self.skips.found.range(..=failed);
        reached
            .find(|it| !self.machine.host.has_skipped(**it))
            .copied()
    }

    /// Returns whether the machine has stopped at a callback, and `run_skips` has work to do. That is so in two cases:
    ///
    /// * No skip has been found yet, and committed entries remain to be searched.
    /// * A skip has been found, and the newest checkpoint is older than the callback to skip.
    fn has_skip_work(&self) -> bool {
        if self.machine.state.is_running() || self.machine.host.failed_callback().is_none() {
            return false;
        }
        match self.missed_skip() {
            Some(missed) => self.checkpoints.index() < missed.index(),
            None => self.skips.searched_up_to < self.replica.commit_index(),
        }
    }

    /// Takes the next step after a failed callback: searches for its skip, or restores the machine from the checkpoint
    /// once the skip is found.
    fn run_skips<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (Some(failed), Some(stopped)) = (
            self.machine.host.failed_callback(),
            self.machine.state.stopped(),
        ) else {
            return;
        };
        // The callback succeeded here, and the machine stopped at its skip. So no search is needed.
        if stopped.reason == StopReason::SkipCameLate {
            self.skips.found.insert(failed);
        }
        self.skips.searched_up_to = self.skips.searched_up_to.max(stopped.index);
        if !self.has_skip_work() || self.skips.is_reading || context.now_ns < self.skips.retry_ns {
            return;
        }
        if self.missed_skip().is_none() {
            self.search_skips(context);
        } else if self.is_writing_checkpoint() {
            // The checkpoint in progress may contain the effects of the callback that must be skipped.
            self.cancel_checkpoint(context);
        } else if !self.is_loading() {
            self.reload_for_skip(context);
        }
    }

    /// Searches the next committed entries for skips. Starts a read if those entries are only on disk.
    fn search_skips<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (group, first, last) = (
            self.id(),
            self.skips.searched_up_to.next(),
            self.replica.commit_index(),
        );
        match context
            .log
            .entries(group, first, last, APPLY_BYTES_PER_TURN)
        {
            EntryLookup::Memory(cached) => cached.pieces().for_each(|piece| self.note_skips(piece)),
            EntryLookup::OnDisk if context.loads.try_begin() => {
                self.skips.is_reading = true;
                context.load(
                    (group, self.replica.number()),
                    first,
                    last,
                    LoadPurpose::FindSkips,
                );
            }
            EntryLookup::OnDisk | EntryLookup::Absent => {}
        }
    }

    /// Continues the search for skips with entries that were read from disk.
    pub(crate) fn on_skips_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        result: Result<LoadedEntries, StorageError>,
    ) {
        self.skips.is_reading = false;
        match result {
            Ok(loaded) => self.note_skips(&loaded.bytes),
            Err(_) => self.skips.retry_ns = context.now_ns + STREAM_UNREADABLE_RETRY_NS,
        }
        self.run_skips(context);
    }

    /// Records the skips among the encoded log entries in `records`, up to the commit index.
    fn note_skips(&mut self, records: &[u8]) {
        let commit = self.replica.commit_index();
        for record in record::trusted_records(records).take_while(|it| it.index() <= commit) {
            let entry = record.entry().expect("the log lends entries");
            if let Ok(Input::SkipCallback(callback)) =
                Input::decode(entry.kind.number(), entry.payload)
            {
                self.skips.found.insert(callback);
            }
            self.skips.searched_up_to = self.skips.searched_up_to.max(record.index());
        }
    }

    /// Starts to read the newest checkpoint, in order to replay the log from it. A replica without a checkpoint goes
    /// back to the group's initial state instead.
    fn reload_for_skip<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (group, replica) = (self.id(), self.replica.number());
        if self.checkpoints.index() == Index::ZERO {
            let description = self.identity.description();
            let host = description
                .host_for_replica(&context.registry, self.identity.created())
                .ok();
            let initial_config = description.configuration().map(|it| (Index::ZERO, it));
            self.rewind_to(context, host.zip(initial_config));
        } else if let Some(chunks) = context.log.read_newest_checkpoint(group) {
            self.skips.is_reading = true;
            context.decode_checkpoint(group, chunks, move |result| ColdResult::ReloadedForSkip {
                group,
                replica,
                result,
            });
        }
    }

    /// Handles the result of decoding the replica's own checkpoint. The result is discarded if it is no longer needed,
    /// for example because another replica's state was installed meanwhile. It is also discarded while entries are
    /// being loaded.
    pub(crate) fn on_reloaded_for_skip<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        self.skips.is_reading = false;
        if !self.has_skip_work() || self.is_loading() {
            return;
        }
        let decoded = result.ok().filter(|it| it.is_at(self.checkpoints.index()));
        let base = decoded.and_then(|it| it.restore(&context.registry).ok());
        self.rewind_to(context, base);
    }

    /// Replaces the machine with an earlier state, from which the log is replayed. `base` has that state, and its Raft
    /// configuration with the index. If there is no usable state, schedules a retry.
    fn rewind_to<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        base: Option<(Host, (Index, Configuration))>,
    ) {
        let Some((host, configuration)) = base.filter(|(host, _)| host.stopped().is_none()) else {
            self.skips.retry_ns = context.now_ns + STREAM_UNREADABLE_RETRY_NS;
            return;
        };
        let missed = self.missed_skip();
        self.refuse_all_reads(context);
        self.replace_host(context, host, configuration);
        if let Some(mut leader) = self.as_leader() {
            leader.block_until_replayed();
            leader.state.skips.repeat = missed;
        }
        self.mark_ready(context);
    }
}

impl Leader<'_> {
    /// Handles an operator's request to skip a callback, or to show which callback has failed.
    pub(crate) fn on_skip_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        request: &GroupSkip,
    ) -> Result<SkipState, Refusal> {
        let Some(stopped) = self.machine.state.stopped() else {
            return Ok(SkipState::Runs(self.machine.host.applied_index()));
        };
        if self.machine.state.is_being_built() {
            self.machine.state.require_running()?;
        }
        let Some(failed) = self.machine.host.failed_callback() else {
            return Ok(SkipState::Stopped(stopped.to_string()));
        };
        if self.machine.host.rules() < Rules::EVENTS {
            return Ok(SkipState::RulesNeeded(Rules::EVENTS));
        }
        let callback = (failed.index(), failed.number());
        let state = SkipState::Panicked {
            callback,
            operation: stopped.operation.map(|it| it.number()),
            message: stopped.message.clone(),
            unsure: self.nodes_not_known_stopped(failed.index()),
        };
        if request.intent == Intent::Begin
            && request.callback == callback
            && self.state.skips.last != Some(failed)
        {
            self.make_space_for_skip(context)?;
            self.append(context, EntryKind::Skip, failed.as_bytes())?;
            self.state.skips.last = Some(failed);
        }
        Ok(state)
    }

    /// Returns the nodes of the members that are not known to have stopped at `index` too. Unresponsive passive
    /// (non-voting) members are left out.
    fn nodes_not_known_stopped(&self, index: Index) -> Vec<NodeId> {
        let others = self
            .replica
            .progress()
            .filter(|it| !self.replica.is_absent_passive(it.number));
        // `sticky_ticks` is `None` until a member's first response. A fenced member may have lost data.
        let unsure = others.filter(|it| {
            it.applies || it.sticky_ticks.is_none() || it.is_fenced || it.match_index < index
        });
        unsure
            .filter_map(|it| self.routing().node_of(it.number))
            .collect()
    }

    /// Makes space in the log for a skip, from the log's reserve if necessary. Unlike a command, a skip is accepted
    /// however many entries wait to be applied.
    fn make_space_for_skip<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
    ) -> Result<(), Refusal> {
        let bytes = record::record_bytes(size_of::<Callback>());
        match context.log.make_space(bytes) || context.log.make_space_using_reserve(bytes) {
            true => Ok(()),
            false => Err(Refusal::NoSpace {
                retry_after_ms: crate::limits::NO_SPACE_RETRY_MS,
            }),
        }
    }
}
