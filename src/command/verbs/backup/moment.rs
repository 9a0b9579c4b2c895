//! Keeps groups that were saved at different times from passing as a consistent backup.
//!
//! Such groups can contain a write but lack its cause, which is a state that the cluster never had. They are still
//! better than no backup. So `backup create` keeps them but fails, and `restore` refuses them, unless the operator
//! gives `--any-moment`. A single group is always consistent, and needs no flag.

use super::manifest::Manifest;
use super::source::Source;
use margay_engine::codes::{Code, Failure};
use std::path::Path;

/// Fails if a new backup of a running cluster has several groups that were saved one by one.
pub(super) fn require_saved_together(manifest: &Manifest) -> Result<(), Failure> {
    let group_count: usize = manifest.keyspaces.iter().map(|it| it.groups.len()).sum();
    match manifest.why_one_by_one.as_ref().filter(|_| group_count > 1) {
        None => Ok(()),
        Some(reason) => Err(Failure::new(Code::SavedOneByOne)
            .with("reason", reason)
            .remedy("remove the cause, and take another backup;")
            .remedy("or, if no group's data depends on another's, accept such backups with --any-moment")),
    }
}

/// Fails if a restore would combine several saved states that are not of one moment.
pub(super) fn require_one_moment<'a>(
    sources: impl Iterator<Item = &'a Source>,
) -> Result<(), Failure> {
    let directories: Vec<&Path> = sources.filter_map(Source::directory).collect();
    let [first, _, ..] = directories[..] else {
        return Ok(());
    };
    let manifest = Manifest::read(first)?;
    let cause = if directories.iter().any(|it| *it != first) {
        "they come from several backups"
    } else if manifest.one_moment {
        return Ok(());
    } else if manifest.stopped_node.is_some() {
        "they come from a stopped node"
    } else {
        "they were saved one by one"
    };
    let reason = format!(
        "the {} groups are not of one moment: {cause}",
        directories.len()
    );
    Err(Failure::new(Code::BackupUnfit)
        .with("reason", reason)
        .with("changed", "nothing")
        .remedy("restore a backup of one moment;")
        .remedy(
            "or accept that one group may have a write whose cause another lacks: --any-moment",
        ))
}
