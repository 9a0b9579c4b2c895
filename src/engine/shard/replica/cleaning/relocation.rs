//! Empties one segment at a time of its kept entries: search, read, check, write at the tail. The log says which one.

use crate::limits::{
    RELOCATION_CHECKPOINT_PAUSE_NS, RELOCATION_CHECKPOINT_WAIT_NS, RELOCATION_PAUSE_NS,
    RELOCATION_RETRY_NS, RELOCATION_SLOTS_PER_STEP,
};
use crate::shard::parts::Environment;
use crate::shard::replica::cleaning::StepTiming;
use crate::shard::replica::cold::CleaningResult;
use crate::shard::replica::{Groups, ShardContext};
use crate::storage::record::{self, RecordView};
use crate::storage::{
    BackgroundIo, EntryId, LoadedKeptEntries, RelocationReason, RelocationSource, SegmentName,
    SpaceLevel,
};
use margay_types::GroupId;
use std::collections::BTreeMap;

/// The copying of a shard.
#[derive(Debug, Default)]
pub(super) struct Relocator {
    source: Option<RelocationSource>,
    /// The entries for the next read, and their size.
    found: BTreeMap<GroupId, Vec<EntryId>>,
    found_bytes: usize,
    is_reading: bool,
    /// Is the next source chosen as soon as the copies of the last one are covered?
    continues: bool,
    /// The next read begins no earlier.
    next_ns: u64,
    /// Segments that were a source a moment ago, and until when they are passed over. One that is still in use has
    /// damaged entries, or found no room.
    skipped_until: BTreeMap<SegmentName, u64>,
    /// The groups that were asked for a checkpoint, so that what they have released is not copied.
    awaited_groups: Vec<GroupId>,
    requested_ns: Option<u64>,
}

impl Relocator {
    pub(super) fn waits_for(&self, group: GroupId) -> bool {
        self.awaited_groups.contains(&group)
    }

    /// One segment is emptied at a time, by one read at a time.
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

/// Begins with the next segment, if the log has one to clean. Hurries the present one if that has become urgent.
pub(super) fn choose_source<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let (log, now_ns) = (&context.log, context.now_ns);
    let relocator = &mut context.cleaner.relocator;
    if let Some(source) = &mut relocator.source {
        // Beside many busy shards a source takes most of a minute, and garbage may outgrow it meanwhile.
        let best = || log.segment_to_clean(|_| true);
        source.is_urgent = source.is_urgent
            || log.space_level() > SpaceLevel::Free
            || best().is_some_and(|it| it.is_urgent);
        return;
    }
    let since_ns = relocator
        .requested_ns
        .map_or(u64::MAX, |at_ns| now_ns - at_ns);
    if since_ns < RELOCATION_CHECKPOINT_WAIT_NS {
        return;
    }
    relocator.awaited_groups.clear();
    relocator
        .skipped_until
        .retain(|_, until_ns| *until_ns > now_ns);
    let Some(source) = log.segment_to_clean(|name| !relocator.skipped_until.contains_key(&name))
    else {
        return;
    };
    // Of a group that cannot be swept, everything is copied: later segments may wait for this one.
    let is_being_swept = |(id, _): (GroupId, u64)| {
        let group = groups.get(&id).filter(|it| !it.is_set_aside());
        group.is_some_and(|it| it.kept.sweeps.are_pending())
    };
    if !source.is_urgent && log.kept_bytes_by_group(source.name).any(is_being_swept) {
        return;
    }
    if since_ns >= RELOCATION_CHECKPOINT_PAUSE_NS {
        let may_save = |(id, bytes): &(GroupId, u64)| {
            let group = groups.get(id);
            group.is_some_and(|it| it.unswept_bytes().min(*bytes) > it.checkpoints.bytes())
        };
        let keepers = log.kept_bytes_by_group(source.name).filter(may_save);
        relocator.awaited_groups = keepers.map(|(id, _)| id).collect();
    }
    match relocator.awaited_groups.is_empty() {
        true => relocator.source = Some(source),
        false => relocator.requested_ns = Some(now_ns),
    }
}

/// Searches the next entries of the source, and reads them when they are enough.
pub(super) fn step_relocation<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
) -> StepTiming {
    if context.cleaner.relocator.continues {
        if context.log.has_uncovered_relocations() {
            return StepTiming::Soon;
        }
        context.cleaner.relocator.continues = false;
        if context.log.space_level() > SpaceLevel::Free {
            // Frees the last source now. Otherwise more copies would reach the hard mark, which refuses deletions.
            context.log.reclaim_segments();
        }
        choose_source(groups, context);
    }
    let (log, now_ns) = (&context.log, context.now_ns);
    let relocator = &mut context.cleaner.relocator;
    let Some(source) = relocator.source.as_mut().filter(|_| !relocator.is_reading) else {
        return StepTiming::Never;
    };
    if now_ns < relocator.next_ns && !source.is_urgent {
        return StepTiming::Soon;
    }
    let piece_bytes = log.kept_piece_bytes();
    log.search_source(source, RELOCATION_SLOTS_PER_STEP, |group, id, bytes| {
        relocator.found.entry(group).or_default().push(id);
        relocator.found_bytes += bytes;
        relocator.found_bytes < piece_bytes
    });
    if relocator.found_bytes < piece_bytes && !source.is_exhausted() {
        return StepTiming::Soon;
    }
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

/// Writes the intact entries. Damaged ones stay where they are, until a member has sent them.
pub(super) fn on_source_read<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    loaded: Vec<(GroupId, LoadedKeptEntries)>,
) {
    context.cleaner.relocator.is_reading = false;
    let Some(source) = context.cleaner.relocator.source else {
        return;
    };
    // Each byte is read and written.
    let moved_bytes = loaded.iter().map(|it| 2 * it.1.bytes.len()).sum();
    let mut has_space = true;
    for (id, loaded) in loaded {
        context.mark_damaged_segments(&loaded.damaged);
        if let Some(group) = groups.get_mut(&id) {
            group.on_kept_read(context, &loaded);
        }
        let is_needed = |it: &RecordView<'_>| context.log.kept_bytes(id, EntryId::of(it)).is_some();
        let entries: Vec<_> = record::trusted_records(&loaded.bytes)
            .filter(is_needed)
            .collect();
        let written =
            context
                .log
                .write_relocated(id, &entries, RelocationReason::Cleaning(source.name));
        has_space &= written.as_ref().is_ok_and(|count| *count == entries.len());
        context.fail_on_error(written);
    }
    let pause_ns = match source.is_urgent {
        true => 0,
        false => context.book_pause_ns(BackgroundIo::Relocation, moved_bytes, RELOCATION_PAUSE_NS),
    };
    let (relocator, now_ns) = (&mut context.cleaner.relocator, context.now_ns);
    relocator.next_ns = now_ns + pause_ns;
    if source.is_exhausted() || !has_space {
        (relocator.source, relocator.continues) = (None, has_space);
        relocator
            .skipped_until
            .insert(source.name, now_ns + RELOCATION_RETRY_NS);
    }
}
