//! Defines the requests that record and report when each keyspace (a named set of Raft groups) was last backed up.
//!
//! The backup command reports each finished backup to the cluster. Group 0, the cluster's metadata group, stores the
//! times.

use super::system::{SystemCommand, SystemQuery};
use margay_types::{Index, OperationId};
use serde::{Deserialize, Serialize};

/// Reports that a backup is complete and verified. The request is safe to repeat.
///
/// A cluster whose version is older than `Rules::TRUST` refuses it as a bad request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupFinished {
    /// The time at which the backup began, in seconds since 1970. If this time is ahead of the clock of group 0's
    /// leader, the leader records its own current time instead.
    pub taken_seconds: u64,
    /// The keyspaces in the backup. Each is identified by its name, and by the log index at which group 0 created it.
    pub keyspaces: Vec<(String, Index)>,
}

impl SystemCommand for BackupFinished {
    const OPERATION: OperationId = OperationId::new(53);
    // Upkeep commands are accepted even while the log is short of space. Backups are taken then too, and must be
    // recorded.
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Asks any node for the [`LastBackup`] of each keyspace. The answer is empty if the cluster's version is older than
/// `Rules::TRUST`, or if the node cannot query its own replica of group 0 (the metadata group).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupTimesRequest {}

impl SystemQuery for BackupTimesRequest {
    const OPERATION: OperationId = OperationId::new(53);
    type Output = Vec<LastBackup>;
}

/// The time of a keyspace's latest backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastBackup {
    /// The name of the keyspace.
    pub keyspace: String,
    /// The time at which the backup began, in seconds since 1970. `None` if no backup is recorded.
    pub taken_seconds: Option<u64>,
}

impl LastBackup {
    /// Creates a `LastBackup` from its fields.
    #[must_use]
    pub const fn new(keyspace: String, taken_seconds: Option<u64>) -> Self {
        Self {
            keyspace,
            taken_seconds,
        }
    }
}
