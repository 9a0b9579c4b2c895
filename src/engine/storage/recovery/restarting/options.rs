//! The options and errors of recovery, which reads a log back from disk when a node starts.

use crate::storage::error::StorageError;
use crate::storage::options::LogOptions;
use crate::storage::recovery::analysis::verdict::GroupStatus;
use margay_types::{BootId, GroupId};
use std::path::PathBuf;

/// Whether other nodes may have copies of data that is damaged on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peers {
    /// The cluster has other nodes, which may be able to repair a damaged replica.
    Some,
    /// The cluster has only this node, so damaged data cannot be repaired.
    None,
}

/// The options of recovery.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryOptions {
    /// Settings of the recovered log.
    pub log: LogOptions,
    /// A random id that identifies this run of the process.
    pub boot_id: BootId,
    /// Whether other nodes may have copies of damaged data.
    pub peers: Peers,
}

/// The reason why a log could not be recovered. It is safe to retry: an interrupted attempt does not change the result
/// of the next one.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A file operation failed, or the manifest (the log's list of files) is unusable, or a file's format is too new.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A replica of a single-node cluster is damaged, and there is no other copy. An operator must decide how to
    /// continue.
    #[error("{} is damaged, and there is no other copy: {}", directory.display(), damage_list(groups))]
    AloneAndDamaged {
        /// Directory of the log.
        directory: PathBuf,
        /// The damaged groups, each with a description of its loss.
        groups: Vec<(GroupId, GroupStatus)>,
    },
    /// Recovery has no space for the write that marks the restart in the log. All of the following hold:
    ///
    /// * The write cannot go into the current segment (log file).
    /// * No spare (empty segment) is left.
    /// * No spare can be created, because the disk is full or the log has the maximum number of segments.
    ///
    /// If the disk is full, free some space and start again.
    #[error("no spare segment left in {}, and no space for a new one", directory.display())]
    NoSpare {
        /// Directory of the log.
        directory: PathBuf,
    },
}

fn damage_list(groups: &[(GroupId, GroupStatus)]) -> String {
    let descriptions = groups.iter().filter_map(|(group, status)| match status {
        GroupStatus::Serves => None,
        GroupStatus::Damaged { range, reason } => Some(format!(
            "group {group}, entries {} to {}: {reason}",
            range.start(),
            range.end()
        )),
    });
    descriptions.collect::<Vec<_>>().join("; ")
}
