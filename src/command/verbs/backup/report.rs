//! Formats the report that `backup create` and `backup verify` print about a backup.

use super::manifest::{Manifest, SavedGroup, SavedKeyspace};
use crate::terminal::{Console, counted, rough_size, table};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The report about a backup. It is printed as JSON or as text.
#[derive(Serialize)]
struct Report<'a> {
    directory: String,
    #[serde(flatten)]
    manifest: &'a Manifest,
    /// The paths of the old backups that were deleted because of the option `--keep`.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<Vec<String>>,
}

/// Prints the report about a backup whose files have all been verified. Also warns if the name of the directory is a
/// time in the future.
pub(super) fn print(
    console: &Console,
    directory: &Path,
    manifest: &Manifest,
    deleted: Option<&[PathBuf]>,
) {
    let report = Report {
        directory: directory.display().to_string(),
        manifest,
        deleted: deleted.map(|all| all.iter().map(|it| it.display().to_string()).collect()),
    };
    console.result(&report, report_text);
    if super::folder::is_dated_in_future(directory) {
        console.warn(&format!(
            "warning: {} is dated in the future: a clock is or was wrong, and other backups may be newer",
            directory.display()
        ));
    }
}

/// Prints the report about a backup that was written to standard output. The report goes to standard error, as a
/// warning if the backup has left anything out.
pub(super) fn print_to_stderr(console: &Console, manifest: &Manifest) {
    let text = report_text(&Report {
        directory: "-".to_owned(),
        manifest,
        deleted: None,
    });
    match manifest.left_out.is_empty() {
        true => console.note(&text),
        false => console.warn(&text),
    }
}

/// Formats the report as text.
fn report_text(
    Report {
        directory,
        manifest,
        deleted,
    }: &Report<'_>,
) -> String {
    let (count, taken) = (
        counted(manifest.keyspaces.len(), "keyspace"),
        &manifest.taken,
    );
    let mut lines = vec![format!(
        "backup {directory} is verified: {count} of cluster {}, taken {taken}",
        manifest.cluster
    )];
    if !manifest.keyspaces.is_empty() {
        lines.push(table(
            &["KEYSPACE", "MACHINE", "GROUPS", "SIZE", "COMPRESSED"],
            manifest.keyspaces.iter().map(keyspace_row),
        ));
    }
    if let Some(data) = &manifest.cluster_data {
        lines.push(format!(
            "with {} and {}",
            counted(data.grants.len(), "grant"),
            counted(data.settings.len(), "setting")
        ));
    }
    if let Some(node) = &manifest.stopped_node {
        lines.push(format!(
            "from a stopped node, which may lack the last commands of its cluster: {node}"
        ));
    }
    if manifest.one_moment {
        lines.push("all groups are of one moment".to_owned());
    } else if manifest.stopped_node.is_none() {
        let why = manifest.why_one_by_one.as_ref().map(|it| format!(": {it}"));
        lines.push(format!(
            "not of one moment; the groups were saved one by one{}",
            why.unwrap_or_default()
        ));
    }
    for keyspace in &manifest.keyspaces {
        let layout_caveat =
            "as a whole: the node does not know it any more, so it may have more groups than these";
        // `keys` is the key layout, which says how the keys are distributed over the groups.
        let layout_caveat = keyspace.keys.is_none().then(|| layout_caveat.to_owned());
        let caveats = layout_caveat
            .into_iter()
            .chain(keyspace.groups.iter().flat_map(SavedGroup::caveats));
        lines.extend(caveats.map(|it| format!("  {}, {it}", keyspace.name)));
    }
    lines.extend(
        manifest
            .left_out
            .iter()
            .map(|it| format!("  left out: {it}")),
    );
    lines.extend(deleted.iter().flatten().map(|it| format!("deleted {it}")));
    lines.join("\n")
}

/// Returns the table cells for a keyspace: its name, state machine, number of saved groups, uncompressed size and
/// compressed size.
fn keyspace_row(keyspace: &SavedKeyspace) -> Vec<String> {
    let (groups, all) = (&keyspace.groups, keyspace.all_groups.len());
    vec![
        keyspace.name.clone(),
        keyspace.machine.clone(),
        match groups.len() == all {
            true => all.to_string(),
            false => format!("{} of {all}", groups.len()),
        },
        rough_size(groups.iter().map(SavedGroup::plain_bytes).sum()),
        rough_size(groups.iter().map(|it| it.state.bytes + it.kept.bytes).sum()),
    ]
}
