//! Formats manifests and segments, so that all subcommands of `inspect` show them in the same way. A *segment* is one
//! file of a log. A *manifest* is a metadata file of a node or of a log, and is stored in two copies.

use super::data_directory::FoundManifest;
use crate::terminal::table;
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::log_manifest::SegmentEntry;
use margay_engine::storage::manifest::{FoundCopy, ManifestError};
use margay_engine::storage::recovery::analysis::chain::{ScannedSegment, SegmentCondition};
use serde::Serialize;
use std::path::Path;

/// The state of the two on-disk copies of a manifest, for the JSON and text output.
#[derive(Serialize)]
pub(super) struct CopiesView {
    /// Whether both copies are intact and identical.
    pub(super) agree: bool,
    copies: [CopyView; 2],
}

/// The state of one copy of a manifest.
#[derive(Serialize)]
struct CopyView {
    file: String,
    /// One of:
    ///
    /// * `good`: both copies agree.
    /// * `counts`: the copies differ, and this is the one that the node would use when it starts.
    /// * `stale`: this copy is intact, but the node would use the other one.
    /// * `damaged` or `absent`.
    state: &'static str,
    /// The version of the file format.
    format: Option<u16>,
    /// The write counter, which shows which copy is newer.
    counter: Option<u64>,
    /// The reason why this copy cannot be used, or null if it is intact.
    reason: Option<String>,
}

/// A segment that a manifest lists.
#[derive(Serialize)]
pub(super) struct SegmentView {
    segment: u32,
    /// A number that increases each time the segment's file is reused.
    generation: u32,
    /// The state of the segment's file. Null if the file was not read.
    state: Option<&'static str>,
    is_full: bool,
    /// The sequence number of the segment's first *batch* (one durable write to the log), if known.
    first_batch: Option<u64>,
    last_batch: Option<u64>,
    /// The hash of the header of the segment's last batch, in hexadecimal. Null unless the manifest lists the segment
    /// as full.
    last_hash: Option<String>,
}

impl CopiesView {
    pub(super) fn of<T>(manifest: &FoundManifest<T>) -> Self {
        Self {
            agree: manifest.copies_agree,
            copies: manifest.copies.each_ref().map(|copy| CopyView {
                file: file_name(&copy.path),
                state: state(manifest, copy),
                format: copy.format,
                counter: copy.copy.as_ref().ok().map(|copy| copy.counter),
                reason: copy.copy.as_ref().err().map(ManifestError::to_string),
            }),
        }
    }

    /// Formats a table with a row for each copy.
    pub(super) fn table(&self) -> String {
        let rows = self.copies.iter().map(|copy| {
            let state = match &copy.reason {
                Some(reason) => format!("{}: {reason}", copy.state),
                None => copy.state.to_owned(),
            };
            vec![
                copy.file.clone(),
                or_dash(copy.format),
                or_dash(copy.counter),
                state,
            ]
        });
        table(&["FILE", "FORMAT", "COUNTER", "STATE"], rows)
    }

    /// Summarises the state of both copies in one line.
    pub(super) fn summary(&self) -> String {
        if self.agree {
            return "both copies agree".to_owned();
        }
        let states = self
            .copies
            .iter()
            .map(|copy| format!("{} {}", copy.file, copy.state));
        let states = states.collect::<Vec<_>>().join(", ");
        let has_usable_copy = self.copies.iter().any(|copy| copy.state == "counts");
        match has_usable_copy {
            true => format!("{states}: normal after a power cut, the next start rewrites both"),
            false => states,
        }
    }
}

/// Returns the label for `CopyView::state` of `copy`, which is one of the two copies of `manifest`.
fn state<T>(manifest: &FoundManifest<T>, copy: &FoundCopy) -> &'static str {
    let others = manifest.copies.iter().filter(|other| *other != copy);
    let mut others = others.filter_map(|other| other.copy.as_ref().ok());
    match &copy.copy {
        Ok(_) if manifest.copies_agree => "good",
        // A starting node uses the intact copy with the greater counter, or the first copy if the counters are equal.
        Ok(own) if others.all(|other| other.counter < own.counter) => "counts",
        Ok(own) if own.counter == manifest.counter && *copy == manifest.copies[0] => "counts",
        Ok(_) => "stale",
        Err(_) if !copy.path.exists() => "absent",
        Err(_) => "damaged",
    }
}

impl SegmentView {
    /// Describes a segment from its entry in the manifest alone, without reading its file.
    pub(super) fn listed(entry: &SegmentEntry) -> Self {
        Self {
            segment: entry.name.number,
            generation: entry.name.generation,
            state: None,
            is_full: entry.full.is_some(),
            first_batch: entry.full.map(|full| full.first_sequence),
            last_batch: entry.full.map(|full| full.last_sequence),
            last_hash: entry.full.map(|full| const_hex::encode(full.last_hash.0)),
        }
    }

    /// Returns whether the segment is known to contain batches of the log.
    pub(super) fn holds_batches(&self) -> bool {
        self.first_batch.is_some()
    }

    /// Describes a segment whose file was scanned. `batches` holds the sequence numbers of the first and the last batch
    /// found in the file.
    pub(super) fn found(segment: &ScannedSegment, batches: Option<(u64, u64)>) -> Self {
        let listed = Self::listed(&segment.entry);
        Self {
            state: Some(state_label(segment.condition)),
            first_batch: batches.map(|(first, _)| first).or(listed.first_batch),
            last_batch: batches.map(|(_, last)| last).or(listed.last_batch),
            ..listed
        }
    }
}

const fn state_label(state: SegmentCondition) -> &'static str {
    match state {
        SegmentCondition::Written => "written",
        SegmentCondition::Spare => "spare",
        SegmentCondition::Torn => "torn",
        SegmentCondition::Unreadable | SegmentCondition::UnreadableSpare => "unreadable",
        SegmentCondition::Missing => "missing",
    }
}

/// Formats a table with a row for each segment.
pub(super) fn segment_table(segments: &[SegmentView]) -> String {
    let header = ["SEGMENT", "GENERATION", "STATE", "BATCHES"];
    let rows = segments.iter().map(|segment| {
        let state = match (segment.state, segment.is_full) {
            (Some(state), _) => state,
            (None, true) => "full",
            (None, false) => "in use or spare",
        };
        let batches = match (segment.first_batch, segment.last_batch) {
            (Some(first), Some(last)) => format_range(first, last),
            (Some(_) | None, None) | (None, Some(_)) => "-".to_owned(),
        };
        vec![
            segment_name(segment.segment),
            segment.generation.to_string(),
            state.to_owned(),
            batches,
        ]
    });
    table(&header, rows)
}

/// Returns the message for a manifest without a usable copy.
pub(super) fn no_usable_copy_text(error: ManifestError) -> String {
    format!("neither copy of its manifest can be used: {error}")
}

/// Returns the error for a manifest without a usable copy. `log` is the id of the log that the manifest belongs to. It
/// is `None` for the node's own manifest, which holds the node's identity.
pub(super) fn manifest_failure(
    directory: &Path,
    log: Option<u32>,
    error: ManifestError,
) -> Failure {
    let failure = match log {
        None => Failure::new(Code::IdentityDamaged).with("directory", directory.display()),
        Some(log) => Failure::new(Code::DirectoryFailed)
            .with("directory", directory.display())
            .with("log", log),
    };
    failure
        .with("reason", no_usable_copy_text(error))
        .remedy("leave this node down and check the others, which have its data: margay status")
}

/// Returns the file name of a segment without its extension, such as `00000012`.
pub(super) fn segment_name(number: u32) -> String {
    format!("{number:08}")
}

/// Formats an inclusive range, such as `5` or `5 to 7`.
pub(super) fn format_range(first: u64, last: u64) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first} to {last}")
    }
}

/// Formats a count with the singular or plural noun, such as `1 batch` or `2 batches`.
pub(super) fn counted(count: usize, singular: &str, plural: &str) -> String {
    match count {
        1 => format!("1 {singular}"),
        _ => format!("{count} {plural}"),
    }
}

/// Formats a value, or returns a dash if there is none.
pub(super) fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_engine::storage::manifest::ManifestCopy;
    use std::path::PathBuf;

    fn found(
        first: Result<u64, ManifestError>,
        second: Result<u64, ManifestError>,
    ) -> FoundManifest<()> {
        let copy = |name: &str, counter: Result<u64, ManifestError>| FoundCopy {
            path: PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(name),
            format: None,
            copy: counter.map(|counter| ManifestCopy {
                counter,
                body: Vec::new(),
            }),
        };
        let greatest = first.unwrap_or(0).max(second.unwrap_or(0));
        FoundManifest {
            copies_agree: first.is_ok() && first == second,
            counter: greatest,
            copies: [copy("Cargo.toml", first), copy("no such file", second)],
            content: Ok(()),
        }
    }

    fn states(
        first: Result<u64, ManifestError>,
        second: Result<u64, ManifestError>,
    ) -> [&'static str; 2] {
        let view = CopiesView::of(&found(first, second));
        view.copies.map(|copy| copy.state)
    }

    #[test]
    fn the_newer_intact_copy_is_chosen() {
        let damaged = Err(ManifestError::InvalidBody);
        assert_eq!(states(Ok(4), Ok(4)), ["good", "good"]);
        assert_eq!(states(Ok(5), Ok(4)), ["counts", "stale"]);
        assert_eq!(states(Ok(4), Ok(5)), ["stale", "counts"]);
        assert_eq!(states(damaged, Ok(4)), ["damaged", "counts"]);
        assert_eq!(
            states(damaged, Err(ManifestError::NotAManifest)),
            ["damaged", "absent"]
        );
    }

    #[test]
    fn the_first_copy_is_chosen_if_counters_are_equal() {
        let mut manifest = found(Ok(4), Ok(4));
        manifest.copies_agree = false;
        let view = CopiesView::of(&manifest);
        assert_eq!(view.copies.map(|copy| copy.state), ["counts", "stale"]);
    }
}
