//! Copies the live kept entries out of old segments (log files), so that those segments can be freed.
//!
//! *Kept entries* are log entries that a state machine retains as part of its state. A few of them can prevent an
//! otherwise unused segment from being freed. The log chooses one such segment at a time, the *source*. This file
//! searches the source for live entries, reads and verifies them, and appends them to the log again. Copying is rate
//! limited unless the source is *urgent*, for example because disk space is short.
//!
//! When a machine no longer needs an entry, it *releases* the entry. The entry stays live until the group's next
//! checkpoint (snapshot), after which a *sweep* marks it as garbage. Waiting for a checkpoint or a sweep can therefore
//! save copying.

use crate::limits::{
    RELOCATION_CHECKPOINT_PAUSE_NS, RELOCATION_CHECKPOINT_WAIT_NS, RELOCATION_RETRY_NS,
    RELOCATION_SLOTS_PER_STEP,
};
use crate::shard::parts::Environment;
use crate::shard::replica::cleaning::StepTiming;
use crate::shard::replica::cold::CleaningResult;
use crate::shard::replica::{Groups, ShardContext};
use crate::storage::record::{self, RecordView};
use crate::storage::{
    Disk, EntryId, IoClass, LoadedKeptEntries, RelocationReason, RelocationSource, SegmentName,
    SpaceLevel,
};
use margay_types::GroupId;
use std::collections::BTreeMap;

/// The state of a shard's relocation work.
#[derive(Debug, Default)]
pub(super) struct Relocator {
    source: Option<RelocationSource>,
    /// The live entries that were found in the source, and are to be read next.
    found: BTreeMap<GroupId, Vec<EntryId>>,
    /// The total size of the entries in `found`.
    found_bytes: usize,
    is_reading: bool,
    /// Whether a source was just emptied. If so, the next source is chosen as soon as the log has confirmed that the
    /// copies are durable.
    wants_next_source: bool,
    /// Recent sources, each with the time until which it is not chosen again. The delay matters if a segment could not
    /// be emptied, for example because it has damaged entries or the log had no space for the copies.
    skipped_until: BTreeMap<SegmentName, u64>,
    /// The groups that were asked to take a checkpoint, so that their released entries need not be copied.
    awaited_groups: Vec<GroupId>,
    /// The time at which checkpoints were last requested from `awaited_groups`.
    requested_ns: Option<u64>,
}

impl Relocator {
    pub(super) fn waits_for(&self, group: GroupId) -> bool {
        self.awaited_groups.contains(&group)
    }

    /// Asserts that:
    /// * Entries are searched for or read only while there is a source.
    /// * The search pauses during a read.
    /// * There is no source while checkpoints are awaited.
    pub(super) fn check_invariants(&self) {
        let has_source = self.source.is_some();
        assert!(
            has_source || !self.is_reading,
            "entries are read for copying, but no segment is being emptied"
        );
        assert!(
            has_source || self.found.is_empty(),
            "entries wait for copying, but no segment is being emptied"
        );
        assert!(
            !self.is_reading || self.found.is_empty(),
            "the search for entries to copy went on during a read"
        );
        assert!(
            !has_source || self.awaited_groups.is_empty(),
            "a segment is being emptied before the checkpoints that it waits for"
        );
    }
}

/// Chooses the next source, if the log has a segment that is worth emptying. The choice may be postponed to wait for
/// sweeps or checkpoints. If there is a source already, only updates whether it is urgent.
pub(super) fn choose_source<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let (log, now_ns) = (&context.log, context.now_ns);
    let relocator = &mut context.cleaner.relocator;
    if let Some(source) = &mut relocator.source {
        // Urgency must be checked again, because emptying one source can take most of a minute on a busy node. Garbage
        // may accumulate faster than it is freed in that time.
        let best = || log.segment_to_relocate(|_| true);
        source.is_urgent = source.is_urgent
            || log.space_level() > SpaceLevel::Free
            || best().is_some_and(|it| it.is_urgent);
        return;
    }
    let since_request_ns = relocator
        .requested_ns
        .map_or(u64::MAX, |at_ns| now_ns - at_ns);
    if since_request_ns < RELOCATION_CHECKPOINT_WAIT_NS {
        return;
    }
    relocator.awaited_groups.clear();
    relocator
        .skipped_until
        .retain(|_, until_ns| *until_ns > now_ns);
    let Some(source) = log.segment_to_relocate(|name| !relocator.skipped_until.contains_key(&name))
    else {
        return;
    };
    // Unless the source is urgent, wait for the pending sweeps of the groups that have entries in it. Do not wait for a
    // group that cannot be swept, such as one that is set aside (quarantined). Copy all its entries instead, because
    // this segment might otherwise block later segments from being freed too.
    let is_being_swept = |(id, _): (GroupId, u64)| {
        let group = groups.get(&id).filter(|it| !it.is_set_aside());
        group.is_some_and(|it| it.kept.sweeps.are_pending())
    };
    if !source.is_urgent && log.kept_bytes_by_group(source.name).any(is_being_swept) {
        return;
    }
    if since_request_ns >= RELOCATION_CHECKPOINT_PAUSE_NS {
        let is_checkpoint_cheaper = |(id, bytes): &(GroupId, u64)| {
            let group = groups.get(id);
            group.is_some_and(|it| {
                it.released_since_checkpoint_bytes().min(*bytes) > it.checkpoints.bytes()
            })
        };
        let worth_awaiting = log
            .kept_bytes_by_group(source.name)
            .filter(is_checkpoint_cheaper);
        relocator.awaited_groups = worth_awaiting.map(|(id, _)| id).collect();
    }
    match relocator.awaited_groups.is_empty() {
        true => relocator.source = Some(source),
        false => relocator.requested_ns = Some(now_ns),
    }
}

/// Searches the next part of the source for live entries. Starts to read them once they fill one read, or the search is
/// complete. Returns when to call this again.
pub(super) fn step_relocation<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
) -> StepTiming {
    if context.cleaner.relocator.wants_next_source {
        if context.log.has_uncovered_relocations() {
            return StepTiming::Soon;
        }
        context.cleaner.relocator.wants_next_source = false;
        if context.log.space_level() > SpaceLevel::Free {
            // Free the emptied source now. Otherwise further copies could fill the log until it refuses even the
            // commands that delete data.
            context.log.reclaim_segments();
        }
        choose_source(groups, context);
    }
    let log = &context.log;
    let relocator = &mut context.cleaner.relocator;
    let Some(source) = relocator.source.as_mut().filter(|_| !relocator.is_reading) else {
        return StepTiming::Never;
    };
    let background = log.disk().background();
    let Ok(charged) = background.try_begin(IoClass::Checkpoint, source.is_urgent) else {
        return StepTiming::Soon;
    };
    let piece_bytes = log.kept_piece_bytes();
    log.search_source(source, RELOCATION_SLOTS_PER_STEP, |group, id, bytes| {
        relocator.found.entry(group).or_default().push(id);
        relocator.found_bytes += bytes;
        relocator.found_bytes < piece_bytes
    });
    if relocator.found_bytes < piece_bytes && !source.is_exhausted() {
        return StepTiming::Soon;
    }
    // Each byte counts twice, because it is both read and written.
    background.charge(charged, 2 * relocator.found_bytes);
    (relocator.found_bytes, relocator.is_reading) = (0, true);
    let found = std::mem::take(&mut relocator.found).into_iter();
    let found = found.filter(|(id, _)| log.last_kept(*id).is_some());
    let loads: Vec<_> = found
        .map(|(id, ids)| (id, log.load_kept(id, &ids)))
        .collect();
    context.spawn_cleaning(async move {
        let mut loaded = Vec::new();
        for (group, load) in loads {
            loaded.push((group, load.await.ok()?));
        }
        Some(CleaningResult::ToRelocate(loaded))
    });
    StepTiming::Later
}

/// Appends the entries that were read from the source to the log, if they are intact and still needed. Damaged entries
/// stay in the source until another member has sent a copy.
pub(super) fn on_source_read<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    loaded: Vec<(GroupId, LoadedKeptEntries)>,
) {
    context.cleaner.relocator.is_reading = false;
    let Some(source) = context.cleaner.relocator.source else {
        return;
    };
    let mut has_space = true;
    for (id, loaded) in loaded {
        context.mark_damaged_segments(&loaded.damaged);
        if let Some(group) = groups.get_mut(&id) {
            group.on_kept_read(context, &loaded);
        }
        let is_needed =
            |it: &RecordView<'_>| context.log.kept_entry_bytes(id, EntryId::of(it)).is_some();
        let entries: Vec<_> = record::trusted_records(&loaded.bytes)
            .filter(is_needed)
            .collect();
        let written =
            context
                .log
                .write_relocated(id, &entries, RelocationReason::Freeing(source.name));
        has_space &= written.as_ref().is_ok_and(|count| *count == entries.len());
        context.fail_on_error(written);
        let copied_bytes = entries.iter().map(|it| it.bytes().len()).sum();
        context.client_writes.on_background_appended(copied_bytes);
    }
    let (relocator, now_ns) = (&mut context.cleaner.relocator, context.now_ns);
    if source.is_exhausted() || !has_space {
        (relocator.source, relocator.wants_next_source) = (None, has_space);
        relocator
            .skipped_until
            .insert(source.name, now_ns + RELOCATION_RETRY_NS);
    }
}
