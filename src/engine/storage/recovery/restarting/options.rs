//! The options of recovery, and its errors.

use crate::storage::error::StorageError;
use crate::storage::options::LogOptions;
use crate::storage::recovery::analysis::verdict::GroupStatus;
use margay_types::{GroupId, ProcessLife};
use std::path::PathBuf;

/// Do other members have copies of damaged data?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peers {
    /// Yes.
    Some,
    /// No, this is a cluster of one. Whatever is lost here is lost for good.
    None,
}

/// The options of recovery.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryOptions {
    /// Settings of the recovered log.
    pub log: LogOptions,
    /// Random; drawn at the start of this process.
    pub boot_id: ProcessLife,
    /// Do other members have copies of damaged data?
    pub peers: Peers,
}

/// Why a log was not recovered. Recovery can be tried again: whatever it has changed, the next start would change in
/// the same way.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The disk failed, a manifest is bad, or a format is too new.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A cluster of one lost acknowledged data, and there is no other copy. The operator must decide.
    #[error("{} is damaged, and there is no other copy: {}", directory.display(), damage_list(groups))]
    AloneAndDamaged {
        /// Directory of the log.
        directory: PathBuf,
        /// The damaged groups, and what each lost.
        groups: Vec<(GroupId, GroupStatus)>,
    },
    /// The last batch fills its segment, no spare is left for the restart batch, and the disk has no room for a new
    /// one. Free disk space and start again.
    #[error("no spare segment left in {}, and no space for a new one", directory.display())]
    NoSpare {
        /// Directory of the log.
        directory: PathBuf,
    },
}

fn damage_list(groups: &[(GroupId, GroupStatus)]) -> String {
    let names = groups.iter().filter_map(|(group, status)| match status {
        GroupStatus::Serves => None,
        GroupStatus::Damaged { range, reason } => Some(format!(
            "group {group}, entries {} to {}: {reason}",
            range.start(),
            range.end()
        )),
    });
    names.collect::<Vec<_>>().join("; ")
}
