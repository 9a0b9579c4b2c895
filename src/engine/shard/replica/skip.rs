//! An operator skips a callback that stops the machine on every replica.
//!
//! ```text
//!   leader          stopped at i ── group skip ──> appends the skip
//!   each replica    stopped at i ── searches the committed log ── finds the skip ──> reads its own checkpoint,
//!                   and applies the log again without that callback
//! ```
//!
//! A replica that has carried out the callback stops at the skip, and goes the same way. If its checkpoint is too new
//! for that, it gets the state of the others.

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

/// The search for the skip of a callback that has failed.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    /// The callbacks that committed entries skip.
    found: BTreeSet<Callback>,
    /// The log was searched up to here.
    searched: Index,
    /// Whether entries or the checkpoint are being read.
    is_reading: bool,
    /// After a read has failed, no other one begins before this time.
    retry_ns: u64,
}

impl Skips {
    /// Tells a new host the skips that it will come to.
    pub(crate) fn announce(&self, host: &mut Host) {
        let applied = host.applied_index();
        for callback in self.found.iter().filter(|it| it.index() > applied) {
            host.announce_skip(*callback);
        }
    }
}

/// A replica whose callback has failed searches for its skip, and rebuilds the machine when it is found.
impl Task for Skips {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.awaits_skip()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.run_skips(context);
    }
}

/// The skips that a leader appends.
#[derive(Debug, Default)]
pub(crate) struct AppendedSkips {
    /// The last callback whose skip this leader appended.
    last: Option<Callback>,
    /// A skip to repeat when the machine is rebuilt. It refreshes all sessions, which could not be heard meanwhile.
    repeat: Option<Callback>,
}

impl AppendedSkips {
    /// Takes the skip that must be appended again, if there is one.
    pub(crate) fn take_repeat(&mut self) -> Option<Callback> {
        self.repeat.take()
    }
}

impl Group {
    /// The first callback that this host has carried out, or has failed at, although a committed entry skips it.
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

    /// Has a callback failed, and is there something to do about it?
    fn awaits_skip(&self) -> bool {
        if self.machine.state.is_running() || self.machine.host.failed_callback().is_none() {
            return false;
        }
        match self.missed_skip() {
            Some(missed) => self.checkpoints.index() < missed.index(),
            None => self.skips.searched < self.replica.commit_index(),
        }
    }

    /// Searches for the skip of the callback that has failed, and rebuilds the machine when it is found.
    fn run_skips<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (Some(failed), Some(stopped)) = (
            self.machine.host.failed_callback(),
            self.machine.state.stopped(),
        ) else {
            return;
        };
        if stopped.reason == StopReason::SkipCameLate {
            self.skips.found.insert(failed);
        }
        self.skips.searched = self.skips.searched.max(stopped.index);
        if !self.awaits_skip() || self.skips.is_reading || context.now_ns < self.skips.retry_ns {
            return;
        }
        if self.missed_skip().is_none() {
            self.search_skips(context);
        } else if self.is_writing_checkpoint() {
            // It may hold what the skipped callback did.
            self.cancel_checkpoint(context);
        } else if !self.is_loading() {
            self.reload_for_skip(context);
        }
    }

    fn search_skips<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (group, first, last) = (
            self.id(),
            self.skips.searched.next(),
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
                    LoadPurpose::Skips,
                );
            }
            EntryLookup::OnDisk | EntryLookup::Absent => {}
        }
    }

    /// Entries for the search were read from disk.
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

    fn note_skips(&mut self, records: &[u8]) {
        let commit = self.replica.commit_index();
        for record in record::trusted_records(records).take_while(|it| it.index() <= commit) {
            let entry = record.entry().expect("the log lends entries");
            if let Ok(Input::SkipCallback(callback)) =
                Input::decode(entry.kind.number(), entry.payload)
            {
                self.skips.found.insert(callback);
            }
            self.skips.searched = self.skips.searched.max(record.index());
        }
    }

    fn reload_for_skip<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (group, replica) = (self.id(), self.replica.number());
        if self.checkpoints.index() == Index::ZERO {
            let description = self.identity.description();
            let host = description
                .host_of(&context.registry, self.identity.created())
                .ok();
            let members = description.configuration().map(|it| (Index::ZERO, it));
            self.rewind_to(context, host.zip(members));
        } else if let Some(chunks) = context.log.read_newest_checkpoint(group) {
            self.skips.is_reading = true;
            context.decode_checkpoint(group, chunks, move |result| ColdResult::ReloadedForSkip {
                group,
                replica,
                result,
            });
        }
    }

    /// The replica's own checkpoint was read. The state of another replica may have come first.
    pub(crate) fn on_reloaded_for_skip<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        self.skips.is_reading = false;
        if !self.awaits_skip() || self.is_loading() {
            return;
        }
        let decoded = result.ok().filter(|it| it.is_at(self.checkpoints.index()));
        let base = decoded.and_then(|it| it.restore(&context.registry).ok());
        self.rewind_to(context, base);
    }

    /// Goes on with a host that has applied less than the one before. Without one, tries again later.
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
        self.end_reads(context);
        self.replace_host(context, host, configuration);
        if let Some(mut leader) = self.as_leader() {
            leader.wait_for_replay();
            leader.state.skips.repeat = missed;
        }
        self.mark_ready(context);
    }
}

impl Leader<'_> {
    /// An operator wants a callback skipped, or asks which one has failed.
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
            unsure: self.nodes_not_stopped_at(failed.index()),
        };
        if request.intent == Intent::Begin
            && request.callback == callback
            && self.state.skips.last != Some(failed)
        {
            self.admit_skip(context)?;
            self.append(context, EntryKind::Skip, failed.as_bytes())?;
            self.state.skips.last = Some(failed);
        }
        Ok(state)
    }

    fn nodes_not_stopped_at(&self, index: Index) -> Vec<NodeId> {
        let others = self
            .replica
            .progress()
            .filter(|it| !self.replica.is_absent_passive(it.number));
        let unsure = others.filter(|it| {
            it.applies || it.sticky_ticks.is_none() || it.is_fenced || it.match_index < index
        });
        unsure
            .filter_map(|it| self.routing().node_of(it.number))
            .collect()
    }

    /// Admits a skip regardless of the backlog, from the log's reserve if needed.
    fn admit_skip<S: Environment>(&self, context: &mut ShardContext<S>) -> Result<(), Refusal> {
        let bytes = record::record_bytes(size_of::<Callback>());
        match context.log.make_space(bytes) || context.log.make_space_using_reserve(bytes) {
            true => Ok(()),
            false => Err(Refusal::NoSpace {
                retry_after_ms: crate::limits::NO_SPACE_RETRY_MS,
            }),
        }
    }
}
