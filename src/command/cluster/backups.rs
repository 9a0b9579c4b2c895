//! Fetches and formats the time of each keyspace's last backup, for `margay status` and a node's web page. A keyspace
//! is a named set of Raft groups.

use super::snapshot::ClusterSnapshot;
use crate::terminal::{counted, date};
use margay_client::operator::{Deadline, ask};
use margay_wire::admin::backup_times::{BackupTimesRequest, LastBackup};

/// Returns the last backup of each keyspace, as reported by the first node that answers. The list is empty if the
/// request fails on every node.
///
/// Each node gets half of the remaining time, so that a silent node leaves time for the next.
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

/// Returns a line that names the keyspace whose last backup is the oldest, and counts the keyspaces that have no
/// backup. Returns `None` if no keyspace has a backup.
pub(crate) fn backup_line(backups: &[LastBackup]) -> Option<String> {
    let (seconds, name) = backups
        .iter()
        .filter_map(|it| Some((it.taken_seconds?, &it.keyspace)))
        .min()?;
    let never_saved = match backups
        .iter()
        .filter(|it| it.taken_seconds.is_none())
        .count()
    {
        0 => String::new(),
        count => format!("; {} never saved", counted(count, "keyspace")),
    };
    Some(format!(
        "backups: least recently saved is {name}, at {}{never_saved}",
        date(seconds)
    ))
}
