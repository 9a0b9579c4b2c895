//! Why a shard ends.

use crate::storage::StorageError;
use margay_types::GroupId;
use margay_wire::admin::NodeEnd;

/// Why a shard cannot continue. The process ends.
#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    /// The log or the node's manifest failed. All earlier promises hold, but no new ones can be made.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This node's replica of group 0 differs from the others, so nothing that it knows about the cluster is reliable.
    #[error("group 0 on this node differs from group 0 on most nodes")]
    Diverged,
    /// The node has left its cluster just now. That is no failure.
    #[error("this node has left its cluster")]
    Left,
    /// The cluster has ended this data directory.
    #[error("this node belongs to its cluster no more: {0}")]
    Gone(NodeEnd),
    /// This version cannot read a `created` record.
    #[error("this version cannot read the creation record of group {group}")]
    UnreadableCreation {
        /// The group of the record.
        group: GroupId,
    },
}
