//! Describes what `inspect verify` has found in one log: the damage, and the state that each replica would have if the
//! node were started. The types here are serialised for the JSON output, and also format the text output.
//!
//! A log consists of *segments* (files). A segment contains *batches*, each of which is one durable write of records.
//! Several Raft groups share a log, which stores one replica of each.
//!
//! *Kept entries* are log entries that a state machine retains as part of its state, so its checkpoint depends on them.

use super::data_directory::LogDirectory;
use super::manifest_view::{CopiesView, SegmentView, counted, format_range, or_dash, segment_name};
use crate::terminal::rough_size;
use crate::terminal::table;
use margay_engine::admin::recovery::format_entries;
use margay_engine::storage::EntryId;
use margay_engine::storage::recovery::inspecting::flaws::{Flaw, FlawKind};
use margay_engine::storage::recovery::inspecting::outline::{BatchOutcome, Outline};
use margay_engine::storage::recovery::reading::runs::BadRecords;
use margay_engine::storage::recovery::{FoundCheckpoint, GroupStatus, RecoveredGroup};
use margay_types::{GroupId, Index};
use serde::Serialize;
use std::collections::BTreeMap;

/// The findings in one log.
#[derive(Serialize)]
pub(super) struct LogView {
    log: u32,
    directory: String,
    manifest: CopiesView,
    segment_bytes: Option<u64>,
    segments: Vec<SegmentView>,
    /// The number of batches in the log, not counting `cut_batches`. A range of lost batches may count as one.
    batches: usize,
    first_batch: Option<u64>,
    /// The number of unacknowledged batches that follow the end of the log. The node discards them when it starts.
    cut_batches: usize,
    next_batch: Option<u64>,
    /// The number of damaged or lost batches whose records could not be identified. This is a lower bound, because a
    /// range of lost batches counts as one. If batches may be missing at the end of the log, that also counts as one.
    pub(super) unnamed_batches: usize,
    /// The reason why the log cannot be read, or null if it can.
    error: Option<String>,
    pub(super) damage: Vec<FlawView>,
    pub(super) groups: Vec<ReplicaView>,
}

/// One piece of damage, with its location.
#[derive(Serialize)]
pub(super) struct FlawView {
    /// The kind of damage, such as `records` or `segment_missing`.
    what: &'static str,
    segment: Option<u32>,
    offset: Option<u32>,
    batch: Option<u64>,
    group: Option<u32>,
    /// The category of the damaged records. This field and the next three are null unless `what` is `records`.
    class: Option<&'static str>,
    term: Option<u32>,
    index: Option<u64>,
    last_index: Option<u64>,
    text: String,
}

/// The state of this node's replica of one group.
#[derive(Serialize)]
pub(super) struct ReplicaView {
    pub(super) group: u32,
    replica: Option<u16>,
    /// The random id of the data directory in which the replica was created.
    incarnation: Option<String>,
    machine: Option<String>,
    term: u32,
    voted_for: Option<u16>,
    /// The index just before the first entry of the replica's log.
    floor: u64,
    last_index: u64,
    last_term: u32,
    checkpoint: Option<CheckpointView>,
    /// Whether log recovery finds the replica undamaged, so that it can take part in its group. The problems in
    /// `refused`, `lacking_entries` and `CheckpointView::is_intact` do not clear this flag.
    pub(super) serves: bool,
    /// The reason why the replica counts as damaged. Null if `serves` is true.
    reason: Option<String>,
    /// The reason why this binary cannot run the group, or null if no such reason was found.
    pub(super) refused: Option<String>,
    /// The first index of the damaged range of entries, which ends at `damaged_to`. Both are null if `serves` is true.
    damaged_from: Option<u64>,
    damaged_to: Option<u64>,
    /// The number of kept entries (also called live entries) that the replica's checkpoint depends on. This is 0 for a
    /// damaged replica, because its checkpoint is not loaded.
    live_entries: usize,
    /// The indexes of the kept entries for which the log has no intact record.
    pub(super) lacking_entries: Vec<Index>,
}

/// The result of trying to create a group's state machine, as a starting node would.
pub(super) enum TrialOutcome {
    /// No failure occurred: either the machine was created, or no attempt was made because the replica is damaged.
    NoFailure,
    /// This binary cannot create the machine, for this reason.
    Refused(String),
    /// The bytes of the checkpoint differ from those that were written.
    CheckpointMismatch,
}

/// A checkpoint of a replica.
#[derive(Serialize)]
struct CheckpointView {
    index: u64,
    term: u32,
    chunks: u32,
    bytes: u64,
    is_intact: bool,
}

/// Returns the segments of a log, each with the range of batches that it contains.
pub(super) fn segments(outline: &Outline) -> Vec<SegmentView> {
    let mut spans = BTreeMap::new();
    for outlined in &outline.batches {
        if let (Some(extent), true) = (outlined.extent, outlined.outcome != BatchOutcome::CutOff) {
            let span = spans
                .entry(extent.segment)
                .or_insert((outlined.sequence, outlined.sequence));
            span.1 = outlined.sequence;
        }
    }
    let live = outline.segments.iter();
    live.map(|segment| SegmentView::found(segment, spans.get(&segment.entry.name).copied()))
        .collect()
}

impl LogView {
    /// Describes a log whose manifest cannot be used.
    pub(super) fn unreadable(log: &LogDirectory, error: String) -> Self {
        Self {
            log: log.id,
            directory: log.path.display().to_string(),
            manifest: CopiesView::of(&log.manifest),
            segment_bytes: None,
            segments: Vec::new(),
            batches: 0,
            first_batch: None,
            cut_batches: 0,
            next_batch: None,
            unnamed_batches: 0,
            error: Some(error),
            damage: Vec::new(),
            groups: Vec::new(),
        }
    }

    /// Describes a log that could be read. `unnamed` has one element for each batch that `unnamed_batches` counts.
    pub(super) fn new(
        log: &LogDirectory,
        outline: &Outline,
        damage: &[Flaw],
        unnamed: &[u64],
        groups: Vec<ReplicaView>,
    ) -> Self {
        let cut = outline.with_outcome(BatchOutcome::CutOff).count();
        let manifest = log.manifest.content.as_ref().ok();
        Self {
            log: log.id,
            directory: log.path.display().to_string(),
            manifest: CopiesView::of(&log.manifest),
            segment_bytes: manifest.map(|manifest| manifest.segment_bytes),
            segments: segments(outline),
            batches: outline.batches.len() - cut,
            first_batch: outline.batches.first().map(|outlined| outlined.sequence),
            cut_batches: cut,
            next_batch: Some(outline.next_sequence),
            unnamed_batches: unnamed.len(),
            error: None,
            damage: damage.iter().map(FlawView::of).collect(),
            groups,
        }
    }

    /// Returns whether no damage was found: neither in the log, nor in a replica, its checkpoint or its kept entries.
    /// One usable copy of the log's manifest is enough.
    pub(super) fn is_clean(&self) -> bool {
        let is_intact = |group: &ReplicaView| {
            group.serves && group.has_intact_checkpoint() && group.lacking_entries.is_empty()
        };
        let has_no_log_damage = self.unnamed_batches == 0 && self.damage.is_empty();
        self.error.is_none() && has_no_log_damage && self.groups.iter().all(is_intact)
    }

    /// Formats the findings as text, including the table of groups.
    pub(super) fn text(&self) -> String {
        let head = format!("log {}   {}", self.log, self.directory);
        let copies = format!("manifest   {}", self.manifest.summary());
        if let Some(error) = &self.error {
            return [head, copies, format!("unreadable {error}")].join("\n");
        }
        let mut lines = vec![head, copies, self.segment_line(), self.batch_line()];
        lines.extend(
            self.damage
                .iter()
                .map(|flaw| format!("damage     {}", flaw.text)),
        );
        if self.unnamed_batches > 0 {
            let batches = counted(self.unnamed_batches, "batch", "batches");
            lines.push(format!(
                "damage     the contents of {batches} or more are unknown: replicas that were created there are \
                 not listed"
            ));
        }
        if !self.groups.is_empty() {
            lines.push(group_table(&self.groups));
        }
        lines.join("\n")
    }

    fn segment_line(&self) -> String {
        let with_batches = self
            .segments
            .iter()
            .filter(|segment| segment.holds_batches());
        format!(
            "segments   {} of {}, {} with batches",
            self.segments.len(),
            rough_size(self.segment_bytes.unwrap_or_default()),
            with_batches.count()
        )
    }

    fn batch_line(&self) -> String {
        let mut line = match (self.batches, self.first_batch, self.next_batch) {
            (1.., Some(first), Some(next)) => {
                format!("batches    {}", format_range(first, next - 1))
            }
            (_, _, _) => "batches    none yet".to_owned(),
        };
        if self.cut_batches > 0 {
            let cut = counted(self.cut_batches, "batch", "batches");
            line += &format!(
                "; followed by {cut} without acknowledgement: normal after a crash, removed by the next start"
            );
        }
        line
    }
}

impl FlawView {
    fn of(flaw: &Flaw) -> Self {
        let (what, text) = describe(flaw);
        let records = match &flaw.kind {
            FlawKind::Records(bad) => Some(bad),
            FlawKind::SegmentMissing
            | FlawKind::SegmentUnreadable
            | FlawKind::SegmentHeader
            | FlawKind::BatchLost
            | FlawKind::BatchHeader
            | FlawKind::Directory
            | FlawKind::Witness => None,
        };
        let group = records.map(|bad| bad.group);
        Self {
            what,
            segment: flaw.at.map(|(segment, _)| segment.number),
            offset: flaw.at.map(|(_, offset)| offset),
            batch: flaw.sequence,
            group: group
                .filter(|group| *group != GroupId::LOG)
                .map(GroupId::number),
            class: records.map(|bad| bad.class.name()),
            term: records.map(|bad| bad.term.number()),
            index: records.map(|bad| bad.first.number()),
            last_index: records.map(|bad| bad.last.number()),
            text: format!("{}: {text}", location_of(flaw)),
        }
    }
}

fn location_of(flaw: &Flaw) -> String {
    let location = flaw.at.map(|(segment, offset)| {
        let name = segment_name(segment.number);
        match flaw.sequence {
            Some(_) => format!("segment {name} offset {offset}"),
            None => format!("segment {name}"),
        }
    });
    let batch = flaw.sequence.map(|sequence| format!("batch {sequence}"));
    let parts = location.into_iter().chain(batch);
    parts.collect::<Vec<_>>().join(", ")
}

/// Returns the JSON label of a piece of damage, and its description for the user.
fn describe(flaw: &Flaw) -> (&'static str, String) {
    match &flaw.kind {
        FlawKind::SegmentMissing => ("segment_missing", "the file is missing or short".to_owned()),
        FlawKind::SegmentUnreadable => (
            "segment_unreadable",
            "the device cannot read the whole file".to_owned(),
        ),
        FlawKind::SegmentHeader => ("segment_header", "its header is damaged".to_owned()),
        FlawKind::BatchLost => (
            "batch_gone",
            "it is gone, and its contents are unknown".to_owned(),
        ),
        FlawKind::BatchHeader => (
            "batch_header",
            "its header is damaged, but a later batch lists its records".to_owned(),
        ),
        FlawKind::Directory => ("directory", "its directory is damaged".to_owned()),
        FlawKind::Records(bad) => ("records", describe_records(bad)),
        FlawKind::Witness => (
            "witness",
            "its witness is damaged, but the batches that it lists are not".to_owned(),
        ),
    }
}

fn describe_records(bad: &BadRecords) -> String {
    let BadRecords {
        group, first, last, ..
    } = bad;
    let class = bad.class.name();
    if *group == GroupId::LOG {
        return "a record of the log itself is damaged".to_owned();
    }
    match (bad.class.is_entries(), first == last) {
        (true, true) => format!("entry {first} of group {group} is damaged ({class})"),
        (true, false) => {
            format!("entries {first} to {last} of group {group} are damaged ({class})")
        }
        (false, _) => format!("a record of group {group} is damaged ({class}, index {first})"),
    }
}

impl ReplicaView {
    /// Describes a replica. `trial` is the result of creating its machine, and `live` lists the kept entries that its
    /// checkpoint depends on.
    pub(super) fn new(group: &RecoveredGroup, trial: TrialOutcome, live: &[EntryId]) -> Self {
        let lacking = live.iter().filter(|id| group.kept.get(**id).is_none());
        let is_intact = !matches!(trial, TrialOutcome::CheckpointMismatch);
        let (serves, reason, range) = match &group.status {
            GroupStatus::Serves => (true, None, None),
            GroupStatus::Damaged { range, reason } => {
                (false, Some(reason.to_string()), Some(range))
            }
        };
        let checkpoint = group.checkpoint.as_ref();
        Self {
            group: group.group.number(),
            replica: group.identity.map(|identity| identity.replica.number()),
            incarnation: group
                .identity
                .map(|identity| identity.incarnation.to_string()),
            machine: group
                .created
                .as_ref()
                .map(|(created, _)| created.machine.clone()),
            term: group.hard_state.term.number(),
            voted_for: group.hard_state.voted_for.map(|replica| replica.number()),
            floor: group.floor.index.number(),
            last_index: group.last.index.number(),
            last_term: group.last.term.number(),
            checkpoint: checkpoint.map(|found| CheckpointView::new(found, is_intact)),
            serves,
            reason,
            refused: match trial {
                TrialOutcome::Refused(reason) => Some(reason),
                TrialOutcome::NoFailure | TrialOutcome::CheckpointMismatch => None,
            },
            damaged_from: range.map(|range| range.start().number()),
            damaged_to: range.map(|range| range.end().number()),
            live_entries: live.len(),
            lacking_entries: lacking.map(|id| id.index).collect(),
        }
    }

    /// Returns whether the replica's checkpoint is intact. Also returns `true` if the replica has no checkpoint.
    pub(super) fn has_intact_checkpoint(&self) -> bool {
        self.checkpoint
            .as_ref()
            .is_none_or(|checkpoint| checkpoint.is_intact)
    }

    /// Returns the text of the replica's `STATUS` column.
    fn status(&self) -> String {
        match (&self.reason, self.damaged_from, self.damaged_to) {
            (Some(reason), Some(first), Some(last)) if first == last => {
                format!("damaged: {reason} (entry {first})")
            }
            (Some(reason), first, last) => format!(
                "damaged: {reason} (entries {} to {})",
                or_dash(first),
                or_dash(last)
            ),
            (None, _, _) if !self.has_intact_checkpoint() => {
                "damaged: its checkpoint differs from what was written".to_owned()
            }
            (None, _, _) if !self.lacking_entries.is_empty() => {
                format!(
                    "damaged: lacks the kept {}",
                    format_entries(&self.lacking_entries)
                )
            }
            (None, _, _) => match &self.refused {
                Some(reason) => format!("refused: {reason}"),
                None => "serves".to_owned(),
            },
        }
    }
}

impl CheckpointView {
    fn new(found: &FoundCheckpoint, is_intact: bool) -> Self {
        let pointer = &found.pointer;
        Self {
            index: pointer.at.index.number(),
            term: pointer.at.term.number(),
            chunks: pointer.chunk_count,
            bytes: pointer.stream_bytes,
            is_intact,
        }
    }
}

fn group_table(groups: &[ReplicaView]) -> String {
    let header = [
        "GROUP",
        "REPLICA",
        "TERM",
        "VOTE",
        "CHECKPOINT",
        "ENTRIES",
        "STATUS",
    ];
    let rows = groups.iter().map(|group| {
        let entries = if group.last_index > group.floor {
            format_range(group.floor + 1, group.last_index)
        } else {
            "-".to_owned()
        };
        vec![
            group.group.to_string(),
            or_dash(group.replica),
            group.term.to_string(),
            or_dash(group.voted_for),
            or_dash(group.checkpoint.as_ref().map(|checkpoint| checkpoint.index)),
            entries,
            group.status(),
        ]
    });
    table(&header, rows)
}
