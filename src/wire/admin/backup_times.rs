//! When each keyspace was last saved. The command that has finished a backup says so, and group 0 stores it.

use super::system::{SystemCommand, SystemQuery};
use margay_types::{Index, OperationId};
use serde::{Deserialize, Serialize};

/// A backup is whole and verified. Safe to repeat. A cluster with older rules than `Rules::TRUST` refuses it as a bad
/// request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupFinished {
    /// When it began, in seconds since 1970. The leader takes its own time if that is earlier.
    pub taken_seconds: u64,
    /// Its keyspaces, each with the entry of group 0 that created it.
    pub keyspaces: Vec<(String, Index)>,
}

impl SystemCommand for BackupFinished {
    const OPERATION: OperationId = OperationId::new(53);
    // Backups are taken when the disks fill up, too.
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Asks any node for the [`LastBackup`] of each keyspace. The answer is empty until `Rules::TRUST` are in force.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupTimesRequest {}

impl SystemQuery for BackupTimesRequest {
    const OPERATION: OperationId = OperationId::new(53);
    type Output = Vec<LastBackup>;
}

/// The last backup of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastBackup {
    /// The name of the keyspace.
    pub keyspace: String,
    /// When the backup began, in seconds since 1970. `None` if there was none.
    pub taken_seconds: Option<u64>,
}

impl LastBackup {
    /// One with these fields.
    #[must_use]
    pub const fn new(keyspace: String, taken_seconds: Option<u64>) -> Self {
        Self {
            keyspace,
            taken_seconds,
        }
    }
}
