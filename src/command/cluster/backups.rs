//! When each keyspace was last saved, as `status` and the page show it.

use super::snapshot::ClusterSnapshot;
use crate::terminal::{counted, date};
use margay_client::operator::{Deadline, ask};
use margay_wire::admin::backup_times::{BackupTimesRequest, LastBackup};

/// What the first node that can tell knows. Empty if the nodes are too old.
pub(crate) fn last_backups(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<LastBackup> {
    let mut answers = snapshot.up().map(|(node, _)| {
        ask(
            snapshot.contact_address(node),
            &BackupTimesRequest::default(),
            deadline.share(2),
        )
    });
    answers.find_map(Result::ok).unwrap_or_default()
}

/// Nothing for a cluster that was never saved.
pub(crate) fn backup_line(all: &[LastBackup]) -> Option<String> {
    let (seconds, name) = all
        .iter()
        .filter_map(|it| Some((it.taken_seconds?, &it.keyspace)))
        .min()?;
    let never = match all.iter().filter(|it| it.taken_seconds.is_none()).count() {
        0 => String::new(),
        count => format!("; {} never saved", counted(count, "keyspace")),
    };
    Some(format!(
        "backups: least recently saved is {name}, at {}{never}",
        date(seconds)
    ))
}
