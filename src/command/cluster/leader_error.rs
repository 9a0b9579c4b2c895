//! The error of a request to the leader of a Raft group.

use crate::terminal::refused;
use margay_engine::codes::Failure;
use margay_types::GroupId;

/// The reason why a request to the leader of a group has failed.
#[derive(Debug)]
pub(crate) enum LeaderError {
    /// The group does not exist, or no longer exists.
    Gone(GroupId),
    /// The node runs a version that does not know the request.
    NotUnderstood,
    /// The request failed for any other reason. The `Failure` is ready to be shown to the user.
    Failed(Failure),
}

impl From<LeaderError> for Failure {
    fn from(error: LeaderError) -> Self {
        match error {
            LeaderError::Gone(group) => refused::group(group)
                .because("the cluster has no such group")
                .remedy("margay group list   shows all groups"),
            LeaderError::NotUnderstood => {
                refused::because("a node runs a version that cannot do this")
                    .remedy("upgrade all nodes, then: margay upgrade finalize")
            }
            LeaderError::Failed(failure) => failure,
        }
    }
}
