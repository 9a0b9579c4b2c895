//! The conditions that stop a shard, and with it the process.

use crate::storage::StorageError;
use margay_types::GroupId;
use margay_wire::admin::NodeEnd;

/// The reason why a shard cannot continue. The process then ends.
#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    /// A disk operation failed, for example on the log or on the node's manifest (the file with its identity). Votes
    /// and entries that were already acknowledged remain valid, but the shard cannot acknowledge new ones.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This node's replica of group 0, which stores the cluster's metadata, has diverged from the majority. The node's
    /// knowledge of the cluster is therefore unreliable.
    #[error("group 0 on this node differs from group 0 on most nodes")]
    Diverged,
    /// The node has just finished leaving its cluster. This is not a failure.
    #[error("this node has left its cluster")]
    Left,
    /// The node had already been excluded from its cluster, or has just learned that it was. The value says why.
    #[error("this node belongs to its cluster no more: {0}")]
    Gone(NodeEnd),
    /// This version of Margay cannot read the `created` record that describes a replica.
    #[error("this version cannot read the creation record of group {group}")]
    UnreadableCreation {
        /// The group that the record belongs to.
        group: GroupId,
    },
}
